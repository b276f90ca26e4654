//! Lends the slots of enclosing permits to nested ones, each to one borrower at a time (S142).
//!
//! A nested permit asks for a *loan* of every slot that an enclosing permit uses. It needs a free slot for
//! each loan that is not granted, so it starts with whichever comes first.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::JobQuotas;
use crate::collections::violations::Required;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::JobNumber;
use crate::model::nesting::{Loan, Nesting, Slot};

impl JobQuotas<'_> {
    /// Records which permit encloses a new job.
    pub(crate) fn nest(&mut self, number: JobNumber, attributes: &[Attribute]) {
        if self.header.features().lends_single_slots()
            && let Some(job) = self.gates().applicant(number)
        {
            let enclosing = self.gates().enclosing_permit(&job, attributes);
            let loans = Vec::new();
            self.jobs
                .set_nesting(number, Some(Nesting { enclosing, loans }));
        }
    }

    /// Ends a nested permit's loans and removes its row. Call this before any job ends.
    pub(crate) fn unnest(&mut self, number: JobNumber) {
        if self.jobs.nesting(number).is_some() {
            self.end_loans(number);
            self.jobs.set_nesting(number, None);
        }
    }

    /// Lets a nested permit ask for its enclosing permits' slots. Call this before any job is
    /// admitted or requeued.
    pub(crate) fn request_loans(&mut self, number: JobNumber) {
        if let Some(enclosing) = self.jobs.nesting(number).map(|it| it.enclosing)
            && let Some(job) = self.gates().applicant(number)
        {
            let nesting = self.gates().nesting_of(&job, enclosing);
            self.jobs.set_nesting(number, Some(nesting));
        }
    }

    /// A permit that starts has found slots of its own in place of the loans that it waited for.
    pub(super) fn withdraw_loan_requests(&mut self, number: JobNumber) {
        let mut nesting = self.jobs.nesting(number).cloned().unwrap_or_default();
        nesting.loans.retain(|loan| loan.is_granted);
        self.jobs.set_nesting(number, Some(nesting));
    }

    /// A job and the queued and running jobs that use its slot, directly or not, in submission order.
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
                .chain(self.waiters.queued_in(pool, self.jobs))
        });
        let mut lenders = BTreeSet::from([&job.id]);
        // A borrower is submitted after its lender, so one pass finds all.
        for number in BTreeSet::from_iter(jobs.filter(|number| *number > lender)) {
            let lender_id = find_attribute!(self.jobs.attributes(number), Borrows);
            if lender_id.is_some_and(|id| lenders.contains(id)) {
                lenders.extend(self.jobs.get(number).map(|job| &job.id));
                found.push(number);
            }
        }
        found
    }

    /// Takes a job that neither runs nor waits any more out of the chain of lenders.
    pub(crate) fn end_loans(&mut self, ended: JobNumber) {
        if !self.jobs.has_nested() {
            return;
        }
        let own = self.jobs.nesting(ended).cloned().unwrap_or_default();
        if !own.loans.is_empty() {
            let (enclosing, loans) = (own.enclosing, Vec::new());
            self.jobs
                .set_nesting(ended, Some(Nesting { enclosing, loans }));
        }
        let mut offers =
            BTreeSet::from_iter(own.loans.iter().map(|it| (it.lender, it.slot.clone())));
        let inside = self
            .jobs
            .nested_in(ended)
            .chain(self.jobs.borrowers_of(ended));
        for number in BTreeSet::from_iter(inside) {
            let mut nesting = self.jobs.nesting(number).cloned().unwrap_or_default();
            if nesting.enclosing == Some(ended) {
                nesting.enclosing = own.enclosing;
            }
            let is_queued = self.jobs.is_queued(number);
            nesting.loans.retain_mut(|loan| {
                loan.lender != ended || self.move_loan_outwards(loan, &own, is_queued)
            });
            let waiting = nesting.loans.iter().filter(|loan| !loan.is_granted);
            offers.extend(waiting.map(|loan| (loan.lender, loan.slot.clone())));
            self.change_nesting(number, nesting);
        }
        for (lender, slot) in offers {
            self.offer_loan(lender, &slot);
        }
    }

    /// Gives a loan the next lender outside the one that has ended, whose row is `ended`. Returns false if
    /// the loan ends. A running borrower then holds the slot itself.
    fn move_loan_outwards(&self, loan: &mut Loan, ended: &Nesting, is_queued: bool) -> bool {
        let source = ended.loan_of(&loan.slot).filter(|it| it.is_granted);
        loan.is_granted &= source.is_some();
        let further = || {
            self.gates()
                .lender_of(&loan.slot, ended.enclosing)
                .filter(|_| is_queued)
        };
        let lender = source.map(|it| it.lender).or_else(further);
        lender.inspect(|lender| loan.lender = *lender).is_some()
    }

    /// Grants a slot that is not lent to the oldest permit that waits for it.
    fn offer_loan(&mut self, lender: JobNumber, slot: &Slot) {
        if let Some((number, false)) = self.jobs.first_borrower(lender, slot) {
            let mut nesting = self.jobs.nesting(number).cloned().unwrap_or_default();
            for loan in &mut nesting.loans {
                loan.is_granted |= loan.slot == *slot;
            }
            self.change_nesting(number, nesting);
        }
    }

    fn change_nesting(&mut self, number: JobNumber, nesting: Nesting) {
        let differs = |before: &Nesting| !before.borrowed().eq(nesting.borrowed());
        let moves = self.jobs.is_queued(number) && self.jobs.nesting(number).is_some_and(differs);
        let pool = self
            .jobs
            .get(number)
            .and_then(|job| job.pool)
            .filter(|_| moves);
        if let Some(pool) = pool {
            self.scopes().dequeue(number, pool);
        }
        self.jobs.set_nesting(number, Some(nesting));
        if let Some(pool) = pool {
            self.scopes().enqueue(number, pool);
        }
    }
}
