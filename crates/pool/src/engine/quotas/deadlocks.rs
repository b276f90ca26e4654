//! Finds a nested permit that waits for slots whose holders all wait for it (S143).
//!
//! A permit is assumed to wait for the permits inside it. A running one can therefore finish if they all
//! can, and a queued one if it can get each of its slots. Whatever the search has no budget for can finish.

use alloc::collections::BTreeSet;

use super::JobQuotas;
use crate::model::job::{JobNumber, Note};
use crate::model::nesting::Slot;
use crate::parts::gates::{Applicant, Gates};

/// The longest chain of waits that is followed, which bounds the recursion. Part of the format.
const DEPTH_MAX: usize = 128;

struct Search<'a> {
    gates: Gates<'a>,
    budget: usize,
    /// The jobs that are known to be able to finish.
    live: BTreeSet<JobNumber>,
    /// The jobs that this round has reached. Unless they are live, they count as stuck until the next.
    visited: BTreeSet<JobNumber>,
}

impl JobQuotas<'_> {
    /// The last unchecked permit that is deadlocked, which the caller must abort. `budget` is how many
    /// more jobs the search may visit in this entry.
    pub(crate) fn next_deadlocked(&mut self, budget: &mut usize) -> Option<JobNumber> {
        while let Some(number) = self.waiters.deadlock_candidates.pop() {
            let job = (self.jobs.is_queued(number)).then(|| self.gates().applicant(number));
            let Some(job) = job.flatten() else { continue };
            let mut search = Search {
                gates: self.gates(),
                budget: *budget,
                live: BTreeSet::new(),
                visited: BTreeSet::new(),
            };
            let slot = search.deadlocked_slot(&job);
            *budget = search.budget;
            if let Some(level) = slot.and_then(|slot| job.level(slot.pool)) {
                let note = Note::Deadlock(level.stored.quota.name.clone());
                self.jobs.log(number, note, self.header.now());
                return Some(number);
            }
        }
        None
    }
}

impl Search<'_> {
    /// A job that looked stuck may depend on one that was found live later, so the search repeats.
    fn deadlocked_slot(&mut self, job: &Applicant) -> Option<Slot> {
        loop {
            let known = self.live.len();
            self.visited = BTreeSet::from([job.number()]);
            let slot = self.unobtainable_slot(job, 0)?;
            if self.live.len() == known {
                return Some(slot);
            }
        }
    }

    fn spend(&mut self) -> bool {
        self.budget
            .checked_sub(1)
            .inspect(|left| self.budget = *left)
            .is_some()
    }

    fn can_finish(&mut self, number: JobNumber, depth: usize) -> bool {
        if self.live.contains(&number) || depth == DEPTH_MAX || !self.spend() {
            return true;
        }
        if !self.visited.insert(number) {
            return false;
        }
        let jobs = self.gates.jobs;
        let can_finish = if jobs.get(number).is_some_and(|job| job.current().is_some()) {
            let budget = self.budget;
            jobs.nested_in(number)
                .take(budget)
                .all(|inner| self.can_finish(inner, depth + 1))
        } else {
            let job = self
                .gates
                .applicant(number)
                .filter(|_| jobs.is_queued(number));
            job.is_none_or(|job| self.unobtainable_slot(&job, depth + 1).is_none())
        };
        self.live.extend(can_finish.then_some(number));
        can_finish
    }

    fn unobtainable_slot(&mut self, job: &Applicant, depth: usize) -> Option<Slot> {
        job.slots_used()
            .find(|slot| !self.can_obtain(job, slot, depth))
    }

    fn can_obtain(&mut self, job: &Applicant, slot: &Slot, depth: usize) -> bool {
        let (gates, pool) = (self.gates, slot.pool);
        let (limit, held) = match &slot.tenant {
            Some(tenant) => (
                job.tenant_slots(pool).map(|(_, max)| max),
                gates.slots_of(pool, Some(tenant)),
            ),
            None => (
                gates.slots_in(job, pool, job.priority()),
                gates.running_in(pool).into(),
            ),
        };
        // A pause ends without the help of any holder.
        let Some(mut excess) = limit
            .filter(|it| *it > 0)
            .and_then(|it| held.checked_sub(it))
        else {
            return true;
        };
        let loan_of = |number| gates.jobs.nesting(number)?.loan_of(slot);
        let borrower =
            loan_of(job.number()).and_then(|it| gates.jobs.first_borrower(it.lender, slot));
        if borrower.is_some_and(|(borrower, _)| self.can_finish(borrower, depth)) {
            return true;
        }
        let pools = gates.definitions.subtree(pool);
        for other in pools.flat_map(|pool| gates.jobs.states().running_in(pool)) {
            if !self.spend() {
                return true;
            }
            let is_holder = gates.uses_slot(other, slot)
                && loan_of(other).is_none()
                && !gates.jobs.is_format_4_borrower(other);
            if is_holder && self.can_finish(other, depth) {
                match excess.checked_sub(1) {
                    Some(less) => excess = less,
                    None => return true,
                }
            }
        }
        false
    }
}
