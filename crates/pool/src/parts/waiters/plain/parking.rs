//! Lets one evaluation stand for a whole waiter class during a pass (S20).
//!
//! While plain heads are evaluated, gates only close, and only when a job starts. So when the first head of a class
//! is blocked, the whole class is parked. If a later start changes that result, the heads ordered
//! before the started job move to the gate that blocked them, and the rest are evaluated again.
//! Classes still parked at the end move as a whole. Every head thus ends at the gate that
//! individual evaluation would have given it.
//!
//! Candidates and rechecks of parked classes use up the entry's budget. Segment moves do not, so
//! that no head is left at the wrong gate.
//!
//! Two cases cost more. A reset or override of a bucket visits each head that waits there alone
//! (S32, S33). A class parked at the worker gate is rechecked after each start that leaves its
//! worker too full for the class, for as long as another worker fits.

use crate::collections::violations::Required;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ClassNumber, JobNumber, ScopeNumber, WorkerNumber};
use crate::model::scope::{Gate, Waits};
use crate::parts::gates::Applicant;
use crate::parts::waiters::Scheduler;
use crate::parts::waiters::plain::WakeSource;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A class that waited at `open`, and whose first head then stopped at `blocked`.
#[derive(Clone, Copy, Debug)]
struct ParkedClass {
    class: ClassNumber,
    open: Gate,
    blocked: Gate,
    /// Whether a managed head's hold blocks it too. Any start may then change the result (S64).
    is_held: bool,
    /// The sort key from which an earlier head's hold blocks the gate `open`.
    open_until: Option<u64>,
}

/// The progress of one scheduling pass.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    parked: Vec<ParkedClass>,
    /// Workers whose best candidate may be in a parked class. Format 1 lists only those that found
    /// no other candidate.
    workers: BTreeSet<WorkerNumber>,
    /// The sort key after that of the last plain head evaluated.
    pub(in crate::parts::waiters) reached: u64,
}

/// The effect of a start on the shared gates.
struct StartEffect {
    exhausted_bucket: bool,
    interned: Arc<InternedSpec>,
    /// The remaining capacity of the chosen worker.
    room: u32,
}

