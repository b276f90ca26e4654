//! Turns starts, reports, failures and throttles into the activity of a series (S102).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::command::Executor;
use crate::model::format::Features;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, ScopeNumber, State, queued_at};
use crate::model::named_quota::{RATES_MAX, UNIT_DEFAULT};
use crate::model::outcome::Reason;
use crate::model::quota::{Cost, LaunchOptions, Report, Take};
use crate::model::retention::JobResult;
use crate::model::scope::Gate;
use crate::model::series::{Activity, UNIT_UNNAMED};
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Level};

/// The rates of a quota and of its tenants, and the default unit.
const UNITS_MAX: usize = 2 * RATES_MAX + 1;

/// The units to count for one window, given the estimate and what a report says.
type Amount<'a> = &'a dyn Fn(u64, Option<u64>) -> i64;

impl Pool {
    /// Counts an attempt that is being confirmed. Counting no earlier leaves nothing to undo when
    /// a start is refunded.
    pub(crate) fn record_confirmation(&mut self, number: JobNumber) {
        if self.records_history()
            && let Some(job) = self.jobs.get(number)
            && let Some((pool, attempt)) = job.pool.zip(job.current())
        {
            // The last line is the start.
            let queued = job.meta.iter().nth_back(1).and_then(queued_at);
            let wait_us = queued.map_or(0, |at| attempt.at.since_us(at));
            let applicant = self.gates().applicant_in(pool, number, job);
            self.record_start(&applicant, &self.ledger_units(&applicant), wait_us);
        }
    }

    /// Notes that a job was charged. A take or charge needs no confirmation, so it counts at once.
    pub(crate) fn record_charge(&mut self, applicant: &Applicant, units: &[(&str, i64)]) {
        if applicant.quota.is_some() {
            self.touch_rates(applicant.pool);
        } else {
            self.touch_history(applicant.pool);
        }
        if !applicant.is_take() {
            return;
        }
        // It is a job only if it has an id.
        let line = self
            .jobs
            .get(applicant.number())
            .and_then(|job| job.meta.last());
        let queued = line.and_then(queued_at);
        let wait_us = queued.map_or(0, |at| self.now().since_us(at));
        self.record_start(applicant, units, wait_us);
    }

