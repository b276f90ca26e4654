//! Stores and reads the attributes of jobs and definitions (S74).
//!
//! Format 2 has rows of its own for a trace context and for an event without inherited rates. They
//! are written on that format, and stay valid after an upgrade.

use crate::model::access::JobOrigin;
use crate::model::attribute::{Attribute, DefinitionId, find_attribute};
use crate::model::job::{JobNumber, Note};
use crate::model::time::Instant;
use crate::model::trace::TraceContext;
use crate::state::Pool;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    /// The attributes of a job, except those in [`Pool::launch_options`].
    #[must_use]
    pub fn job_attributes(&self, job: JobNumber) -> &[Attribute] {
        if self.job_attributes.len() == 0 {
            return &[];
        }
        self.job_attributes.get(&job).map_or(&[], |list| list)
    }

    /// The trace context of a job's launch (S61).
    #[must_use]
    pub fn trace_context(&self, job: &str) -> Option<TraceContext> {
        let job = self.number_of_job(job)?;
        let listed = find_attribute!(self.job_attributes(job), Trace).copied();
        listed.or_else(|| self.job_origins.get(&job)?.trace)
    }

    /// When the queue timeout of a job ends, unless the job has been active (S88).
    #[must_use]
    pub fn queue_deadline(&self, number: JobNumber) -> Option<Instant> {
        let deadline = *find_attribute!(self.job_attributes(number), QueueDeadline)?;
        let mut meta = self.jobs.get(&number)?.meta.iter();
        // The log drops lines only after many attempts.
        let has_run = meta.any(|it| matches!(it.note, Note::Confirmed { .. } | Note::LinesLeftOut));
        (!has_run).then_some(deadline)
    }

    pub(crate) fn store_job_attributes(
        &mut self,
        job: JobNumber,
        owner: Option<Arc<str>>,
        attributes: &[Attribute],
    ) {
        let mut origin = JobOrigin { owner, trace: None };
        if self.features().has_attributes() {
            let listed = attributes.iter().filter(|it| it.is_listed_on_job());
            let listed: Vec<_> = listed.cloned().collect();
            if !listed.is_empty() {
                self.job_attributes.insert(job, listed.into());
            }
        } else {
            origin.trace = find_attribute!(attributes, Trace).copied();
        }
        if origin.owner.is_some() || origin.trace.is_some() {
            self.job_origins.insert(job, origin);
        }
    }

    /// The attributes of an event.
    #[must_use]
    pub fn event_attributes(&self, event: &str) -> &[Attribute] {
        static WITHOUT_RATES: [Attribute; 1] = [Attribute::NoInheritedRates];
        // Each lookup allocates its key, and most clusters leave both tables empty.
        let format_2 = &self.events_without_inherited_rates;
        if format_2.len() > 0 && format_2.get(&event.into()).is_some() {
            return &WITHOUT_RATES;
        }
        if self.definition_attributes.len() == 0 {
            return &[];
        }
        let id = DefinitionId::Event(event.into());
        self.definition_attributes.get(&id).map_or(&[], |list| list)
    }

    /// Whether an event keeps the `rate` limits of later places in S7 (S73).
    #[must_use]
    pub fn inherits_rates(&self, event: &str) -> bool {
        !self
            .event_attributes(event)
            .contains(&Attribute::NoInheritedRates)
    }

    /// Replaces the attributes of an event.
    pub(crate) fn store_event_attributes(&mut self, event: &str, attributes: &[Attribute]) {
        let id = DefinitionId::Event(event.into());
        self.definition_attributes.remove(&id);
        self.events_without_inherited_rates.remove(&event.into());
        if attributes.is_empty() {
            return;
        }
        if self.features().has_attributes() {
            self.definition_attributes.insert(id, attributes.into());
        } else {
            self.events_without_inherited_rates.insert(event.into(), ());
        }
    }
}
