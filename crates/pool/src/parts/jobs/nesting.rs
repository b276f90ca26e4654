//! Stores which permit encloses which, and who has borrowed or waits for each lender's slots (S142).

use alloc::string::String;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::nesting::{Nesting, Slot};
use crate::parts::jobs::Jobs;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NestingIndex {
    /// As (enclosing permit, nested permit).
    nested: SortedSet<(JobNumber, JobNumber)>,
    /// The same for the steps in runs, which are kept apart so that no search visits every open run.
    steps: SortedSet<(JobNumber, JobNumber)>,
    /// As (lender, slot, whether it still waits, borrower), so a slot's borrower precedes its waiters.
    loans: SortedSet<(JobNumber, Slot, bool, JobNumber)>,
    /// How many running jobs of each pool have borrowed a slot.
    borrowed: SortedMap<(Slot, ScopeNumber), u64>,
}

impl NestingIndex {
    fn update(&mut self, job: JobNumber, nesting: &Nesting, is_in_run: bool, is_added: bool) {
        match nesting.enclosing {
            Some(run) if is_in_run => self.steps.toggle((run, job), is_added),
            Some(enclosing) => self.nested.toggle((enclosing, job), is_added),
            None => {}
        }
        for loan in &nesting.loans {
            let key = (loan.lender, loan.slot.clone(), !loan.is_granted, job);
            self.loans.toggle(key, is_added);
        }
    }

    pub(super) fn count_running(&mut self, pool: ScopeNumber, nesting: &Nesting, runs: bool) {
        for key in nesting.borrowed().map(|slot| (slot.clone(), pool)) {
            let before = self.borrowed.remove(&key).unwrap_or(0);
            let after = before.saturating_add_signed(if runs { 1 } else { -1 });
            self.borrowed.extend((after > 0).then_some((key, after)));
        }
    }
}

impl Jobs {
    pub(crate) fn has_nested(&self) -> bool {
        self.tables.nestings.len() > 0
    }

    pub(crate) fn nesting(&self, job: JobNumber) -> Option<&Nesting> {
        self.tables.nestings.get(&job)
    }

    /// The unfinished nested permits, newest first.
    pub(crate) fn all_nested(&self) -> impl Iterator<Item = JobNumber> {
        self.tables.nestings.iter().rev().map(|(job, _)| *job)
    }

    /// The permits or steps directly inside this job.
    pub(crate) fn nested_in(&self, job: JobNumber) -> impl Iterator<Item = JobNumber> {
        let index = match self.run(job) {
            Some(_) => &self.nestings.steps,
            None => &self.nestings.nested,
        };
        let nested = index.range((job, JobNumber(0))..);
        nested.map_while(move |(of, nested)| (*of == job).then_some(*nested))
    }

    /// The jobs other than runs that have permits directly inside them.
    pub(crate) fn all_enclosing(&self) -> impl Iterator<Item = JobNumber> {
        let first_from = |from| Some(self.nestings.nested.range((from, JobNumber(0))..).next()?.0);
        let next = move |job: &JobNumber| first_from(JobNumber(job.0 + 1));
        core::iter::successors(first_from(JobNumber(0)), next)
    }

    /// The permits that have borrowed one of the lender's slots, or wait to.
    pub(crate) fn borrowers_of(&self, lender: JobNumber) -> impl Iterator<Item = JobNumber> {
        let from = (lender, Slot::default(), false, JobNumber(0));
        let loans = self.nestings.loans.range(from..);
        loans.map_while(move |(of, .., job)| (*of == lender).then_some(*job))
    }

    /// The borrower of a lender's slot and `true`, or else the oldest permit that waits for it.
    pub(crate) fn first_borrower(
        &self,
        lender: JobNumber,
        slot: &Slot,
    ) -> Option<(JobNumber, bool)> {
        let from = (lender, slot.clone(), false, JobNumber(0));
        let (of, at, waits, job) = self.nestings.loans.range(from..).next()?;
        (*of == lender && at == slot).then_some((*job, !waits))
    }

    /// For each pool, how many of its running jobs use this slot without holding one of their own.
    pub(crate) fn running_borrowers(&self, slot: Slot) -> impl Iterator<Item = (ScopeNumber, u64)> {
        let counts = self
            .nestings
            .borrowed
            .range((slot.clone(), ScopeNumber(0))..);
        counts.map_while(move |((of, pool), jobs)| (*of == slot).then_some((*pool, *jobs)))
    }

    /// A queued job must leave its queue first, because its loans decide which queue that is.
    pub(crate) fn set_nesting(&mut self, job: JobNumber, nesting: Option<Nesting>) {
        let (old, running_in) = (self.tables.nestings.remove(&job), self.running_in(job));
        for (row, is_added) in [(&old, false), (&nesting, true)] {
            if let Some(row) = row {
                self.nestings
                    .update(job, row, self.is_in_run(row), is_added);
                running_in.inspect(|pool| self.nestings.count_running(*pool, row, is_added));
            }
        }
        if let Some(nesting) = nesting {
            self.tables.nestings.insert(job, nesting);
        }
    }

    fn is_in_run(&self, nesting: &Nesting) -> bool {
        nesting.enclosing.is_some_and(|job| self.run(job).is_some())
    }

    fn running_in(&self, job: JobNumber) -> Option<ScopeNumber> {
        self.get(job).filter(|job| job.current().is_some())?.pool
    }

    pub(super) fn derive_nestings(&self) -> NestingIndex {
        let mut index = NestingIndex::default();
        for (job, nesting) in self.tables.nestings.iter() {
            index.update(*job, nesting, self.is_in_run(nesting), true);
            self.running_in(*job)
                .inspect(|pool| index.count_running(*pool, nesting, true));
        }
        index
    }

    pub(super) fn check_nestings(&self) -> Result<(), String> {
        if self.nestings != self.derive_nestings() {
            return Err("the nested permits do not match their index".into());
        }
        for (job, nesting) in self.tables.nestings.iter() {
            let mut lenders = nesting
                .loans
                .iter()
                .map(|loan| loan.lender)
                .chain(nesting.enclosing);
            if lenders.any(|lender| self.running_in(lender).is_none()) {
                return Err("a lender does not run".into());
            }
            for loan in &nesting.loans {
                let first = self.first_borrower(loan.lender, &loan.slot);
                if first
                    .is_none_or(|(first, is_lent)| !is_lent || loan.is_granted != (first == *job))
                {
                    return Err("a slot is lent twice, or withheld from a waiter".into());
                }
            }
        }
        Ok(())
    }
}
