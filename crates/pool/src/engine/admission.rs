//! Decides whether a new or due job starts, queues or is aborted (S15–S17).
//!
//! The decision has no side effects, so dry runs use the same code as launches.

use crate::engine::context::ApplyContext;
use crate::engine::gates::Blocked;
use crate::model::job::{JobNumber, Note, ScopeNumber, ServerNumber};
use crate::model::limits::Mode;
use crate::model::outcome::{RateOutcome, Reason};
use crate::model::queue_order::{job_of, order_of};
use crate::model::time::Instant;
use crate::state::Pool;
use crate::state::index::interner::InternedSpec;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Start on this server, or at the caller.
    Start(Option<ServerNumber>),
    /// Queue at this gate, or behind other jobs.
    Queue(Option<Blocked>),
    Abort(Reason),
}

/// A job that awaits admission.
#[derive(Debug)]
pub(crate) struct Arrival<'a> {
    pub(crate) number: JobNumber,
    pub(crate) pool: ScopeNumber,
    pub(crate) interned: &'a InternedSpec,
    /// The job's sort key in the queue.
    pub(crate) order: u64,
    /// Whether the job was requeued (S15).
    pub(crate) put_back: bool,
}

impl Pool {
    /// Decides admission. `pool` need not exist yet. A blocked job that was requeued always waits
    /// (S15).
    pub(crate) fn decide(
        &self,
        pool: ScopeNumber,
        interned: &InternedSpec,
        order: u64,
        put_back: bool,
        place: u64,
        at: Instant,
    ) -> Decision {
        let found = self.check_gates(pool, interned, place, at);
        self.decide_with(pool, interned, order, put_back, found, |head| {
            self.check_gates(pool, head, place, at).err()
        })
    }

    /// Decides admission from a known gate result. `head_blocker` supplies the abort reason for a
    /// job that is blocked only by the queue's head (S16).
    pub(crate) fn decide_with(
        &self,
        pool: ScopeNumber,
        interned: &InternedSpec,
        order: u64,
        put_back: bool,
        found: Result<Option<ServerNumber>, Blocked>,
        head_blocker: impl FnOnce(&InternedSpec) -> Option<Blocked>,
    ) -> Decision {
        let queue = self.index.scopes.get(&pool).map(|known| &known.queue);
        let ahead = queue
            .and_then(|queue| queue.first())
            .filter(|first| *first < order);
        let waiting = queue.map_or(0, |queue| queue.len() as u64);
        let blocked = match found {
            Ok(server) if ahead.is_none() => return Decision::Start(server),
            found if put_back => return Decision::Queue(found.err()),
            Err(blocked) if blocked.mode == Some(Mode::Skip) => {
                return Decision::Abort(Reason::RateLimited);
            }
            found => found.err(),
        };
        match (interned.rules.queue, blocked) {
            (Some(amount), _) if waiting < u64::from(amount) => Decision::Queue(blocked),
            (Some(_), _) => Decision::Abort(Reason::QueueFull),
            (
                None,
                Some(Blocked {
                    mode: Some(Mode::Wait),
                    ..
                }),
            ) => Decision::Queue(blocked),
            (None, Some(blocked)) => Decision::Abort(blocked.reason()),
            (None, None) => {
                let head = ahead.and_then(|head| self.jobs.get(&job_of(head)));
                let blocked = head.and_then(|head| head_blocker(&self.interned(head)));
                Decision::Abort(blocked.map_or(Reason::ConcurrencyLimited, Blocked::reason))
            }
        }
    }

    /// Runs admission for a delayed job or retry that is due (S49).
    pub(crate) fn consider(&mut self, number: JobNumber, context: &mut ApplyContext) {
        let Some(job) = self.jobs.get(&number) else {
            return;
        };
        let Some(pool) = job.pool else { return };
        let arrival = Arrival {
            number,
            pool,
            interned: &self.interned(job),
            order: order_of(number, job),
            put_back: job.put_back,
        };
        self.consider_now(&arrival, context);
    }

    pub(crate) fn consider_now(&mut self, it: &Arrival<'_>, context: &mut ApplyContext) {
        let &Arrival {
            number,
            pool,
            interned,
            order,
            put_back,
        } = it;
        match self.decide(pool, interned, order, put_back, context.place(), self.now()) {
            Decision::Start(server) => self.start(number, pool, interned, server, context),
            Decision::Abort(reason) => {
                let skipped = reason == Reason::RateLimited;
                self.header.stats.skipped += u64::from(skipped);
                if skipped && self.records_rate_checks {
                    self.record_skipped(pool, interned, context);
                }
                self.end(number, Err(reason), "".into(), context);
            }
            Decision::Queue(blocked) => {
                if let Some(blocked) = blocked {
                    self.record_blocked(blocked, interned, RateOutcome::Throttled, context);
                }
                self.queue_arrival(number, pool, order, blocked, context);
            }
        }
    }

    /// Records the rate that aborted a job: its own, or else the one blocking the head (S16).
    fn record_skipped(
        &self,
        pool: ScopeNumber,
        interned: &InternedSpec,
        context: &mut ApplyContext,
    ) {
        let (place, at) = (context.place(), self.now());
        if let Err(blocked) = self.check_gates(pool, interned, place, at) {
            self.record_blocked(blocked, interned, RateOutcome::Skipped, context);
            return;
        }
        let head = self.scopes.get(&pool).and_then(|scope| scope.head);
        let Some(head) = head.and_then(|head| self.jobs.get(&head.job)) else {
            return;
        };
        let interned = self.interned(head);
        if let Err(blocked) = self.check_gates(pool, &interned, place, at) {
            self.record_blocked(blocked, &interned, RateOutcome::Skipped, context);
        }
    }

    fn queue_arrival(
        &mut self,
        number: JobNumber,
        pool: ScopeNumber,
        order: u64,
        blocked: Option<Blocked>,
        context: &mut ApplyContext,
    ) {
        let now = self.now();
        let by_rate = blocked.is_some_and(|blocked| blocked.reason() == Reason::RateLimited);
        self.header.stats.queued_by_rate += u64::from(by_rate);
        self.header.stats.throttled += u64::from(by_rate);
        let note = blocked.map_or(Note::QueuedBehind, |blocked| Note::Queued(blocked.reason()));
        self.jobs.change(&number, |job| job.log(now, note));
        self.notify(number, context);
        self.enqueue(number, pool);
        let first = self
            .index
            .scopes
            .get(&pool)
            .and_then(|known| known.queue.first());
        if let Some(blocked) = blocked.filter(|_| first == Some(order)) {
            // The gates were just checked, so the new head needs no second evaluation.
            self.set_gate(pool, blocked.gate);
        }
    }
}
