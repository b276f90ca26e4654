//! Checks the lender that a nested permit names, and what it inherits from it (S115, S142, S196).

use super::{ResolvedSubmission, Resolver, legacy};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Executor;
use crate::model::job::{Job, JobNumber, State};
use crate::model::limits::InvalidField;
use crate::model::submission::Submission;
use alloc::format;
use alloc::sync::Arc;

impl<'a> Resolver<'a> {
    /// The tenant that a nested permit without one gets: its lender's, if a quota limits them both (S142).
    pub(crate) fn lender_tenant(self, submission: &Submission<'_>) -> Option<Arc<str>> {
        let lender = self
            .gates
            .jobs
            .number_of_job(find_attribute!(submission.attributes, Borrows)?)?;
        let tenant = self.gates.jobs.job_options(lender).tenant.clone();
        let tenant = tenant.filter(|_| self.gates.features().lends_single_slots())?;
        // The lender's owner is checked with the submission.
        let definition = self.definition_of(submission.request, None).ok()?;
        let spec = self
            .gates
            .jobs
            .interner()
            .describe(self.resolve_spec(submission, &definition).ok()?);
        let own = self.gates.windows.number(spec.pool_name.as_deref()?)?;
        self.gates
            .definitions
            .have_common_quota(self.gates.jobs.get(lender)?.pool?, own)
            .then_some(tenant)
    }

    /// Checks that a submission which borrows is a permit, and that its lender may lend to it.
    pub(crate) fn check_lender(
        self,
        submission: &Submission<'_>,
        resolved: &ResolvedSubmission,
    ) -> Result<(), InvalidField> {
        // The copy of a dry run has no owners.
        let lender = find_attribute!(submission.attributes, Borrows).filter(|_| !self.is_partial);
        // The cluster itself makes a step or child borrow from its run.
        let is_in_run = |it: &Attribute| matches!(it, Attribute::Step(_) | Attribute::Child(_));
        let Some(id) = lender.filter(|_| !submission.attributes.iter().any(is_in_run)) else {
            return Ok(());
        };
        let is_permit = resolved.interned.spec.executor == Executor::Caller && !resolved.is_late;
        let (gates, features) = (self.gates, self.gates.features());
        let pool = gates.windows.number(&resolved.pool_name);
        let quota_pool = pool.filter(|pool| gates.definitions.quota_at(*pool).is_some());
        let owner = self.owner_of_sender(submission.attributes);
        let attempt = find_attribute!(submission.attributes, BorrowsAttempt).copied();
        let can_lend = |number: JobNumber, job: &Job| {
            let State::Active(running) = &job.state else {
                return false;
            };
            let is_own = gates.jobs.job_owner(number) == owner;
            // A process that outlives its attempt must not use the slot of the next one.
            let names_attempt = attempt == Some(job.attempt);
            if let Some(worker) = running.worker.and_then(|it| gates.fleet.get(it)) {
                let runs_on_own_worker = gates.fleet.worker_owner(&worker.definition.id) == owner;
                return names_attempt && (is_own || runs_on_own_worker);
            }
            let has_lendable_quota = job.pool.zip(quota_pool).is_some_and(|(own, pool)| {
                features.lends_single_slots() || legacy::can_lend(gates, own, pool)
            });
            is_own
                && job.lease.is_some()
                && (names_attempt || attempt.is_none())
                && (has_lendable_quota || features.lends_to_any_permit())
        };
        let lender = gates.jobs.number_of_job(id).filter(|_| is_permit);
        if lender.is_some_and(|it| gates.jobs.get(it).is_some_and(|job| can_lend(it, job))) {
            return Ok(());
        }
        // One message for all causes, so that it reveals nothing about another owner's job.
        let allowed = if features.lends_to_any_permit() {
            "an active permit of the same owner, or an active job with its `borrows_attempt` if the \
             sender's owner owns the job or its worker, and only for a permit"
        } else if features.lends_single_slots() {
            "an active permit of the same owner, and only for a permit of a quota"
        } else {
            "an active permit of the same owner, and of the same quota or a related one that is under \
             every max of this one"
        };
        Err(InvalidField::new("borrows", format!("{id:?}"), allowed))
    }
}
