//! How a pool or job is likely to fare: rates, the time to drain, and an estimated start (S105).
//!
//! Unlike a prediction, an estimate may be wrong in either direction, and may differ between nodes.

use alloc::boxed::Box;
use alloc::string::String;

use crate::collections::ranked::Ranked;
use crate::engine::resolver::Resolver;
use crate::explain::backlog::SCANNED_MAX;
use crate::explain::estimate::Estimator;
use crate::explain::workload::POOLS_MAX;
use crate::model::id::is_bucket_name;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::TenantLimits;
use crate::model::scope::Gate;
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::Applicant;

/// What holds up a pool or bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stall {
    /// A pause or an override allows no starts (S33, S183).
    Paused {
        /// The pool, bucket or whole tenant that has it.
        by: String,
    },
    /// A backoff has not ended (S66).
    BackingOff {
        /// The pool or bucket that backs off.
        by: String,
    },
    /// The next job waits for a rate, for ever if `cost` exceeds `capacity`.
    Rate {
        /// The window's ID.
        window: String,
        /// What it counts, if it is a quota's.
        unit: Option<Box<str>>,
        /// The units that the job needs.
        cost: u64,
        /// The units that the job may use now.
        left: u64,
        /// The units that the job may use of an unused window.
        capacity: u64,
    },
    /// All slots of the pool are taken.
    Slot,
    /// All slots of the next job's tenant are taken (S84).
    TenantSlot,
    /// The workers that could run the next job are full.
    BusyWorkers,
    /// No worker that could run the next job is available.
    NoWorker,
    /// The next job's weight exceeds the capacity of every worker that it targets.
    TooHeavy {
        /// The weight.
        weight: u32,
    },
    /// All slots of an ancestor are taken (S131).
    ParentSlot {
        /// The ancestor's pool.
        pool: String,
    },
    /// The vendor's responses space out the starts of a quota (S157).
    Slowed {
        /// The quota's pool.
        by: String,
    },
    /// The event of the next job has as many running jobs as its `max` allows (S182).
    EventMax {
        /// The event.
        event: String,
        /// Its `max`.
        max: u32,
    },
    /// The event of the next job is paused. The pool's other jobs go on (S183).
    EventPaused {
        /// The event.
        event: String,
    },
}

/// When a backlog will be gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// At about this time.
    At(Instant),
    /// Not while jobs arrive as fast as they do, or the pool stays blocked.
    Never,
    /// It depends on how long jobs run, and none has started since the backlog formed. Or the jobs
    /// disagree on their limits.
    Unknown,
}

/// The jobs that enter and leave a pool's queues, or those of the pools that wait for a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Flow {
    /// The arrivals that can be expected to continue. A single burst does not count.
    pub arrivals_per_s: f64,
    /// The recent starts. While jobs wait for a rate, at most what it allows in the long run.
    pub starts_per_s: f64,
    /// `None` if nothing waits.
    pub drain: Option<Drain>,
}

/// What [`ClusterState::why`](crate::engine::ClusterState::why) does not say about a queued job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobOutlook<'a> {
    /// The likely start.
    pub starts_at: Option<Instant>,
    /// The ID and tenant of the head of another queue of the pool, if that goes first (S69, S95).
    pub turn: Option<(&'a str, Option<&'a str>)>,
    /// Whether its weight exceeds the capacity of every worker that it targets.
    pub is_too_heavy: bool,
    /// The ID of the job, or of the one in front of it, if that waits for a worker.
    pub lacks_worker: Option<&'a str>,
}

impl<'a> Estimator<'a> {
    /// See `ClusterState::flow`.
    pub(super) fn flow(self, name: &str, at: Instant, calendar: Calendar<'_>) -> Option<Flow> {
        let at = at.max(self.gates.now());
        let number = self.gates.windows.number(name)?;
        if is_bucket_name(name) {
            return self.flow_of_bucket(number, name, at, calendar);
        }
        let flows = self
            .gates
            .definitions
            .subtree(number)
            .filter_map(|pool| self.flow_of_pool(pool, at, calendar));
        // A parent has drained when its last descendant has.
        let lateness = |drain: &Drain| match drain {
            Drain::At(at) => (0, *at),
            Drain::Unknown => (1, at),
            Drain::Never => (2, at),
        };
        flows.reduce(|sum, flow| Flow {
            arrivals_per_s: sum.arrivals_per_s + flow.arrivals_per_s,
            starts_per_s: sum.starts_per_s + flow.starts_per_s,
            drain: sum.drain.into_iter().chain(flow.drain).max_by_key(lateness),
        })
    }