    fn record_start(&mut self, job: &Applicant, units: &[(&str, i64)], wait_us: i64) {
        let start = Activity {
            starts: job.count.into(),
            wait_us: wait_us.cast_unsigned(),
            ..Activity::default()
        };
        let (now, amount) = (self.now(), |estimate: u64, _| estimate.cast_signed());
        if self.features().has_ledger() && job.quota.is_some() {
            // The ledger recorded the start when it was charged, so only the wait is missing.
            if wait_us > 0 {
                let wait = Activity { starts: 0, ..start };
                self.post_activity(job.pool, job.queue.tenant.as_ref(), &wait);
            }
            let when = (now, job.queue.tenant.as_ref());
            for pool in job.pools() {
                self.record(pool, when, &Activity { units, ..start });
            }
        } else {
            self.record_quota_costs(job, now, start, &[], &amount);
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
        self.record(bucket, (self.now(), None), &activity);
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
                self.record_quota_costs(applicant, at, Activity::default(), &report.costs, &amount);
            }
            self.record_inline_costs(applicant, at, Activity::default(), &report.costs, &amount);
            self.touch_rates(applicant.pool);
        }
        if let Some(throttle) = &report.throttle {
            let activity = Activity {
                backoffs: 1,
                ..Activity::default()
            };
            let when = (self.now(), applicant.queue.tenant.as_ref());
            self.record_with_ancestors(applicant.pool, when, &activity);
            for (name, _) in applicant.interned.buckets() {
                if throttle.window.as_deref().is_none_or(|named| named == name) {
                    self.record_in_bucket(name, when, &activity);
                }
            }
        }
    }

    /// Corrects the units of a start at `at`, in its quota and in the ancestors that the quota had then.
    pub(crate) fn record_settlement(
        &mut self,
        job: &Applicant,
        (at, ancestors): (Instant, &[ScopeNumber]),
        units: &[(&str, i64)],
    ) {
        let activity = Activity {
            units,
            ..Activity::default()
        };
        for pool in [&job.pool].into_iter().chain(ancestors) {
            self.record(*pool, (at, job.queue.tenant.as_ref()), &activity);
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
        let is_of_quota = || self.keeps_ledger() && self.definitions.quota_at(pool).is_some();
        let denied =
            (is_denied && is_of_quota()).then(|| self.gates().applicant_in(pool, number, job));
        let is_unused_permit = self.features().omits_unused_permits_from_failures()
            && spec.spec.executor == Executor::Caller
            && matches!(&job.state, State::Ended(end) if end.is_unused_permit());
        let has_failed =
            !spec.is_take && !is_unused_permit && JobResult::of(job) == Some(JobResult::Failed);
        if has_failed {
            let activity = Activity {
                failures: 1,
                ..Activity::default()
            };
            let tenant = self.jobs.launch_options(number).tenant.clone();
            self.record_with_ancestors(pool, (self.now(), tenant.as_ref()), &activity);
        }
        if let Some(job) = denied {
            self.record_last_denials(&job);
            let tenant = self.jobs.launch_options(number).tenant.clone();
            self.record_denials(pool, tenant.as_ref(), 1);
        }
    }

    /// Counts a refusal by the vendor that paused nothing.
    pub(crate) fn record_refusal(&mut self, job: &Applicant) {
        let activity = Activity {
            backoffs: 1,
            ..Activity::default()
        };
        self.record_with_ancestors(job.pool, (self.now(), job.queue.tenant.as_ref()), &activity);
    }

    pub(crate) fn record_denials(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        denials: u64,
    ) {
        let activity = Activity {
            denials,
            ..Activity::default()
        };
        self.record_with_ancestors(pool, (self.now(), tenant), &activity);
    }

    /// Counts an arrival that a rate queues or aborts, in its pool and in the bucket to blame.
    pub(crate) fn record_throttle(&mut self, job: &Applicant) {
        let activity = Activity {
            throttles: 1,
            ..Activity::default()
        };
        let when = (self.now(), job.queue.tenant.as_ref());
        self.record_with_ancestors(job.pool, when, &activity);
        if self.records_history()
            && !job.interned.rules.buckets.is_empty()
            && let Err(blocked) = self.waiters_view().check_gates(job, 0, self.now())
            && let Gate::Rate(bucket) = blocked.gate
            && bucket != job.pool
        {
            self.record(bucket, when, &activity);
        }
    }

    /// Adds an activity with its units to a job's quota and to each ancestor.
    fn record_quota_costs(
        &mut self,
        job: &Applicant,
        at: Instant,
        activity: Activity<'_>,
        actual: &[Cost],
        amount: Amount<'_>,
    ) {
        for level in job.levels() {
            let (units, count) = quota_units(job, level, self.features(), actual, amount);
            let (when, units) = ((at, job.queue.tenant.as_ref()), &units[..count]);
            self.record(level.pool, when, &Activity { units, ..activity });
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
        let when = (at, job.queue.tenant.as_ref());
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
            self.record(job.pool, when, &Activity { units, ..activity });
        }
        for (name, _) in job.interned.buckets() {
            let units = &of_window(name);
            self.record_in_bucket(name, when, &Activity { units, ..activity });
        }
    }

    fn record(
        &mut self,
        scope: ScopeNumber,
        when: (Instant, Option<&Arc<str>>),
        activity: &Activity<'_>,
    ) {
        if let Some(series) = self.touch_history(scope) {
            if let (at, Some(tenant)) = when
                && self.features().keeps_daily_totals()
                && let Some(stored) = self.definitions.quota_at(scope)
            {
                self.usage
                    .add_to_day(&stored.quota.name, (at, tenant), activity, |at| {
                        self.definitions.midnight_after(&stored.quota, at)
                    });
            }
            self.usage
                .add_activity(series, when, activity, self.features());
        }
    }

    fn record_with_ancestors(
        &mut self,
        pool: ScopeNumber,
        when: (Instant, Option<&Arc<str>>),
        activity: &Activity<'_>,
    ) {
        self.post_activity(pool, when.1, activity);
        self.record(pool, when, activity);
        for ancestor in Vec::from(self.definitions.ancestors_of(pool)) {
            self.record(ancestor, when, activity);
        }
    }

    fn record_in_bucket(
        &mut self,
        name: &str,
        when: (Instant, Option<&Arc<str>>),
        activity: &Activity<'_>,
    ) {
        if !self.records_history() {
            return;
        }
        match self.windows.number(name) {
            Some(scope) => self.record(scope, when, activity),
            // A bucket has no scope once its window has expired.
            None => {
                if let Some((series, _)) = self.usage.series_named(name) {
                    self.usage.open_periods(series, self.now());
                    self.usage
                        .add_activity(series, when, activity, self.features());
                }
            }
        }
    }
}

/// The amount of each unit of a quota, and their number, for a start that the ledger does not have.
///
/// A cost by window ID can be a reservation that mirrors a vendor's limiter, so it counts only if the
/// unit itself has no cost, and only for the unit's first rate. Format 3 prefers it.
fn quota_units<'a>(
    job: &'a Applicant,
    level: Level<'a>,
    features: Features,
    actual: &[Cost],
    amount: Amount<'_>,
) -> ([(&'a str, i64); UNITS_MAX], usize) {
    let (mut units, mut count) = ([("", 0); UNITS_MAX], 0);
    let mut add = |unit: &'a str, window: &str| {
        if count < UNITS_MAX && units[..count].iter().all(|(known, _)| *known != unit) {
            let (preferred, fallback) = if features.records_usage_by_unit() {
                (unit, window)
            } else {
                (window, unit)
            };
            let estimate = job.cost_of_rate(preferred, fallback);
            let actual = LaunchOptions::named_cost(actual, preferred, fallback);
            units[count] = (unit, amount(estimate, actual));
            count += 1;
        }
    };
    let (stored, quota) = (level.stored, &level.stored.quota);
    for (rate, (_, window)) in quota.rates.iter().zip(&stored.windows) {
        add(&rate.unit, window);
    }
    let mut costs = job.options().costs.iter().chain(actual);
    let names_window = costs.any(Cost::names_window);
    let tenant = job.queue.tenant.as_deref().filter(|_| names_window);
    for rate in &level.tenant_limits().rates {
        let window = tenant.map(|tenant| rate.bucket_id(&quota.name, Some(tenant)));
        add(&rate.unit, window.as_deref().unwrap_or_default());
    }
    add(UNIT_DEFAULT, "");
    // A unit that only an ancestor or another plan limits is still used here.
    if !job.ancestors.is_empty() || !quota.options.plans.is_empty() {
        let levels = job
            .levels()
            .filter(|other| level.pool == job.pool || other.pool == level.pool);
        levels
            .flat_map(|level| level.stored.quota.all_rates())
            .for_each(|rate| add(&rate.unit, ""));
    }
    (units, count)
}
