//! Checks the lender that a nested permit names, and finds the borrowers of a permit (S115, S142).

use crate::collections::violations::Required;
use crate::engine::Pool;
use crate::engine::jobs::resolve::ResolvedLaunch;
use crate::model::attribute::find_attribute;
use crate::model::command::Executor;
use crate::model::job::{JobNumber, ScopeNumber, State};
use crate::model::limits::InvalidField;
use crate::model::submission::Submission;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    /// A job and the queued and running jobs that use its slot, directly or not, in launch order.
    pub(crate) fn lender_and_borrowers(&self, lender: JobNumber) -> Vec<JobNumber> {
        let mut found = Vec::from([lender]);
        let job = self.jobs.get(lender);
        let Some((job, pool)) = job.and_then(|job| Some((job, job.pool?))).required() else {
            return found;
        };
        let family = self.definitions.family(pool).into_iter();
        let jobs = family.flat_map(|pool| {
            self.jobs
                .states()
                .running_in(pool)
                .chain(self.waiters.queued_in(pool))
        });
        let mut lenders = BTreeSet::from([&job.id]);
        // A borrower is launched after its lender, so one pass finds all.
        for number in BTreeSet::from_iter(jobs.filter(|number| *number > lender)) {
            let lender_id = find_attribute!(self.jobs.attributes(number), Borrows);
            if lender_id.is_some_and(|id| lenders.contains(id)) {
                lenders.extend(self.jobs.get(number).map(|job| &job.id));
                found.push(number);
            }
        }
        found
    }

    /// The tenant that a nested permit without one gets: its lender's, if a quota limits them both (S142).
    #[must_use]
    pub fn inherited_tenant(&self, submission: &Submission<'_>) -> Option<Arc<str>> {
        let lender = self
            .jobs
            .number_of_job(find_attribute!(submission.attributes, Borrows)?)?;
        let may_inherit =
            self.features().lends_single_slots() && submission.options.tenant.is_none();
        let tenant = self
            .jobs
            .launch_options(lender)
            .tenant
            .clone()
            .filter(|_| may_inherit)?;
        // The lender's owner is checked with the launch.
        let definition = self.definition_of(submission.launch, None).ok()?;
        let spec = self
            .jobs
            .interner()
            .describe(self.resolve_spec(submission, &definition).ok()?);
        let own = self.windows.number(spec.pool_name.as_deref()?)?;
        self.have_common_quota(self.jobs.get(lender)?.pool?, own)
            .then_some(tenant)
    }

    /// Whether one quota limits both pools, as their own or as an ancestor.
    fn have_common_quota(&self, one: ScopeNumber, other: ScopeNumber) -> bool {
        let mut lineage = self.definitions.lineage(other);
        lineage.any(|pool| self.definitions.is_under(one, pool))
    }

    /// Before format 5: whether the quotas are related, and the lender's permit counts against every `max` of the borrower.
    fn covers_slots(&self, lender: ScopeNumber, borrower: ScopeNumber) -> bool {
        let is_covered = |pool| self.definitions.is_under(lender, pool) || !self.limits_slots(pool);
        self.have_common_quota(lender, borrower)
            && self.definitions.lineage(borrower).all(is_covered)
    }

    fn limits_slots(&self, pool: ScopeNumber) -> bool {
        let overridden = self
            .windows
            .scope(pool)
            .and_then(|scope| scope.sizes.as_ref()?.amount);
        // A pause stops borrowers too, so it needs no slot to take effect.
        overridden.is_some_and(|max| max > 0)
            || self.definitions.quota_at(pool).is_some_and(|stored| {
                stored.quota.max.is_some()
                    || stored
                        .quota
                        .tenant_limits()
                        .any(|(_, limits)| limits.max.is_some())
            })
    }

    /// Checks that a launch which borrows is a permit, and that its lender may lend to it.
    pub(crate) fn check_lender(
        &self,
        submission: &Submission<'_>,
        resolved: &ResolvedLaunch,
    ) -> Result<(), InvalidField> {
        // The copy of a dry run has no owners.
        let lender = find_attribute!(submission.attributes, Borrows).filter(|_| !self.is_partial);
        let Some(id) = lender else {
            return Ok(());
        };
        let is_permit = resolved.interned.spec.executor == Executor::Caller && !resolved.is_late;
        let pool = self.windows.number(&resolved.pool_name);
        let quota_pool =
            pool.filter(|pool| is_permit && self.definitions.quota_at(*pool).is_some());
        let owner = self.owner_of_sender(submission.attributes);
        let lends_single_slots = self.features().lends_single_slots();
        let can_lend = |number: JobNumber| {
            self.jobs.get(number).is_some_and(|job| {
                matches!(job.state, State::Active(_))
                    && job.lease.is_some()
                    && job.pool.zip(quota_pool).is_some_and(|(own, pool)| {
                        lends_single_slots || self.covers_slots(own, pool)
                    })
                    && self.jobs.job_owner(number) == owner
            })
        };
        if self.jobs.number_of_job(id).is_some_and(can_lend) {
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
