//! Decides whether a new or due job starts, queues or is aborted (S15–S17, S80, S88).
//!
//! The decision has no side effects, so dry runs use the same code as submissions.

use alloc::borrow::Cow;

use crate::model::job::{ScopeNumber, WorkerNumber};
use crate::model::limits::Mode;
use crate::model::named_quota::QUEUE_DEFAULT;
use crate::model::outcome::Reason;
use crate::model::reached_limit::Allowance;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Blocked, Level};
use crate::parts::waiters::WaitersView;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Start on this worker, or at the caller.
    Start(Option<WorkerNumber>),
    /// Queue at this gate, or behind other jobs.
    Queue(Option<Blocked>),
    Abort(Reason),
    /// Abort without a retry, because the queue timeout is 0 (S88).
    TimeOut(Reason),
}

/// A closed gate, and the job for which it is closed.
#[derive(Debug)]
pub(crate) struct Blocker<'a> {
    pub(crate) job: Cow<'a, Applicant>,
    pub(crate) blocked: Blocked,
}

impl WaitersView<'_> {
    /// `seed` is the start's position in the log, for the `random` choice of a worker.
    pub(crate) fn decide_now(self, applicant: &Applicant, seed: u64) -> Decision {
        let found = self.check_gates(applicant, seed, self.now());
        self.decide(applicant, found, |head| self.closed_gate(head))
    }

    /// Decides admission from a known gate result. The pool need not exist yet. A blocked job that
    /// was requeued always waits (S15). `head_blocker` supplies the abort reason for a job that is
    /// blocked only by the queue's head (S16).
    pub(crate) fn decide(
        self,
        job: &Applicant,
        found: Result<Option<WorkerNumber>, Blocked>,
        mut head_blocker: impl FnMut(&Applicant) -> Option<Blocked>,
    ) -> Decision {
        let ahead = self.first_ahead(job);
        let blocked = match found {
            Ok(worker) if ahead.is_none() => return Decision::Start(worker),
            found if job.is_requeued => return Decision::Queue(found.err()),
            Err(blocked) if blocked.mode == Some(Mode::Skip) => {
                return Decision::Abort(blocked.reason());
            }
            found => found.err(),
        };
        let mut head_blocker = || {
            let head = self.gates.applicant(self.gates.jobs.job_at(ahead?))?;
            // A head whose own gates are open waits for another lane's first job to get a worker (S170).
            let behind = || self.first_lacking_worker(&head);
            head_blocker(&head)
                .or_else(|| behind().map(|_| self.gates.blocked_at(job, Gate::Worker)))
        };
        let features = self.gates.header.features();
        let is_at_wait = |blocked: Blocked| match blocked.gate {
            Gate::Worker => job.interned.waits_for_worker(features),
            gate => self.gates.mode_at(job, gate) == Some(Mode::Wait),
        };
        // The rate may be open for this job but not for a costlier head in front of it, so `wait`
        // mode at the head's gate counts too (S64).
        let chooses_to_wait = job.interned.has_queue(features)
            || job.is_triggered
            || self.gates.pause_for(job).is_some()
            || blocked.or_else(&mut head_blocker).is_some_and(is_at_wait);
        let quotas_have_queues = self
            .queue_levels(job)
            .all(|level| level.stored.quota.queue > 0);
        if !(chooses_to_wait && quotas_have_queues && job.may_wait) {
            let blocked = blocked.or_else(head_blocker);
            let reason = blocked.map_or(Reason::ConcurrencyLimited, Blocked::reason);
            return if job.may_wait {
                Decision::Abort(reason)
            } else {
                Decision::TimeOut(reason)
            };
        }
        // The runs that wait for this step's run may be what fills the queue.
        if self.full_queue(job).is_some() && !self.gates.shares_slot_with_run(job) {
            Decision::Abort(Reason::QueueFull)
        } else {
            Decision::Queue(blocked)
        }
    }

    /// Returns the chosen worker (`None` if the caller executes the job), or the first blocking
    /// gate (S12).
    pub(crate) fn check_gates(
        self,
        job: &Applicant,
        seed: u64,
        at: Instant,
    ) -> Result<Option<WorkerNumber>, Blocked> {
        self.gates.check_own_gates(job, at)?;
        let worker =
            match self
                .gates
                .check_shared_gates(&job.interned, job.options.as_deref(), seed, at)
            {
                Err(blocked) if blocked.gate == Gate::Worker => {
                    Some(self.reserved_worker_for(job).ok_or(blocked)?)
                }
                found => found?,
            };
        let held = self.blocking_hold(job, at).map(|(_, gate)| gate);
        match held.or_else(|| self.key_of_delayed_waiter(job, at).map(Gate::Rate)) {
            Some(gate) => Err(self.gates.blocked_at(job, gate)),
            None => Ok(worker),
        }
    }

    /// What holds a job back: `own`, its first closed gate, or else that of the first job ahead of it.
    pub(crate) fn blocker_of(self, job: &Applicant, own: Option<Blocked>) -> Option<Blocker<'_>> {
        if let Some(blocked) = own {
            let job = Cow::Borrowed(job);
            return Some(Blocker { job, blocked });
        }
        let head = self
            .gates
            .applicant(self.gates.jobs.job_at(self.first_ahead(job)?))?;
        let blocked = self.closed_gate(&head)?;
        let job = Cow::Owned(head);
        Some(Blocker { job, blocked })
    }

    /// The first gate that blocks a job now.
    pub(crate) fn closed_gate(self, job: &Applicant) -> Option<Blocked> {
        self.check_gates(job, 0, self.now()).err()
    }

    /// The pool whose queue has no room for the job, and its length.
    pub(crate) fn full_queue(self, job: &Applicant) -> Option<(ScopeNumber, Allowance)> {
        self.filled_queue(job, 1)
    }

    /// The same for a child, which leaves half of each queue to other jobs (S241).
    pub(crate) fn half_full_queue(self, job: &Applicant) -> Option<(ScopeNumber, Allowance)> {
        self.filled_queue(job, 2)
    }

    /// The first queue that would be full with `factor` times its jobs.
    fn filled_queue(self, job: &Applicant, factor: u64) -> Option<(ScopeNumber, Allowance)> {
        let own_queue = job.interned.queue_limit(self.gates.header.features());
        let Some(places) = own_queue.filter(|_| job.quota.is_none()).map(u64::from) else {
            return self.filled_quota_queue(job, factor);
        };
        let is_full = factor * self.waiters.waiting_in(job.pool) as u64 >= places;
        is_full.then_some((job.pool, Allowance::Queue(places)))
    }

    /// The quotas whose queue limits apply to a job.
    fn queue_levels(self, job: &Applicant) -> impl Iterator<Item = Level<'_>> {
        let has_all = self.gates.header.features().limits_queues_of_descendants();
        job.levels()
            .filter(move |level| has_all || level.pool == job.pool)
    }

    /// The first of a job's quotas whose queue, or its tenant's share of it, is full (S80, S84, S145).
    pub(crate) fn full_quota_queue(self, job: &Applicant) -> Option<(ScopeNumber, Allowance)> {
        self.filled_quota_queue(job, 1)
    }

    fn filled_quota_queue(self, job: &Applicant, factor: u64) -> Option<(ScopeNumber, Allowance)> {
        let features = self.gates.header.features();
        let covers_descendants = features.limits_queues_of_descendants();
        self.queue_levels(job).find_map(|level| {
            let (pool, quota) = (level.pool, &level.stored.quota);
            let priority = if features.reserves_queue() {
                job.priority()
            } else {
                0
            };
            let places = quota.queue - quota.reserve(quota.queue, priority);
            // An ancestor's default queue length was not chosen by an admin, so it must not limit a
            // child that has a longer queue.
            let is_full = if covers_descendants && quota.queue != QUEUE_DEFAULT {
                factor * self.waiting_under(pool, None) >= places
            } else {
                pool == job.pool && factor * self.waiters.waiting_in(pool) as u64 >= places
            };
            let waiting_of = |tenant| {
                if covers_descendants {
                    self.waiting_under(pool, Some(tenant))
                } else {
                    self.waiters.waiting_of(pool, tenant)
                }
            };
            if is_full {
                return Some((pool, Allowance::Queue(places)));
            }
            let (max, tenant) = level.tenant_limits().queue.zip(job.queue.tenant.as_ref())?;
            (factor * waiting_of(tenant) >= max).then_some((pool, Allowance::TenantQueue(max)))
        })
    }

    /// Whether a take from a bucket passes. It never overtakes a job that it could delay.
    pub(crate) fn admits_take(self, scope: ScopeNumber, cost: u64) -> bool {
        let now = self.now();
        // Plain heads wait for a holder that yields, and it may be waiting for the sender of this take.
        (self.is_yielded(scope) || self.waiters.first_rate_waiter(scope).is_none())
            && self.holder_blocking_take(scope, cost, now).is_none()
            && self.gates.windows.is_rate_open(scope, cost, None, now)
    }
}
