//! Turns starts, reports, failures and throttles into the activity of a series (S102).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Recorder, legacy};
use crate::engine::ledger::{LedgerSettlement, units_of};
use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, ScopeNumber, State, queued_at};
use crate::model::outcome::Reason;
use crate::model::quota::{Cost, Report, Take};
use crate::model::retention::JobResult;
use crate::model::scope::Gate;
use crate::model::series::{Activity, UNIT_UNNAMED};
use crate::model::time::Instant;
use crate::parts::gates::Applicant;

/// The units to count for one window, given the estimate and what a report says.
pub(super) type Amount<'a> = &'a dyn Fn(u64, Option<u64>) -> i64;

impl Recorder<'_> {
    /// Counts an attempt that is being confirmed. Counting no earlier leaves nothing to undo when
    /// an unconfirmed start is refunded.
    pub(crate) fn record_confirmation(&mut self, number: JobNumber) {
        if self.records_history()
            && let Some(job) = self.jobs.get(number)
            && let Some((pool, attempt)) = job.pool.zip(job.current())
        {
            // The last line is the start.
            let queued = job.steps().nth_back(1).and_then(queued_at);
            let wait_us = queued.map_or(0, |at| attempt.at.since_us(at));
            let applicant = self.gates().applicant_in(pool, number, job);
            let units = applicant.quota.as_ref().map(|_| units_of(&applicant));
            self.record_start(&applicant, &units.unwrap_or_default(), wait_us);
        }
    }

    /// Removes an active attempt's start and units from the periods that counted them. Its wait stays, because
    /// the next attempt's counts from the requeue (S238).
    pub(crate) fn undo_confirmation(&mut self, number: JobNumber) {
        let attempt = self.jobs.get(number).and_then(|job| job.current());
        if self.records_history()
            && let Some(at) = attempt.and_then(|it| it.confirmed_at)
            && let Some(job) = self.gates().applicant(number)
        {
            let undone = Activity {
                undone_starts: 1,
                ..Activity::default()
            };
            if job.quota.is_some() {
                let units = units_of(&job).into_iter();
                let units = &Vec::from_iter(units.map(|(unit, amount)| (unit, -amount)));
                for pool in job.pools() {
                    self.record(
                        pool,
                        at,
                        job.queue.tenant.as_ref(),
                        &Activity { units, ..undone },
                    );
                }
            }
            self.record_inline_costs(&job, at, undone, &[], &|estimate, _| {
                -estimate.cast_signed()
            });
        }
    }

    /// Notes that a job's rates were charged. The start itself counts once it is confirmed.
    pub(crate) fn record_charge(&mut self, job: &Applicant) {
        if job.quota.is_some() {
            self.gauges().touch_rates(job.pool);
        } else {
            self.gauges().touch(job.pool);
        }
    }

    /// Counts a take from a quota or a charge to it, which needs no confirmation.
    pub(crate) fn record_quota_use(&mut self, job: &Applicant, units: &[(&str, i64)]) {
        self.record_charge(job);
        // It is a job only if it has an id.
        let line = self
            .jobs
            .get(job.number())
            .and_then(|job| job.steps().next_back());
        let queued = line.and_then(queued_at);
        let wait_us = queued.map_or(0, |at| self.now().since_us(at));
        self.record_start(job, units, wait_us);
    }

    fn record_start(&mut self, job: &Applicant, units: &[(&str, i64)], wait_us: i64) {
        let start = Activity {
            starts: job.count.into(),
            wait_us: wait_us.cast_unsigned(),
            ..Activity::default()
        };
        let (now, amount) = (self.now(), |estimate: u64, _| estimate.cast_signed());
        if self.header.features().has_ledger() && job.quota.is_some() {
            // The ledger recorded the start when it was charged, so only the wait is missing.
            if wait_us > 0 {
                let wait = Activity { starts: 0, ..start };
                self.books()
                    .post_activity(job.pool, job.queue.tenant.as_ref(), &wait);
            }
            for pool in job.pools() {
                self.record(
                    pool,
                    now,
                    job.queue.tenant.as_ref(),
                    &Activity { units, ..start },
                );
            }
        } else {
            legacy::record_quota_costs(self, job, now, start, &[], &amount);
        }
        self.record_inline_costs(job, now, start, &[], &amount);
    }

    /// Counts a take from a bucket.
    pub(crate) fn record_take(&mut self, bucket: ScopeNumber, take: &Take) {
        let activity = Activity {
            starts: 1,
            units: &[(UNIT_UNNAMED, take.cost.cast_signed())],
            ..Activity::default()
        };
        self.record(bucket, self.now(), None, &activity);
    }

    /// Replaces the estimates of an active attempt with its actual costs, and counts its throttle.
    /// `is_posted` says that the ledger has done the former for its quotas.
    pub(crate) fn record_report(
        &mut self,
        applicant: &Applicant,
        report: &Report,
        is_posted: bool,
    ) {
        let attempt = self
            .jobs
            .get(applicant.number())
            .and_then(|job| job.current());
        let confirmed_at = attempt.and_then(|attempt| attempt.confirmed_at);
        if let Some(at) = confirmed_at.filter(|_| !report.costs.is_empty()) {
            let amount = |estimate: u64, actual: Option<u64>| {
                actual.map_or(0, |actual| actual.cast_signed() - estimate.cast_signed())
            };
            if !is_posted {
                legacy::record_quota_costs(
                    self,
                    applicant,
                    at,
                    Activity::default(),
                    &report.costs,
                    &amount,
                );
            }
            self.record_inline_costs(applicant, at, Activity::default(), &report.costs, &amount);
            self.gauges().touch_rates(applicant.pool);
        }
        if let Some(throttle) = &report.throttle {
            let activity = Activity {
                backoffs: 1,
                ..Activity::default()
            };
            let (at, tenant) = (self.now(), applicant.queue.tenant.as_ref());
            self.record_with_ancestors(applicant.pool, tenant, &activity);
            for (name, _) in applicant.interned.buckets() {
                if throttle.window.as_deref().is_none_or(|named| named == name) {
                    self.record_in_bucket(name, at, tenant, &activity);
                }
            }
        }
    }

    /// Corrects the units of a start at `at`, in its quota and in the ancestors that the quota had then.
    pub(crate) fn record_settlement(
        &mut self,
        job: &Applicant,
        settlement: &LedgerSettlement<'_>,
        at: Instant,
    ) {
        let activity = Activity {
            units: &Vec::from_iter(settlement.differences()),
            ..Activity::default()
        };
        for pool in [&job.pool].into_iter().chain(settlement.ancestors()) {
            self.record(*pool, at, job.queue.tenant.as_ref(), &activity);
        }
    }

    /// Counts a job of this pool that has just finished, if it failed or a limit denied it.
    pub(crate) fn record_end(&mut self, number: JobNumber, pool: ScopeNumber, spec: &InternedSpec) {
        let Some(job) = self.jobs.get(number) else {
            return;
        };
        let is_denied = match &job.state {
            State::Ended(end) => end.result.is_err_and(|reason| {
                let by_limit = [
                    Reason::RateLimited,
                    Reason::ConcurrencyLimited,
                    Reason::QueueFull,
                ];
                // Whoever stops waiting for a take or permit cancels it.
                let is_withdrawn = reason == Reason::Cancelled
                    && end.last.is_none()
                    && spec.spec.executor == Executor::Caller;
                by_limit.contains(&reason) || spec.is_take || is_withdrawn
            }),
            _ => false,
        };
        let is_of_quota = || {
            self.ledger.is_kept(self.header.features()) && self.definitions.quota_at(pool).is_some()
        };
        let denied =
            (is_denied && is_of_quota()).then(|| self.gates().applicant_in(pool, number, job));
        let is_unused_permit = self.header.features().omits_unused_permits_from_failures()
            && spec.spec.executor == Executor::Caller
            && matches!(&job.state, State::Ended(end) if end.is_unused_permit());
        let has_failed =
            !spec.is_take && !is_unused_permit && JobResult::of(job) == Some(JobResult::Failed);
        if has_failed {
            let activity = Activity {
                failures: 1,
                ..Activity::default()
            };
            let tenant = self.jobs.job_options(number).tenant.clone();
            self.record_with_ancestors(pool, tenant.as_ref(), &activity);
        }
        if let Some(job) = denied {
            self.record_last_denials(&job);
            let tenant = self.jobs.job_options(number).tenant.clone();
            self.record_denials(pool, tenant.as_ref(), 1);
        }
    }

    /// Counts a refusal by the vendor that paused nothing.
    pub(crate) fn record_refusal(&mut self, job: &Applicant) {
        let activity = Activity {
            backoffs: 1,
            ..Activity::default()
        };
        self.record_with_ancestors(job.pool, job.queue.tenant.as_ref(), &activity);
    }

    /// Counts an arrival that a rate queues or aborts, in its pool and in the bucket to blame.
    pub(crate) fn record_throttle(&mut self, job: &Applicant) {
        let activity = Activity {
            throttles: 1,
            ..Activity::default()
        };
        let (at, tenant) = (self.now(), job.queue.tenant.as_ref());
        self.record_with_ancestors(job.pool, tenant, &activity);
        if self.records_history()
            && !job.interned.rules.buckets.is_empty()
            && let Err(blocked) = self.waiters_view().check_gates(job, 0, self.now())
            && let Gate::Rate(bucket) = blocked.gate
            && bucket != job.pool
        {
            self.record(bucket, at, tenant, &activity);
        }
    }

    /// Adds an activity with its units to a job's buckets, and to its pool unless that is a quota's.
    fn record_inline_costs(
        &mut self,
        job: &Applicant,
        at: Instant,
        activity: Activity<'_>,
        actual: &[Cost],
        amount: Amount<'_>,
    ) {
        let tenant = job.queue.tenant.as_ref();
        let of_window = |name: &str| {
            let actual = actual.iter().find(|cost| *cost.window == *name);
            [(
                UNIT_UNNAMED,
                amount(job.cost_of(name), actual.map(|it| it.amount)),
            )]
        };
        if job.quota.is_none() {
            // A cost can name the pool only if the pool has a rate. Otherwise a start counts 1 (S62).
            let name = job
                .interned
                .pool_rate
                .and(job.interned.pool_name.as_deref());
            let units = &of_window(name.unwrap_or_default());
            self.record(job.pool, at, tenant, &Activity { units, ..activity });
        }
        for (name, _) in job.interned.buckets() {
            let units = &of_window(name);
            self.record_in_bucket(name, at, tenant, &Activity { units, ..activity });
        }
    }

    pub(super) fn record(
        &mut self,
        scope: ScopeNumber,
        at: Instant,
        tenant: Option<&Arc<str>>,
        activity: &Activity<'_>,
    ) {
        let features = self.header.features();
        if let Some(series) = self.gauges().touch(scope) {
            if features.keeps_daily_totals() {
                legacy::add_to_daily_total(self, scope, at, tenant, activity);
            }
            self.usage
                .add_activity(series, (at, tenant), activity, features);
        }
    }

    pub(super) fn record_with_ancestors(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        activity: &Activity<'_>,
    ) {
        self.books().post_activity(pool, tenant, activity);
        for pool in self.definitions.lineage(pool) {
            self.record(pool, self.now(), tenant, activity);
        }
    }

    fn record_in_bucket(
        &mut self,
        name: &str,
        at: Instant,
        tenant: Option<&Arc<str>>,
        activity: &Activity<'_>,
    ) {
        if !self.records_history() {
            return;
        }
        match self.windows.number(name) {
            Some(scope) => self.record(scope, at, tenant, activity),
            // A bucket has no scope once its window has expired.
            None => {
                if let Some((series, _)) = self.usage.series_named(name) {
                    self.usage.open_periods(series, self.now());
                    self.usage
                        .add_activity(series, (at, tenant), activity, self.header.features());
                }
            }
        }
    }
}