    fn flow_of_pool(
        self,
        number: ScopeNumber,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Flow> {
        let Some(head) = self.slowest_head(number) else {
            let traffic = self.waiters.traffic_of(number)?;
            return Some(Flow {
                arrivals_per_s: traffic.arrivals.sustained_per_s(at),
                starts_per_s: traffic.starts.sustained_per_s(at),
                drain: None,
            });
        };
        let last = self
            .waiters
            .orders_in(number)
            .filter_map(Ranked::last)
            .max()?;
        self.flow_behind(&head, last, at, calendar)
    }

    fn flow_behind(
        self,
        head: &Applicant,
        until: u64,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Flow> {
        let work =
            self.backlog()
                .workload_of_pool(head, self.query.scope_name(head.pool)?, until, at);
        let estimate = self.estimate(head, &work, at, calendar);
        Some(Flow {
            arrivals_per_s: work.inflow_per_s,
            starts_per_s: estimate.starts_per_s,
            drain: Some(estimate.drain),
        })
    }

    fn flow_of_bucket(
        self,
        number: ScopeNumber,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Flow> {
        let head = self
            .gates
            .applicant(self.stalls().first_waiter_at(number)?)?;
        let mut flow = self.flow_behind(&head, u64::MAX, at, calendar)?;
        // A quota's window has no demand, since only its pool uses it.
        if let Some(demand) = self.waiters.demand().buckets.get(name) {
            // Pools without a backlog, and those of single jobs, have used it too.
            let own = head.interned.buckets().find(|(bucket, _)| *bucket == name);
            let window_us = own.map_or(0, |(_, rate)| {
                self.query.rate_under_override(name, rate).length_us()
            });
            let traffic = self.waiters.traffic_of(number);
            flow.starts_per_s = traffic.map_or(0.0, |it| it.recent_starts_per_s(window_us, at));
            let others = demand
                .pools
                .0
                .iter()
                .filter(|(pool, _)| **pool != head.pool);
            for (pool, _) in others.take(POOLS_MAX) {
                flow.arrivals_per_s += self.backlog().arrivals_per_s(*pool, at);
            }
        }
        Some(flow)
    }

    /// The head of the queue that empties last if tenants have limits, or else the first head.
    fn slowest_head(self, pool: ScopeNumber) -> Option<Applicant> {
        let mut limits = self
            .gates
            .definitions
            .quota_at(pool)
            .into_iter()
            .flat_map(|it| it.quota.tenant_limits());
        let is_limited = |it: &TenantLimits| it.max.is_some() || !it.rates.is_empty();
        let largest = self.waiters.largest_backlogs(pool, None).next();
        let largest = largest.filter(|_| limits.any(|(_, limits)| is_limited(limits)));
        let head =
            largest.and_then(|(it, _)| self.query.waiters_view().first_head_of(pool, Some(it)));
        self.gates.applicant(
            head.or_else(|| self.query.waiters_view().first_head(pool))?
                .0,
        )
    }

    /// See `ClusterState::backlog_has_mixed_limits`.
    pub(super) fn backlog_has_mixed_limits(self, pool: &str) -> bool {
        let number = self.gates.windows.number(pool);
        let head = number.and_then(|number| self.slowest_head(number));
        head.is_some_and(|head| {
            // Jobs with different keys are in different lanes, which is no mistake.
            if head.queue.owner.is_lane() {
                self.backlog().sizes_differ(&head)
            } else {
                self.backlog().others_differ(&head)
            }
        })
    }

    /// See `ClusterState::next_start`.
    pub(super) fn next_start(
        self,
        pool: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.gates.now());
        let (head, _) = self
            .query
            .waiters_view()
            .first_head(self.gates.windows.number(pool)?)?;
        let forecast = self
            .forecaster()
            .forecast(&self.gates.applicant(head)?, 0, at, calendar);
        forecast.all_open(at)
    }

    /// See `ClusterState::job_outlook`.
    pub(super) fn job_outlook(
        self,
        id: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<JobOutlook<'a>> {
        let job = self.gates.applicant(self.gates.jobs.number_of_job(id)?)?;
        let pool = self.query.scope_name(job.pool)?;
        Some(self.outlook_of(&job, pool, at.max(self.gates.now()), calendar))
    }

    /// See `ClusterState::submission_outlook`.
    pub(super) fn submission_outlook(
        self,
        resolver: Resolver<'_>,
        submission: &Submission<'_>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<JobOutlook<'a>> {
        let resolved = resolver.resolve_request(submission, None).ok()?;
        let job = resolver.applicant_for(submission, &resolved);
        Some(self.outlook_of(
            &job,
            &resolved.pool_name,
            at.max(self.gates.now()),
            calendar,
        ))
    }

    fn outlook_of(
        self,
        job: &Applicant,
        pool: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> JobOutlook<'a> {
        let head = self.query.waiters_view().first_ahead(job);
        let head = head.and_then(|order| self.gates.applicant(self.gates.jobs.job_at(order)));
        let head = head.as_ref().unwrap_or(job);
        let shortage = self.stalls().worker_shortage(job);
        let work = self.backlog().workload_before(job, pool, at);
        let mut drain = self.estimate(head, &work, at, calendar).drain;
        if drain == Drain::Never {
            // Fair queueing still serves this queue, however many jobs arrive in others.
            drain = self
                .estimate(head, &work.without_inflow(), at, calendar)
                .drain;
        }
        let (view, rank) = (
            self.query.waiters_view(),
            self.query.waiters_view().rank_of(head),
        );
        let earlier = self.waiters.managed().heads_in(job.pool).take(SCANNED_MAX);
        let mut earlier = earlier.take_while(|other| other.rank < rank);
        let is_tenant_suspended = |other: &Applicant| {
            let gate = self.stalls().gate_of_head(other);
            matches!(gate, Gate::Rate(scope) if self.gates.windows.is_whole_tenant(scope))
        };
        let first = earlier.find(|other| {
            let other = &other.job;
            other.queue != job.queue && view.may_compete(other) && !is_tenant_suspended(other)
        });
        let lacks_worker = view
            .first_lacking_worker(head)
            .or_else(|| (self.stalls().gate_of_head(head) == Gate::Worker).then_some(head.order));
        JobOutlook {
            starts_at: match drain {
                Drain::At(time)
                    if shortage.is_none() && self.stalls().worker_shortage(head).is_none() =>
                {
                    Some(time)
                }
                _ => None,
            },
            turn: first.and_then(|first| {
                let id = &*self.gates.jobs.get(first.rank.job)?.id;
                Some((id, first.job.queue.tenant.as_deref()))
            }),
            is_too_heavy: matches!(shortage, Some(Stall::TooHeavy { .. })),
            lacks_worker: lacks_worker
                .and_then(|order| Some(&*self.gates.jobs.get(self.gates.jobs.job_at(order))?.id)),
        }
    }
}
