//! Decides whether a new or due job starts, queues or is aborted (S15–S17, S80, S88).
//!
//! The decision has no side effects, so dry runs use the same code as launches.

use crate::engine::context::ApplyContext;
use crate::engine::gates::Blocked;
use crate::model::job::{JobNumber, Note, ServerNumber};
use crate::model::limits::Mode;
use crate::model::outcome::{RateOutcome, Reason};
use crate::model::queue::QueueOwner;
use crate::model::queue_order::job_of;
use crate::state::Pool;
use crate::state::applicant::Applicant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Start on this server, or at the caller.
    Start(Option<ServerNumber>),
    /// Queue at this gate, or behind other jobs.
    Queue(Option<Blocked>),
    Abort(Reason),
    /// Abort without a retry, because the queue timeout is 0 (S88).
    TimeOut(Reason),
}

impl Pool {
    /// The order of the head that a job may not overtake (S17). Jobs with their own pools share a
    /// queue only to take turns.
    pub(crate) fn first_ahead(&self, it: &Applicant) -> Option<u64> {
        let queue = self.jobs_in(&it.queue)?;
        let is_one_pool = !matches!(it.queue.owner, QueueOwner::Spec(_));
        queue
            .first()
            .filter(|first| is_one_pool && *first < it.order)
    }

    /// Decides admission from a known gate result. The pool need not exist yet. A blocked job that
    /// was requeued always waits (S15). `head_blocker` supplies the abort reason for a job that is
    /// blocked only by the queue's head (S16).
    pub(crate) fn decide(
        &self,
        it: &Applicant,
        found: Result<Option<ServerNumber>, Blocked>,
        mut head_blocker: impl FnMut(&Applicant) -> Option<Blocked>,
    ) -> Decision {
        let ahead = self.first_ahead(it);
        let blocked = match found {
            Ok(server) if ahead.is_none() => return Decision::Start(server),
            found if it.put_back => return Decision::Queue(found.err()),
            Err(blocked) if blocked.mode == Some(Mode::Skip) => {
                return Decision::Abort(Reason::RateLimited);
            }
            found => found.err(),
        };
        let mut head_blocker = || head_blocker(&self.applicant(job_of(ahead?))?);
        let own_queue = it.interned.rules.queue;
        let is_at_wait = |blocked: Blocked| self.mode_at(it, blocked.gate) == Some(Mode::Wait);
        // Behind a head, the rate may be open for this job but not for the head's cost (S64).
        let chooses_to_wait = own_queue.is_some()
            || it.interned.names_quota
            || blocked.or_else(&mut head_blocker).is_some_and(is_at_wait);
        let has_queue = it
            .quota
            .as_ref()
            .is_none_or(|stored| stored.quota.queue > 0);
        if !(chooses_to_wait && has_queue && it.may_wait) {
            let blocked = blocked.or_else(head_blocker);
            let reason = blocked.map_or(Reason::ConcurrencyLimited, Blocked::reason);
            return if it.may_wait {
                Decision::Abort(reason)
            } else {
                Decision::TimeOut(reason)
            };
        }
        let is_full = match own_queue.filter(|_| it.quota.is_none()) {
            Some(amount) => self.waiting_in(it.pool) as u64 >= u64::from(amount),
            None => self.is_quota_queue_full(it),
        };
        if is_full {
            Decision::Abort(Reason::QueueFull)
        } else {
            Decision::Queue(blocked)
        }
    }

    pub(super) fn decide_now(&self, it: &Applicant, context: &ApplyContext) -> Decision {
        let check = |job: &Applicant| self.check_gates(job, context.place(), self.now());
        self.decide(it, check(it), |head| check(head).err())
    }

    /// Runs admission for a delayed job or retry that is due (S49).
    pub(crate) fn consider(&mut self, number: JobNumber, context: &mut ApplyContext) {
        if let Some(job) = self.applicant(number) {
            self.consider_now(&job, context);
        }
    }

    pub(crate) fn consider_now(&mut self, it: &Applicant, context: &mut ApplyContext) {
        self.claim_take_windows(it);
        let decision = self.decide_now(it, context);
        self.count_arrival(it, decision);
        match decision {
            Decision::Start(server) => {
                self.account_for_start(it);
                self.start(it, server, context);
            }
            Decision::Abort(reason) => {
                self.count_skipped(it, reason, context);
                self.end(it.number(), Err(reason), "".into(), context);
            }
            Decision::TimeOut(reason) => {
                self.count_skipped(it, reason, context);
                self.time_out(it, reason, context);
            }
            Decision::Queue(blocked) => {
                if let Some(blocked) = blocked {
                    self.record_blocked(blocked, &it.interned, RateOutcome::Throttled, context);
                }
                self.queue_arrival(it, blocked, context);
            }
        }
    }

    fn count_skipped(&mut self, it: &Applicant, reason: Reason, context: &mut ApplyContext) {
        let skipped = reason == Reason::RateLimited;
        self.header.stats.skipped += u64::from(skipped);
        if skipped {
            self.record_throttle(it);
        }
        if skipped && self.records_rate_checks {
            self.record_skipped(it, context);
        }
    }

    /// Records the rate that aborted a job: its own, or else the one blocking the head (S16).
    fn record_skipped(&self, it: &Applicant, context: &mut ApplyContext) {
        let head = self.first_ahead(it);
        let head = head.and_then(|head| self.applicant(job_of(head)));
        for job in core::iter::once(it).chain(&head) {
            if let Err(blocked) = self.check_gates(job, context.place(), self.now()) {
                self.record_blocked(blocked, &job.interned, RateOutcome::Skipped, context);
                return;
            }
        }
    }

    fn queue_arrival(
        &mut self,
        it: &Applicant,
        blocked: Option<Blocked>,
        context: &mut ApplyContext,
    ) {
        let (number, now) = (it.number(), self.now());
        let by_rate = blocked.is_some_and(|blocked| blocked.reason() == Reason::RateLimited);
        self.header.stats.queued_by_rate += u64::from(by_rate);
        self.header.stats.throttled += u64::from(by_rate);
        if by_rate {
            self.record_throttle(it);
        }
        let note = blocked.map_or(Note::QueuedBehind, |blocked| Note::Queued(blocked.reason()));
        self.jobs.change(&number, |job| job.log(now, note));
        self.notify(number, context);
        let is_first = self.enqueue(number, it.pool);
        // The gates were just checked, so a new head needs no second evaluation.
        let Some(blocked) = blocked.filter(|_| is_first) else {
            return;
        };
        if self.index.managed.get(number).is_some() {
            self.block_managed(it, blocked.gate);
            // Displacing a head may have ended the reservation or hold that blocked the job (S94).
            if self.features().schedules_fairly() {
                self.index.managed.to_recheck.insert(number);
            }
        } else {
            self.set_gate(it.pool, blocked.gate);
        }
    }
}
