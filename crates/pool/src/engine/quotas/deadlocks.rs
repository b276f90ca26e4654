//! Finds a nested permit that waits for slots whose holders all wait for it (S143).
//!
//! A permit is assumed to wait for the permits inside it. A running one can therefore finish if they all
//! can, and a queued one if it can get each of its slots. Whatever the search has no budget for can finish.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use super::JobQuotas;
use crate::model::id::ScopeId;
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
            if let Some(name) = slot.and_then(|slot| self.name_of(&job, &slot)) {
                self.jobs
                    .log(number, Note::Deadlock(name), self.header.now());
                return Some(number);
            }
        }
        None
    }

    /// The name of a slot's quota, or else the ID of its event or pool.
    fn name_of(&self, job: &Applicant, slot: &Slot) -> Option<Box<str>> {
        Some(match (slot.event(), job.level(slot.pool)) {
            (Some(event), _) => ScopeId::Event(event).name().into(),
            (None, Some(level)) => level.stored.quota.name.clone(),
            (None, None) => self.windows.scope(slot.pool)?.name.clone(),
        })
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
        let mut slots = self.gates.slots_used(job);
        slots.find(|slot| !self.can_obtain(job, slot, depth))
    }

    fn can_obtain(&mut self, job: &Applicant, slot: &Slot, depth: usize) -> bool {
        let (gates, pool) = (self.gates, slot.pool);
        let (limit, held) = match (slot.event(), &slot.tenant) {
            (Some(event), _) => (
                gates
                    .event_max(job)
                    .filter(|_| !job.has_borrowed_event_slot())
                    .map(u64::from),
                gates.event_slots_used(event).into(),
            ),
            (None, Some(tenant)) => (
                job.tenant_slots(pool).map(|(_, max)| max),
                gates.slots_of(pool, Some(tenant)),
            ),
            (None, None) => (
                gates.slots_in(job, pool, job.priority()),
                gates.running_in(pool).into(),
            ),
        };
        // A pause ends without the help of any holder.
        let Some(limit) = limit.filter(|limit| (1..=held).contains(limit)) else {
            return true;
        };
        let loan = gates
            .jobs
            .nesting(job.number())
            .and_then(|it| it.loan_of(slot));
        let borrower = loan.and_then(|it| gates.jobs.first_borrower(it.lender, slot));
        borrower.is_some_and(|(borrower, _)| self.can_finish(borrower, depth))
            || match slot.event() {
                Some(event) => !self.has_stuck_holders(event, limit, depth),
                None => self.has_finishing_holders(slot, held - limit + 1, depth),
            }
    }

    fn is_holder(&self, job: JobNumber, slot: &Slot) -> bool {
        let jobs = self.gates.jobs;
        self.gates.uses_slot(job, slot)
            && jobs
                .nesting(job)
                .is_none_or(|it| it.loan_of(slot).is_none())
            && !jobs.is_format_4_borrower(job)
    }

    /// Whether this many holders of a pool's slot can finish.
    fn has_finishing_holders(&mut self, slot: &Slot, mut needed: u64, depth: usize) -> bool {
        let gates = self.gates;
        let pools = gates.definitions.subtree(slot.pool);
        let mut running = pools.flat_map(|pool| gates.jobs.states().running_in(pool));
        running.any(|other| {
            if !self.spend() {
                return true;
            }
            needed -= u64::from(self.is_holder(other, slot) && self.can_finish(other, depth));
            needed == 0
        })
    }

    /// Whether this many holders of an event's slot cannot finish. An event's running jobs have no index, but
    /// only one that encloses a permit can be stuck.
    /// A run is never such a holder, because its event is a workflow, which no permit or step can have.
    fn has_stuck_holders(&mut self, event: &Arc<str>, mut needed: u64, depth: usize) -> bool {
        let slot = Slot::of_event(event);
        for other in self.gates.jobs.all_enclosing() {
            if needed == 0 || !self.spend() {
                break;
            }
            needed -= u64::from(self.is_holder(other, &slot) && !self.can_finish(other, depth));
        }
        needed == 0
    }
}
