//! Finds the slots that a nested permit can borrow from the permits that enclose it (S142).

use alloc::vec::Vec;

use super::{Applicant, Gates};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::JobNumber;
use crate::model::nesting::{Loan, Nesting, Slot};

/// How many enclosing permits are searched for a slot. Part of the format.
const DEPTH_MAX: usize = 64;

impl Gates<'_> {
    /// The slots that a job uses while it runs, whether or not they are limited.
    pub(crate) fn slots_used(self, job: &Applicant) -> impl Iterator<Item = Slot> {
        let event = job.interned.event.as_ref();
        let event = event.filter(|_| self.features().lends_to_any_permit());
        let tenants = || core::iter::once(None).chain(job.queue.tenant.clone().map(Some));
        let of_pools = job
            .pools()
            .flat_map(move |pool| tenants().map(move |tenant| Slot { pool, tenant }));
        of_pools.chain(event.map(Slot::of_event))
    }

    /// Whether a running job may be waiting for this one: it is a take, a nested permit or a step (S195).
    pub(crate) fn is_nested_work(self, job: &Applicant) -> bool {
        self.features().orders_holds() && (job.is_take() || job.borrowed.is_some() || job.is_step)
    }

    /// Whether the job is a step that uses a slot of its run (S209).
    pub(crate) fn shares_slot_with_run(self, job: &Applicant) -> bool {
        let has_loans = |nesting: &Nesting| !nesting.loans.is_empty();
        job.is_step
            && self.jobs.step_id(job.number()).is_some()
            && self.jobs.nesting(job.number()).is_some_and(has_loans)
    }

    /// Adds a nested permit's loans. Without `nesting`, it is a borrower of format 4 and needs no slot.
    pub(super) fn with_nesting(self, mut job: Applicant, nesting: Option<&Nesting>) -> Applicant {
        job.needs_slot &= nesting.is_some();
        job.borrowed = nesting.map(|nesting| nesting.borrowed().cloned().collect());
        self.choose_queue(&mut job);
        job
    }

    /// Adds the slots that a submission's job would borrow from its enclosing permits.
    pub(crate) fn with_lender(self, job: Applicant, attributes: &[Attribute]) -> Applicant {
        if find_attribute!(attributes, Borrows).is_none() {
            return job;
        }
        if !self.header.features().lends_single_slots() {
            return self.with_nesting(job, None);
        }
        let nesting = self.nesting_of(&job, self.enclosing_permit(&job, attributes));
        self.with_nesting(job, Some(&nesting))
    }

    /// The innermost permit around a submission.
    pub(crate) fn enclosing_permit(
        self,
        job: &Applicant,
        attributes: &[Attribute],
    ) -> Option<JobNumber> {
        let named = self
            .jobs
            .number_of_job(find_attribute!(attributes, Borrows)?)?;
        if !attributes.contains(&Attribute::NamesHolder) {
            return Some(named);
        }
        // A 0.4.0 client names the slot's holder, so descend to the innermost running permit. Stop
        // at one of the job's own quota, which that client would have named.
        let is_skipped = |inner: &JobNumber| {
            let row = self.jobs.get(*inner);
            row.is_some_and(|row| row.current().is_some() && row.pool != Some(job.pool))
        };
        let inner =
            |outer: &JobNumber| self.jobs.nested_in(*outer).take(DEPTH_MAX).find(is_skipped);
        core::iter::successors(Some(named), inner)
            .take(DEPTH_MAX)
            .last()
    }

    /// The loans that a job gets at once, or must wait for.
    pub(crate) fn nesting_of(self, job: &Applicant, enclosing: Option<JobNumber>) -> Nesting {
        let loans = self.slots_used(job).filter_map(|slot| {
            let lender = self.lender_of(&slot, enclosing)?;
            let is_granted = self.jobs.first_borrower(lender, &slot).is_none();
            Some(Loan {
                slot,
                lender,
                is_granted,
            })
        });
        Nesting {
            enclosing,
            loans: Vec::from_iter(loans),
        }
    }

    /// The first permit that uses a slot, from `enclosing` outwards.
    pub(crate) fn lender_of(self, slot: &Slot, enclosing: Option<JobNumber>) -> Option<JobNumber> {
        let outer = |job: &JobNumber| self.jobs.nesting(*job)?.enclosing;
        let mut permits = core::iter::successors(enclosing, outer).take(DEPTH_MAX);
        permits.find(|job| self.uses_slot(*job, slot))
    }

    pub(crate) fn uses_slot(self, job: JobNumber, slot: &Slot) -> bool {
        if let Some(event) = slot.event() {
            let row = self.jobs.get(job);
            return row.is_some_and(|row| self.jobs.interned(row).event.as_ref() == Some(event));
        }
        let pool = self.jobs.get(job).and_then(|job| job.pool);
        pool.is_some_and(|pool| self.definitions.is_under(pool, slot.pool))
            && (slot.tenant.is_none() || self.jobs.job_options(job).tenant == slot.tenant)
    }
}