impl Scheduler<'_> {
    /// Whether a candidate is still valid and first at its gate.
    pub(in crate::parts::waiters) fn is_first_at(
        &self,
        source: WakeSource,
        order: u64,
        pool: ScopeNumber,
    ) -> bool {
        let first = match source {
            WakeSource::Due => {
                let head = self.windows.head(pool);
                let head = head.filter(|head| head.job == self.jobs.job_at(order));
                return head.is_some_and(|head| self.view().gate_of(head) == Gate::Due);
            }
            WakeSource::Rate(scope) => self.view().admitted_waiter(scope),
            WakeSource::Worker(number) => self.waiters.worker_waiters.best_fit(self.fleet, number),
        };
        first == Some((order, pool))
    }

    /// Makes the next waiter at the same gate a candidate.
    pub(in crate::parts::waiters) fn wake_next(&mut self, source: WakeSource, pass: &mut Pass) {
        match source {
            WakeSource::Due => {}
            WakeSource::Rate(scope) => self.refresh_opening(scope),
            WakeSource::Worker(worker) => {
                if self.offer_worker_in_pass(worker) {
                    pass.workers.insert(worker);
                }
            }
        }
    }

    /// Offers a worker, and returns whether the pass must remember it.
    fn offer_worker_in_pass(&mut self, worker: WorkerNumber) -> bool {
        !self.offer_worker(worker)
            || self
                .header
                .features()
                .reoffers_workers_to_unparked_classes()
    }

    fn offer_workers_again(&mut self, pass: &mut Pass) {
        pass.workers
            .retain(|worker| self.offer_worker_in_pass(*worker));
    }

    /// Moves a lone head to the blocking gate, or parks the head's class.
    pub(in crate::parts::waiters) fn block_plain(
        &mut self,
        job: &Applicant,
        blocked: Gate,
        pass: &mut Pass,
    ) {
        let pool = job.pool;
        let Some(head) = self.windows.head(pool).required() else {
            return;
        };
        let Waits::InKind(class) = head.waits else {
            self.count_throttled(blocked, 1);
            self.set_gate(pool, blocked);
            return;
        };
        let (open, now) = (self.view().gate_of(head), self.header.now());
        self.unregister_class(class, open);
        pass.parked.push(ParkedClass {
            class,
            open,
            blocked,
            is_held: self.view().blocking_hold(job, now).is_some()
                || self.view().key_of_delayed_waiter(job, now).is_some(),
            open_until: self.open_until(open, &job.interned),
        });
    }

    fn open_until(&self, gate: Gate, job: &InternedSpec) -> Option<u64> {
        match gate {
            Gate::Rate(scope) => self.view().hold_bound(scope, job),
            _ => None,
        }
    }

    /// Whether the job must see a parked class waiting at a key, so that it does not delay that class (S197).
    pub(in crate::parts::waiters) fn may_delay_parked(&self, job: &Applicant, pass: &Pass) -> bool {
        let view = self.view();
        pass.parked.iter().any(|parked| {
            let (Gate::Rate(key), Some(class)) =
                (parked.blocked, self.waiters.classes.get(parked.class))
            else {
                return false;
            };
            view.count_class_at(&job.interned, key) != view.count_class_at(&class.key.interned, key)
                && view.gates.buckets_of(job).any(|own| own == key)
                && view.is_sliding(key, self.header.now())
        })
    }

    /// Unparks the classes affected by the start of the job at `order`.
    pub(in crate::parts::waiters) fn recheck_parked(
        &mut self,
        pass: &mut Pass,
        order: u64,
        budget: &mut usize,
    ) {
        if pass.parked.is_empty() {
            return;
        }
        let Some(change) = self.effect_of(self.jobs.job_at(order)).required() else {
            return;
        };
        let mut want_workers = false;
        pass.parked.retain(|parked| {
            let stays = self.is_still_blocked(*parked, &change, budget);
            if !stays {
                self.unpark(*parked, Some(order));
                want_workers |= parked.open == Gate::Worker;
            }
            stays
        });
        if want_workers {
            self.offer_workers_again(pass);
        }
    }

    fn effect_of(&self, number: JobNumber) -> Option<StartEffect> {
        let job = self.jobs.get(number)?;
        let attempt = job.current()?;
        let buckets = attempt
            .taken
            .as_slice()
            .iter()
            .filter(|ticket| Some(ticket.scope) != job.pool);
        let blocked = |scope| !self.windows.is_rate_open(scope, 1, None, self.header.now());
        let room = |number| Some(self.fleet.capacity().room(number, self.fleet.get(number)?));
        Some(StartEffect {
            exhausted_bucket: buckets.into_iter().any(|ticket| blocked(ticket.scope)),
            interned: self.jobs.interned(job),
            room: attempt.worker.and_then(room).unwrap_or(u32::MAX),
        })
    }

    /// Whether a parked class gets the same result after a start. Only an exhausted bucket or a
    /// worker that no longer fits its weight can change it.
    fn is_still_blocked(
        &mut self,
        parked: ParkedClass,
        change: &StartEffect,
        budget: &mut usize,
    ) -> bool {
        // The start may have used up the units that a rate's holder could leave to others (S92).
        let is_held =
            |job| parked.is_held || self.open_until(parked.open, job) != parked.open_until;
        let class = self.waiters.classes.get(parked.class);
        let Some(class) = class.filter(|class| !is_held(&class.key.interned)) else {
            return false;
        };
        let interned = Arc::clone(&class.key.interned);
        let fits = parked.open != Gate::Worker || interned.rules.weight <= change.room;
        let exhausted_own_count = || {
            interned.buckets().any(|(name, rate)| {
                let own = self.gates().as_own(rate);
                let key = own
                    .and(change.interned.bucket_rate(name))
                    .and_then(|_| self.windows.number(name));
                key.is_some_and(|key| !self.windows.is_rate_open(key, 1, own, self.header.now()))
            })
        };
        if fits && !change.exhausted_bucket && !exhausted_own_count() {
            return true;
        }
        self.visit(budget);
        let found = self
            .gates()
            .check_shared_gates(&interned, None, 0, self.header.now());
        found.err().map(|blocked| blocked.gate) == Some(parked.blocked)
            && self.gates().is_open_to(parked.open, &interned)
    }

    /// Moves the heads ordered before `before` to the blocking gate. The rest become candidates
    /// again if their gate is still open.
    fn unpark(&mut self, parked: ParkedClass, before: Option<u64>) {
        let ParkedClass {
            class,
            open,
            blocked,
            ..
        } = parked;
        let before = before.into_iter().chain(parked.open_until).min();
        let moved = self.waiters.move_class(class, open, blocked, before);
        self.count_throttled(blocked, moved);
        self.register_class(class, blocked);
        self.register_class(class, open);
        if let Gate::Rate(scope) = open {
            self.refresh_opening(scope);
            self.drop_unused_scope(scope);
        }
    }

    pub(in crate::parts::waiters) fn unpark_all(&mut self, pass: &mut Pass, before: u64) {
        if pass.parked.is_empty() {
            return;
        }
        for parked in pass.parked.drain(..) {
            self.unpark(parked, Some(before));
        }
        self.offer_workers_again(pass);
    }

    pub(in crate::parts::waiters) fn end_pass(&mut self, pass: &mut Pass) {
        for parked in pass.parked.drain(..) {
            self.unpark(parked, None);
        }
    }

    pub(in crate::parts::waiters) fn visit(&mut self, budget: &mut usize) {
        *budget = budget.saturating_sub(1);
        self.waiters.visited += 1;
    }

    pub(in crate::parts::waiters) fn count_throttled(&mut self, gate: Gate, heads: u64) {
        if matches!(gate, Gate::Rate(_)) {
            self.header.stats.throttled += heads;
        }
    }
}
