//! Detects queued and delayed jobs that compete for a job's buckets or workers.
//!
//! A head waits at one gate (S20) but acquires all its gates when it starts. A job blocked
//! elsewhere can therefore use a bucket first, which makes a forecast inexact.
//!
//! The checks are conservative. They ignore how much capacity remains, and they assume contention
//! when a scan of delayed jobs or workers reaches its limit.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::explain::forecast::Forecast;
use crate::explain::report::SHOWN_MAX;
use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::job_spec::Bucket;
use crate::model::limits::Mode;
use crate::model::rate::RateOverride;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::worker::{Worker, is_targeted};
use crate::parts::gates::{Applicant, Gates};
use crate::parts::jobs::Timer;
use crate::parts::waiters::{ManagedHead, Waiters, WaitersView};

/// Bounds each scan for competing jobs.
const SCANNED_JOBS_MAX: usize = 4 * SHOWN_MAX;

/// The assumed maximum lateness of a tick, in microseconds. A late tick handles several deadlines
/// at once, so a job due slightly later can still compete.
const TICK_LATE_US: i64 = 100_000;

/// The job to check for contention.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contender<'a> {
    pub(crate) pool: ScopeNumber,
    pub(crate) interned: &'a InternedSpec,
    pub(crate) order: u64,
    /// The due time of a delayed job, which is evaluated after all queued jobs.
    pub(crate) due: Option<Instant>,
    /// With a cost, tenant or quota, neither submission order nor its own forecast says who goes first.
    pub(crate) has_options: bool,
}

/// Finds the other jobs that compete with a job.
#[derive(Clone, Copy)]
pub(super) struct Contention<'a> {
    gates: Gates<'a>,
    waiters: &'a Waiters,
}

impl<'a> Contention<'a> {
    pub(super) fn new(view: WaitersView<'a>) -> Self {
        Self {
            gates: view.gates,
            waiters: view.waiters,
        }
    }

