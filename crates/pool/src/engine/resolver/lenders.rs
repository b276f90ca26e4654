//! Checks the lender that a nested permit names, and what it inherits from it (S115, S142).

use super::{ResolvedLaunch, Resolver, legacy};
use crate::model::attribute::find_attribute;
use crate::model::command::Executor;
use crate::model::job::{JobNumber, State};
use crate::model::limits::InvalidField;
use crate::model::submission::Submission;
use alloc::format;
use alloc::sync::Arc;

impl<'a> Resolver<'a> {
    /// The tenant that a nested permit without one gets: its lender's, if a quota limits them both (S142).
    pub(crate) fn inherited_tenant(self, submission: &Submission<'_>) -> Option<Arc<str>> {
        let lender = self
            .gates
            .jobs
            .number_of_job(find_attribute!(submission.attributes, Borrows)?)?;
        let may_inherit =
            self.gates.features().lends_single_slots() && submission.options.tenant.is_none();
        let tenant = self
            .gates
            .jobs
            .launch_options(lender)
            .tenant
            .clone()
            .filter(|_| may_inherit)?;
        // The lender's owner is checked with the launch.
        let definition = self.definition_of(submission.launch, None).ok()?;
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

    /// Checks that a launch which borrows is a permit, and that its lender may lend to it.
    pub(crate) fn check_lender(
        self,
        submission: &Submission<'_>,
        resolved: &ResolvedLaunch,
    ) -> Result<(), InvalidField> {
        // The copy of a dry run has no owners.
        let lender = find_attribute!(submission.attributes, Borrows).filter(|_| !self.is_partial);
        let Some(id) = lender else {
            return Ok(());
        };
        let is_permit = resolved.interned.spec.executor == Executor::Caller && !resolved.is_late;
        let pool = self.gates.windows.number(&resolved.pool_name);
        let quota_pool =
            pool.filter(|pool| is_permit && self.gates.definitions.quota_at(*pool).is_some());
        let owner = self.owner_of_sender(submission.attributes);
        let lends_single_slots = self.gates.features().lends_single_slots();
        let can_lend = |number: JobNumber| {
            self.gates.jobs.get(number).is_some_and(|job| {
                matches!(job.state, State::Active(_))
                    && job.lease.is_some()
                    && job.pool.zip(quota_pool).is_some_and(|(own, pool)| {
                        lends_single_slots || legacy::can_lend(self.gates, own, pool)
                    })
                    && self.gates.jobs.job_owner(number) == owner
            })
        };
        if self.gates.jobs.number_of_job(id).is_some_and(can_lend) {
            return Ok(());
        }
        // One message for all causes, so that it reveals nothing about another owner's job.
        let allowed = if lends_single_slots {
            "an active permit of the same owner, and only for a permit of a quota"
        } else {
            "an active permit of the same owner, and of the same quota or a related one that is under \
             every max of this one"
        };
        Err(InvalidField::new("borrows", format!("{id:?}"), allowed))
    }
}
