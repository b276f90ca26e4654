//! Lets a nested permit run in the slot of the permit that encloses it (S115).
//!
//! A borrower waits with the takes, pays its rates, and does not count as running. The holder of the
//! lender decides how many borrow at once, just as it decides what runs in its own slot.

use crate::collections::violations::Required;
use crate::engine::Pool;
use crate::engine::jobs::resolve::ResolvedLaunch;
use crate::model::attribute::find_attribute;
use crate::model::command::Executor;
use crate::model::job::{JobNumber, State};
use crate::model::limits::InvalidField;
use crate::model::submission::Submission;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

impl Pool {
    /// A job and the queued and running jobs that use its slot, directly or not, in launch order.
    pub(crate) fn lender_and_borrowers(&self, lender: JobNumber) -> Vec<JobNumber> {
        let mut found = Vec::from([lender]);
        let job = self.jobs.get(lender);
        let Some((job, pool)) = job.and_then(|job| Some((job, job.pool?))).required() else {
            return found;
        };
        let running = self.jobs.states().running_in(pool);
        let queued = self.waiters.queued_in(pool);
        let mut lenders = BTreeSet::from([&job.id]);
        // A borrower is launched after its lender, so one pass finds all.
        for number in BTreeSet::from_iter(running.chain(queued).filter(|number| *number > lender)) {
            let lender_id = find_attribute!(self.jobs.attributes(number), Borrows);
            if lender_id.is_some_and(|id| lenders.contains(id)) {
                lenders.extend(self.jobs.get(number).map(|job| &job.id));
                found.push(number);
            }
        }
        found
    }

    /// Checks that a launch which borrows is a permit, and names an active permit of its quota and owner.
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
        let can_lend = |number: JobNumber| {
            self.jobs.get(number).is_some_and(|job| {
                matches!(job.state, State::Active(_))
                    && job.lease.is_some()
                    && job.pool == quota_pool
                    && self.jobs.job_owner(number) == owner
            })
        };
        if self.jobs.number_of_job(id).is_some_and(can_lend) {
            return Ok(());
        }
        // One message for all causes, so that it reveals nothing about another owner's job.
        let allowed = "an active permit of the same quota and owner as this permit";
        Err(InvalidField::new("borrows", format!("{id:?}"), allowed))
    }
}