    fn waiters_view(self) -> WaitersView<'a> {
        WaitersView {
            waiters: self.waiters,
            gates: self.gates,
        }
    }

    /// Whether queued jobs of other pools need this job's buckets or limited worker capacity.
    pub(super) fn has_queued_contenders(self, pool: ScopeNumber, interned: &InternedSpec) -> bool {
        let mut buckets = interned.rules.buckets.iter();
        buckets.any(|bucket| self.bucket_has_contenders(pool, &bucket.name))
            || self.workers_are_contested(pool, interned)
            || self.relatives_have_waiters(pool)
    }

    /// Whether jobs of other quotas are queued or delayed for limits that this pool shares.
    pub(super) fn relatives_have_waiters(self, pool: ScopeNumber) -> bool {
        let waits = |other| {
            other != pool
                && (self.waiters.waiting_in(other) > 0
                    || self.gates.jobs.states().delayed_in(other) > 0)
        };
        self.gates.definitions.has_relatives(pool)
            && self.gates.definitions.family(pool).into_iter().any(waits)
    }

    pub(super) fn is_paced(self, job: &Applicant, at: Instant) -> bool {
        let mut slowdowns = job
            .pools()
            .filter_map(|pool| self.gates.windows.slowdown(pool));
        slowdowns.any(|slowdown| at < slowdown.until())
            || job
                .quota_needs()
                .any(|need| self.gates.pace_credit(&need, at).is_some())
    }

    /// Whether a job near the front of a queue is oversized, or may be when an override ends. The queue's order
    /// then says little about who starts next.
    pub(super) fn may_pass_over(self, job: &Applicant) -> bool {
        let jobs = self
            .waiters
            .jobs_in(&job.queue)
            .filter(|_| job.quota.is_some() && self.gates.features().passes_oversized_jobs());
        let front = jobs
            .into_iter()
            .flat_map(|jobs| jobs.iter().take(SCANNED_JOBS_MAX))
            .filter(|order| *order != job.order);
        let may_exceed = |job: &Applicant| {
            self.gates.is_passed_over(job)
                || self
                    .gates
                    .needs_of(job)
                    .any(|need| need.units(RateOverride::default()).is_none())
        };
        front
            .filter_map(|order| self.gates.applicant(self.gates.jobs.job_at(order)))
            .any(|other| may_exceed(&other) || may_exceed(job))
    }

    /// Whether managed heads may need the job's buckets. All jobs of a lane need the same as its head.
    fn meets_managed_heads(self, contender: Contender<'_>) -> bool {
        let mut shared = contender.interned.shared.iter();
        self.waiters.has_managed_heads()
            && (!self.gates.features().has_lanes()
                || shared.any(|it| self.waiters.managed().needs(it)))
    }

    fn bucket_has_contenders(self, pool: ScopeNumber, bucket: &str) -> bool {
        let demand = self.waiters.demand().buckets.get(bucket);
        demand.is_some_and(|demand| demand.pools.has_other(pool))
    }

    /// Whether another pool may use one of the job's buckets before `until`, because its job is
    /// ahead or the bucket opens earlier.
    pub(super) fn buckets_are_contested(
        self,
        contender: Contender<'_>,
        forecast: &Forecast,
        at: Instant,
        until: Instant,
    ) -> bool {
        if contender.has_options || self.meets_managed_heads(contender) {
            let mut buckets = contender.interned.rules.buckets.iter();
            return buckets.any(|bucket| self.bucket_has_contenders(contender.pool, &bucket.name));
        }
        let buckets = contender.interned.rules.buckets.iter();
        let mut demand = buckets.filter_map(|bucket| {
            let demand = self.waiters.demand().buckets.get(&*bucket.name)?;
            Some((self.bucket_opens(forecast, &bucket.name, at)?, demand))
        });
        demand.any(|(opens_at, demand)| {
            let comes_last = opens_at < until || contender.due == Some(until);
            opens_at <= until
                && (demand.others_before(contender.pool, contender.order)
                    || comes_last && demand.pools.has_other(contender.pool))
        })
    }

    /// When a holder may give up a gate that is still closed: at its queue timeout (S88), or at any
    /// time if its tenant's other work can close one of that tenant's gates (S84).
    pub(super) fn earliest_release(self, holder: &Applicant, at: Instant) -> Option<Instant> {
        let limits = holder.own_level().map(|level| level.tenant_limits());
        let is_limited = limits.is_some_and(|it| it.max.is_some() || !it.rates.is_empty());
        let has_other_work = holder.queue.tenant.as_ref().is_some_and(|tenant| {
            self.waiters.waiting_of(holder.pool, tenant) > 1
                || !self.gates.jobs.states().deadlines(Timer::Delay).is_empty()
        });
        if is_limited && has_other_work {
            Some(at)
        } else {
            self.gates.jobs.queue_deadline(holder.number())
        }
    }

    /// Whether an earlier job may preempt a hold, or change the capacity that it leaves for
    /// backfilling (S92, S93).
    pub(super) fn may_lose_hold(self, holder: &ManagedHead, held: Gate) -> bool {
        let is_first = self
            .waiters
            .managed()
            .first_in(holder.job.pool)
            .is_some_and(|it| it.rank == holder.rank);
        let scope = match held {
            Gate::Rate(scope) => self.gates.windows.scope(scope),
            _ => None,
        };
        // Two pools are expected: the holder's and the blocked job's. Only a third can interfere.
        let demand = scope.and_then(|scope| self.waiters.demand().buckets.get(&*scope.name));
        let has_third_pool = demand.is_some_and(|it| it.pools.0.iter().nth(2).is_some());
        self.gates.features().schedules_fairly()
            && (!is_first
                || has_third_pool
                || self.gates.definitions.has_relatives(holder.job.pool)
                || self.waiters.keeps_gates(holder.rank.job)
                || !self.gates.jobs.states().deadlines(Timer::Delay).is_empty())
    }

    /// Whether the job needs a worker while another head has reserved one (S94).
    pub(super) fn may_meet_reservation(self, job: &Applicant) -> bool {
        let mut reservations = self.waiters.managed().reservations();
        job.interned.spec.executor == Executor::Worker
            && reservations.any(|(head, _)| head.job != job.number())
    }

    /// Whether other pools may exhaust one of the job's `skip` buckets.
    pub(super) fn others_may_cause_skip(self, pool: ScopeNumber, interned: &InternedSpec) -> bool {
        let mut skips = interned.rules.buckets.iter();
        skips.any(|bucket| {
            bucket.mode == Mode::Skip && self.bucket_has_contenders(pool, &bucket.name)
        })
    }

    /// Whether other pools compete for the job's workers, and none of those is unlimited.
    pub(super) fn workers_are_contested(self, pool: ScopeNumber, interned: &InternedSpec) -> bool {
        let waiting = &self.waiters.demand().workers;
        interned.spec.executor == Executor::Worker
            && !waiting.is_empty()
            && self.any_worker_for(interned, |worker| {
                let mut names = worker.target_names();
                names.any(|name| waiting.get(name).is_some_and(|pools| pools.has_other(pool)))
            })
    }

    /// Whether a targeted worker matches, assuming so beyond [`SHOWN_MAX`] workers. False if a
    /// scanned worker has unlimited capacity.
    fn any_worker_for(self, interned: &InternedSpec, predicate: impl Fn(&Worker) -> bool) -> bool {
        let numbers = self.gates.fleet.targeted_by(interned).take(SHOWN_MAX + 1);
        let workers = numbers.filter_map(|number| self.gates.fleet.get(number));
        let workers: Vec<&Worker> = workers.collect();
        let is_bounded = !workers.iter().any(|worker| worker.room() == u32::MAX);
        is_bounded && (workers.len() > SHOWN_MAX || workers.into_iter().any(predicate))
    }

    /// Whether a delayed job that is due by `until` competes for the job's slot, buckets or
    /// workers.
    pub(super) fn has_delayed_contenders(
        self,
        contender: Contender<'_>,
        forecast: &Forecast,
        at: Instant,
        until: Instant,
    ) -> bool {
        let until = until.plus_us(TICK_LATE_US);
        let due = self
            .gates
            .jobs
            .states()
            .deadlines(Timer::Delay)
            .range(..=(until, JobNumber(u64::MAX)));
        let others = due.filter(|(_, number)| *number != self.gates.jobs.job_at(contender.order));
        let mut others = others.enumerate();
        others.any(|(seen, &(due, number))| {
            seen >= SCANNED_JOBS_MAX
                || self.delayed_job_competes(due, number, contender, forecast, at)
        })
    }

    /// Whether a delayed job, once due, may queue ahead of this job or take what it needs.
    fn delayed_job_competes(
        self,
        due: Instant,
        number: JobNumber,
        contender: Contender<'_>,
        forecast: &Forecast,
        at: Instant,
    ) -> bool {
        let Some(other) = self.gates.jobs.get(number) else {
            return false;
        };
        // Unresolved limits could name any resource (S8).
        let Some(pool) = other.pool else {
            return true;
        };
        let has_options = contender.has_options
            || self.gates.jobs.options(number).is_some()
            || self.gates.definitions.quota_at(pool).is_some();
        if pool == contender.pool {
            // A later job never overtakes one that waits in the same queue (S17).
            return has_options
                || contender.due.is_some()
                || self.gates.jobs.queue_order(number, other) < contender.order;
        }
        let wants = self.gates.jobs.interned(other);
        let awaits_slot =
            self.gates.features().has_slot_modes() && wants.slot_mode() == Some(Mode::Wait);
        let ends = !has_options && !other.requeued && wants.rules.never_waits() && !awaits_slot;
        let takes = |bucket: &Bucket| {
            // A job that cannot wait is aborted if the bucket is exhausted when it is due.
            let opens = self.bucket_opens(forecast, &bucket.name, at);
            !ends || opens.is_some_and(|opens| opens <= due.plus_us(TICK_LATE_US))
        };
        let is_named = |name: &str| {
            contender
                .interned
                .rules
                .buckets
                .iter()
                .any(|it| *it.name == *name)
        };
        let mut buckets = wants.rules.buckets.iter();
        buckets.any(|bucket| is_named(&bucket.name) && takes(bucket))
            || self.share_workers(contender.interned, &wants)
    }

    fn share_workers(self, one: &InternedSpec, other: &InternedSpec) -> bool {
        one.spec.executor == Executor::Worker
            && other.spec.executor == Executor::Worker
            && self.any_worker_for(other, |worker| is_targeted(worker, &one.spec.targets))
    }

    fn bucket_opens(self, forecast: &Forecast, bucket: &str, at: Instant) -> Option<Instant> {
        match self.gates.windows.number(bucket) {
            Some(number) => forecast.opens(Gate::Rate(number)).next(at),
            None => Some(at),
        }
    }

    /// Lists up to [`SHOWN_MAX`] heads of other pools that may use the bucket first, by priority and
    /// submission order (S19). Scans at most [`SCANNED_JOBS_MAX`] jobs ahead, and as many other pools.
    pub(super) fn ahead_at(
        self,
        contender: Contender<'_>,
        bucket: &str,
        forecast: &Forecast,
        at: Instant,
    ) -> Vec<&'a str> {
        let Some(demand) = self.waiters.demand().buckets.get(bucket) else {
            return Vec::new();
        };
        let before = demand.orders.range(..(contender.order, ScopeNumber(0)));
        let mut pools: BTreeSet<ScopeNumber> = before
            .take(SCANNED_JOBS_MAX)
            .map(|(_, pool)| *pool)
            .collect();
        let starts = forecast.all_open(contender.due.map_or(at, |due| due.max(at)));
        let opens = self.bucket_opens(forecast, bucket, at);
        if opens < starts || (starts.is_some() && starts == contender.due) {
            pools.extend(
                demand
                    .pools
                    .0
                    .iter()
                    .take(SCANNED_JOBS_MAX)
                    .map(|(pool, _)| *pool),
            );
        }
        pools.remove(&contender.pool);
        let heads = pools.into_iter().filter_map(|pool| {
            let (jobs, (head, _)) = (self.gates.jobs, self.waiters_view().first_head(pool)?);
            let job = jobs.get(head)?;
            let has_lanes = self.gates.features().has_lanes();
            if !has_lanes || jobs.interned(job).bucket_rate(bucket).is_some() {
                return Some(jobs.queue_order(head, job));
            }
            // The pool's first job is in a lane without this key.
            let mut users = demand.orders.iter().take(SCANNED_JOBS_MAX);
            users.find(|(_, of)| *of == pool).map(|(order, _)| *order)
        });
        let heads: BTreeSet<u64> = heads.collect();
        let heads = heads.into_iter().take(SHOWN_MAX);
        heads
            .filter_map(|order| self.gates.jobs.get(self.gates.jobs.job_at(order)))
            .map(|job| &*job.id)
            .collect()
    }
}
