//! The gate of a job's event, and the pauses that stop a job (S182, S183).

use alloc::sync::Arc;

use super::{Applicant, Gates};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::nesting::Slot;
use crate::model::pause::Pause;
use crate::model::rate::saturate;
use crate::model::time::Instant;

impl<'a> Gates<'a> {
    /// The event of these jobs, if it has a `max` or a pause.
    pub(crate) fn gated_event(self, interned: &InternedSpec) -> Option<&Arc<str>> {
        interned.event.as_ref().filter(|event| {
            self.definitions.event_max(event).is_some()
                || self.windows.paused_event(event).is_some()
        })
    }

    pub(crate) fn event_max(self, job: &Applicant) -> Option<u32> {
        self.definitions.event_max(job.interned.event.as_ref()?)
    }

    /// Whether this many more jobs of the job's event could run.
    pub(crate) fn event_has_slots(self, job: &Applicant, slots: u32) -> bool {
        let limit = job.interned.event.as_ref().zip(self.event_max(job));
        limit.is_none_or(|(event, max)| {
            job.has_borrowed_event_slot() || self.event_slots_used(event) + slots <= max
        })
    }

    /// The running jobs of an event, without those that have borrowed its slot.
    pub(crate) fn event_slots_used(self, event: &Arc<str>) -> u32 {
        let borrowers = self.jobs.running_borrowers(Slot::of_event(event));
        let borrowers = saturate(borrowers.map(|(_, jobs)| jobs).sum());
        self.jobs.running_of_event(event).saturating_sub(borrowers)
    }

    pub(crate) fn event_pause(self, job: &Applicant, at: Instant) -> Option<&'a Pause> {
        self.pause_of_event(job.interned.event.as_ref()?, at)
    }

    pub(crate) fn pause_of_event(self, event: &str, at: Instant) -> Option<&'a Pause> {
        self.windows.pause_of(self.windows.paused_event(event)?, at)
    }

    pub(crate) fn pause_of_run(self, run: JobNumber) -> Option<&'a Pause> {
        self.pause_of_event(self.jobs.event_of(run)?, self.now())
    }

    /// When the pause of a step's workflow ends, if it has one (S209).
    pub(crate) fn workflow_paused_until(self, job: &Applicant) -> Option<Instant> {
        let may_be_paused = job.is_step && self.windows.has_pauses();
        let step = may_be_paused.then(|| self.jobs.step_id(job.number()))??;
        self.pause_of_run(step.run).map(Pause::end)
    }

    fn paused_event_of(self, job: &Applicant) -> Option<ScopeNumber> {
        self.windows.paused_event(job.interned.event.as_ref()?)
    }

    pub(crate) fn is_event_open(self, job: &Applicant, at: Instant) -> bool {
        self.event_pause(job, at).is_none() && self.event_has_slots(job, 1)
    }

    /// The pause of the scope with this ID, if it lasts beyond `at`.
    pub(crate) fn named_pause(self, id: &str, at: Instant) -> Option<&'a Pause> {
        let scope = self
            .windows
            .has_pauses()
            .then(|| self.windows.number(id))??;
        self.windows.pause_of(scope, at.max(self.now()))
    }

    /// The first pause that stops a job, and its scope.
    pub(crate) fn pause_for(self, job: &Applicant) -> Option<(ScopeNumber, &'a Pause)> {
        if !self.windows.has_pauses() {
            return None;
        }
        let of_tenant = job.levels().filter_map(|level| {
            let tenant = job.queue.tenant.as_ref()?;
            self.windows.whole_tenant(&level.stored.quota.name, tenant)
        });
        let scopes = self.paused_event_of(job).into_iter().chain(of_tenant);
        let mut scopes = scopes.chain(self.shared_rates_of(job));
        scopes.find_map(|scope| Some((scope, self.windows.pause_of(scope, self.now())?)))
    }
}
