//! Reads jobs and the rows that belong to them.

use crate::collections::digest::hash_of;
use crate::collections::violations::Required;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Executor;
use crate::model::interned_spec::{InternedSpec, pool_name, pool_parent};
use crate::model::job::State;
use crate::model::job::{Job, JobNumber, SpecNumber};
use crate::model::job_spec::JobSpec;
use crate::model::quota::JobOptions;
use crate::model::rerun::JobLink;
use crate::model::retention::{JobResult, RetentionClass, Tier};
use crate::model::time::Instant;
use crate::model::trace::TraceContext;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::interner::Interner;
use crate::parts::jobs::index::members::Members;
use crate::parts::jobs::index::states::StateIndex;
use alloc::borrow::Cow;
use alloc::sync::Arc;

impl Jobs {
    pub(crate) fn len(&self) -> usize {
        self.tables.jobs.len()
    }

    pub(crate) fn get(&self, number: JobNumber) -> Option<&Job> {
        self.tables.jobs.get(&number)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (JobNumber, &Job)> {
        self.tables.jobs.iter()
    }

    pub(crate) fn spec(&self, number: SpecNumber) -> Option<&Arc<JobSpec>> {
        self.tables.specs.get(&number)
    }

    pub(crate) fn interner(&self) -> &Interner {
        &self.interner
    }

    /// Unfinished jobs by state, deadline and worker.
    pub(crate) fn states(&self) -> &StateIndex {
        &self.states
    }

    /// Unfinished jobs by pool and spec.
    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn owner(&self, job: JobNumber) -> Option<&Arc<str>> {
        self.tables.job_origins.get(&job)?.owner.as_ref()
    }

    /// The owner of the key that submitted a job.
    pub(crate) fn job_owner(&self, job: JobNumber) -> Option<&str> {
        self.owner(job).map(|owner| &**owner)
    }

    /// The job with this id, or the one that the submission with this id joined by `dedup_key` (S101).
    pub(crate) fn number_of_job(&self, id: &str) -> Option<JobNumber> {
        self.job_behind(self.row_with_id(id)?)
    }

    /// The job that a row stands for, if it is retained.
    pub(crate) fn job_behind(&self, row: JobNumber) -> Option<JobNumber> {
        match find_attribute!(self.attributes(row), DuplicateOf) {
            Some(joined) => self.get(*joined).map(|_| *joined),
            None => Some(row),
        }
    }

    pub(crate) fn row_with_id(&self, id: &str) -> Option<JobNumber> {
        let mut rows = self.job_ids.candidates(hash_of(id)).map(JobNumber);
        rows.find(|row| self.get(*row).is_some_and(|job| &*job.id == id))
    }

    pub(crate) fn interned(&self, job: &Job) -> Arc<InternedSpec> {
        match self.interner.get(job.spec) {
            Some(interned) => Arc::clone(interned),
            // Every job holds a reference to its spec; see `check_invariants`.
            None => unreachable!("a job's spec is missing"),
        }
    }

    pub(crate) fn event_of(&self, job: JobNumber) -> Option<&Arc<str>> {
        self.interner.get(self.get(job)?.spec)?.event.as_ref()
    }

    pub(crate) fn link_to(&self, job: JobNumber) -> Option<JobLink> {
        Some(JobLink::new(job, Arc::clone(&self.get(job)?.id)))
    }

    /// The name of a job's pool (S9).
    pub(crate) fn pool_name<'a>(
        &self,
        number: JobNumber,
        job: &Job,
        interned: &'a InternedSpec,
    ) -> Cow<'a, str> {
        let parent = pool_parent(job.parent.as_deref(), self.attributes(number));
        pool_name(interned, parent, &job.id)
    }

    pub(super) fn retention_class(&self, number: JobNumber, job: &Job) -> RetentionClass {
        let (is_kept, attributes) = (self.references_to(number) > 0, self.attributes(number));
        let spec = self.interner.get(job.spec).required().map(|it| &*it.spec);
        // Neither a permit's ID nor that of a rejected job stands for work that must not be repeated (S220).
        let has_chosen_id = spec.is_some_and(|spec| spec.executor != Executor::Caller)
            && attributes.contains(&Attribute::ChosenId)
            && JobResult::of(job) != Some(JobResult::Rejected);
        let tier = match spec.map(|it| Tier::of(job, it, is_kept, has_chosen_id)) {
            // A flood of duplicates must not displace the jobs that stay for a day.
            Some(Tier::Success) if find_attribute!(attributes, DuplicateOf).is_some() => {
                Tier::Ordinary
            }
            tier => tier.unwrap_or(Tier::Ordinary),
        };
        RetentionClass {
            tier,
            has_chosen_id,
        }
    }

    /// The costs and tenant that a job was submitted with.
    pub(crate) fn job_options(&self, job: JobNumber) -> &JobOptions {
        static NONE: JobOptions = JobOptions::NONE;
        self.options(job).map_or(&NONE, |options| options)
    }

    pub(crate) fn options(&self, job: JobNumber) -> Option<&Arc<JobOptions>> {
        let is_used = self.tables.job_options.len() > 0;
        is_used.then(|| self.tables.job_options.get(&job))?
    }

    /// The attributes of a job, except those in `job_options`.
    pub(crate) fn attributes(&self, job: JobNumber) -> &[Attribute] {
        if self.tables.job_attributes.len() == 0 {
            return &[];
        }
        self.tables
            .job_attributes
            .get(&job)
            .map_or(&[], |list| list)
    }

    /// The trace context of a job's submission (S61).
    pub(crate) fn trace_context(&self, job: JobNumber) -> Option<TraceContext> {
        let listed = find_attribute!(self.attributes(job), Trace).copied();
        listed.or_else(|| self.tables.job_origins.get(&job)?.trace)
    }

    /// When the queue timeout of a job ends, unless the job has been active (S88).
    pub(crate) fn queue_deadline(&self, number: JobNumber) -> Option<Instant> {
        let deadline = *find_attribute!(self.attributes(number), QueueDeadline)?;
        (!self.get(number)?.has_run()).then_some(deadline)
    }

    pub(crate) fn is_unfinished(&self, number: JobNumber) -> bool {
        self.get(number)
            .is_some_and(|job| !matches!(job.state, State::Ended(_)))
    }

    pub(crate) fn is_queued(&self, number: JobNumber) -> bool {
        self.get(number)
            .is_some_and(|job| job.state == State::Queued)
    }

    /// Whether a job is a borrower of format 4, which does not count as running (S115).
    pub(crate) fn is_format_4_borrower(&self, number: JobNumber) -> bool {
        find_attribute!(self.attributes(number), Borrows).is_some()
            && self.nesting(number).is_none()
    }

    /// The tenant whose slot a job uses while it runs.
    pub(crate) fn slot_tenant(&self, number: JobNumber) -> Option<Arc<str>> {
        self.options(number)?
            .tenant
            .clone()
            .filter(|_| !self.is_format_4_borrower(number))
    }
}
