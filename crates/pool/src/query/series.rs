//! Reads the usage history, and projects when a calendar rate runs out (S102–S104).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::engine::ClusterState;
use crate::model::calendar::Period;
use crate::model::id::QuotaWindow;
use crate::model::ledger::Gap;
use crate::model::named_quota::{UNIT_DEFAULT, pool_of};
use crate::model::series::{Counts, Peaks, Step, Totals, UNIT_UNNAMED, round_down};
use crate::model::time::{Instant, SECOND_US};
use crate::parts::usage::Reader;
use crate::query::QueryView;
use crate::query::quotas::RateUsage;

/// The shortest time over which the spending rate is measured, so that one early start is not a
/// trend.
const PACE_US_MIN: i64 = 3_600 * SECOND_US;
/// A budget gets a forecast once a quarter of it is used. Before that, a single job can look like a trend.
const EVIDENCE_DIVISOR: u64 = 4;

/// Whether a tenant may be named. The others count as [`UsageHistory::other`].
pub type TenantFilter<'a> = &'a dyn Fn(&str) -> bool;

/// The length of the points of a [`UsageHistory`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// A minute.
    Minute,
    /// An hour.
    Hour,
    /// A day of UTC.
    Day,
}

impl Resolution {
    /// The length in seconds.
    #[must_use]
    pub fn seconds(self) -> u64 {
        match self {
            Resolution::Minute => 60,
            Resolution::Hour => 3_600,
            Resolution::Day => 86_400,
        }
    }

    pub(super) fn step(self) -> Step {
        match self {
            Resolution::Minute => Step::Minute,
            Resolution::Hour | Resolution::Day => Step::Hour,
        }
    }
}

/// The sums and peaks of a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The sums.
    pub counts: Counts,
    /// The peaks.
    pub peaks: Peaks,
}

/// A range of the history of a pool or bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageHistory {
    /// The time from which the history is complete at this resolution.
    pub recorded_since: Instant,
    /// Every recorded period of the range and its start, oldest first.
    pub points: Vec<(Instant, Figures)>,
    /// The whole range. The ledger has a quota's total for longer than the history has its points.
    pub total: Figures,
    /// The largest tenants of the range, largest first, if they were requested.
    pub tenants: Vec<(Arc<str>, Counts)>,
    /// The part of the total that `tenants` leaves.
    pub other: Counts,
    /// The end of the range that the total covers.
    pub until: Instant,
    /// The unit of the scarcest rate, by which the tenants are sorted.
    pub ranked_by: Option<Box<str>>,
    /// For the first tenants, their amount of that unit in each point.
    pub amounts: Vec<Vec<u64>>,
    /// The start of the range that the total covers.
    pub since: Instant,
    /// The requested start, widened to a whole period.
    pub(super) requested_since: Instant,
    /// Why the total or the tenants are incomplete.
    pub incomplete: BTreeSet<Gap>,
    /// The tenants whose sums cover their own billing month instead of the range, and that month.
    pub tenant_months: BTreeMap<Arc<str>, Range<Instant>>,
}

/// The options of [`ClusterState::usage_history`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryOptions {
    /// When the days of the range begin. With them, the range is not widened to whole days.
    pub midnights: Vec<Instant>,
    /// How many tenants to list.
    pub tenants_max: Option<usize>,
    /// When the quota's billing months begin. Beyond 40 days, only these times divide what was spent.
    pub month_starts: Vec<Instant>,
}

impl Reader<'_> {
    /// The figures of each period, newest first. An idle period has no point, so its gauges come
    /// from the next one.
    fn figures(&self, range: Range<Instant>) -> impl Iterator<Item = (Instant, Figures)> {
        let mut later = self.periods(range.end..self.series.minute.plus_us(1));
        let next = later.find_map(|at| self.point(at));
        let mut levels = next.map_or(&self.series.levels, |point| &point.before);
        self.periods(range).rev().map(move |at| {
            let (counts, peaks) = match self.point(at) {
                Some(point) => {
                    levels = &point.before;
                    (point.counts.clone().unpacked(), point.peaks.clone())
                }
                None => (Counts::default(), levels.peaks_from(at)),
            };
            (at, Figures { counts, peaks })
        })
    }
}

impl UsageHistory {
    /// A range without periods.
    pub(super) fn empty(range: &Range<Instant>, now: Instant) -> Self {
        Self {
            recorded_since: now,
            requested_since: range.start,
            since: range.start,
            until: range.end,
            ..Self::default()
        }
    }

    /// Gives it the range of its total. In a zone such as India's, that begins inside the first hour.
    pub(super) fn clip_to(&mut self, range: &Range<Instant>) {
        let mut excess = Counts::default();
        self.points.iter().for_each(|it| excess.merge(&it.1.counts));
        excess.subtract(&self.total.counts);
        if let Some((at, first)) = self.points.first_mut().filter(|it| it.0 < range.start) {
            first.counts.subtract(&excess);
            *at = range.start;
        }
        (self.since, self.until) = (range.start, range.end);
    }
}

impl ClusterState {
    /// The periods of a pool or bucket that overlap a range, up to the one that contains `now`.
    /// `None` if it has no history.
    #[must_use]
    pub fn usage_history(
        &self,
        scope: &str,
        (range, resolution): (Range<Instant>, Resolution),
        tenants: Option<TenantFilter<'_>>,
        options: &HistoryOptions,
        now: Instant,
    ) -> Option<UsageHistory> {
        let mut scan = self.begin_usage(scope, (range, resolution), tenants, options, now)?;
        while self.continue_usage(&mut scan, tenants.unwrap_or(&|_| true), &mut |_| None) {}
        scan.rank();
        Some(self.finish_usage(scan, now.max(self.now())))
    }

    /// The pools and buckets that have a history, in name order.
    pub fn recorded_scopes(&self) -> impl Iterator<Item = &str> {
        self.usage.recorded_names()
    }

    /// The counters of a pool or bucket, if it has a history.
    #[must_use]
    pub fn usage_totals(&self, scope: &str) -> Option<&Totals> {
        Some(&self.usage.reader(scope, Step::Hour)?.series.totals)
    }

    /// When a calendar rate of a quota is used up at its current pace, if that is before it resets
    /// (S103). `usage` is one of the quota's or a tenant's rates, as of `now`.
    #[must_use]
    pub fn runs_out_at(&self, quota: &str, usage: &RateUsage, now: Instant) -> Option<Instant> {
        self.query_view().runs_out_at(quota, usage, now)
    }
}

impl QueryView<'_> {
    /// The periods of a range and their total, from the history alone.
    pub(super) fn read_periods(
        self,
        scope: &str,
        range: Range<Instant>,
        resolution: Resolution,
        options: &HistoryOptions,
        now: Instant,
    ) -> Option<UsageHistory> {
        let reader = self.usage.reader(scope, resolution.step())?;
        let has_local_days = !options.midnights.is_empty();
        let whole_s = if has_local_days {
            reader.step.seconds()
        } else {
            resolution.seconds()
        };
        let mut history = UsageHistory {
            recorded_since: reader.recorded_since(now),
            ..UsageHistory::default()
        };
        let from = round_down(range.start, whole_s);
        let start = from.max(reader.step.start_of(history.recorded_since));
        (history.requested_since, history.since) = (from, start);
        if from < start && history.recorded_since > reader.series.created_at {
            history.incomplete.insert(Gap::Expired);
        }
        // An hour with a midnight in it belongs to the later day.
        history.until = if options.midnights.contains(&range.end) {
            round_down(range.end, whole_s)
        } else {
            round_down(range.end.plus_us(-1), whole_s).plus_s(whole_s)
        };
        history.until = history.until.min(round_down(now, whole_s).plus_s(whole_s));
        let start_of = |at| {
            if !has_local_days || resolution != Resolution::Day {
                return round_down(at, resolution.seconds());
            }
            let starts = options
                .midnights
                .iter()
                .map(|midnight| Step::Hour.start_of(*midnight));
            starts.filter(|start| *start <= at).fold(from, Instant::max)
        };
        let end = history
            .until
            .min(reader.step.start_of(now).plus_s(reader.step.seconds()));
        if start >= end {
            return Some(history);
        }
        let figures = Vec::from_iter(reader.figures(start..end));
        for (at, figures) in figures.into_iter().rev() {
            let add_to = |sum: &mut Figures| {
                sum.counts.merge(&figures.counts);
                sum.peaks.merge(&figures.peaks);
            };
            add_to(&mut history.total);
            match history.points.last_mut() {
                Some((last, sum)) if *last == start_of(at) => add_to(sum),
                _ => history.points.push((start_of(at), figures)),
            }
        }
        Some(history)
    }

    /// The unit of the rate that came closest to its limit, or else the first unit of the nearest quota.
    pub(super) fn scarcest_unit(self, scope: &str, peaks: &Peaks) -> Box<str> {
        let Some(quota) = self.gates.definitions.quota_of_pool(scope) else {
            return UNIT_UNNAMED.into();
        };
        let scarcest = peaks
            .rates
            .iter()
            .max_by_key(|peak| (u128::from(peak.used) << 32).checked_div(peak.limit.into()));
        let unit = scarcest.map(|peak| &*peak.unit).or_else(|| {
            let pool = self.gates.definitions.pool_of_quota(&quota.name)?;
            let mut quotas = self.gates.definitions.quotas_above(pool);
            quotas.find_map(|it| it.defined_units().next())
        });
        unit.unwrap_or(UNIT_DEFAULT).into()
    }

    /// See `ClusterState::runs_out_at`.
    pub(crate) fn runs_out_at(
        self,
        quota: &str,
        usage: &RateUsage,
        now: Instant,
    ) -> Option<Instant> {
        let (rate, now) = (
            self.gates.definitions.quota_rate_of(&usage.window)?,
            now.max(self.gates.now()),
        );
        let hours = match rate.period()? {
            (_, Period::Day) => 1,
            (_, Period::Week | Period::Month) => 24,
        };
        if usage.remaining == 0 {
            return (usage.limit > 0).then_some(now);
        }
        if usage.used < usage.limit.div_ceil(EVIDENCE_DIVISOR) {
            return None;
        }
        let (start, used) =
            if let Some(tenant) = QuotaWindow::parse(&usage.window).and_then(|id| id.tenant) {
                // The history has only the largest tenants, so this is the mean pace of the period.
                let day = self.billing_day(quota, &tenant.into());
                (
                    self.gates
                        .definitions
                        .period_at(rate.period()?, day, now)
                        .start,
                    u128::from(usage.used),
                )
            } else {
                let reader = self.usage.reader(&pool_of(quota), Step::Hour)?;
                let start = Step::Hour.start_of(now).plus_us(-hours * 3_600 * SECOND_US);
                let start = start.max(reader.recorded_since(now));
                // The history still has what a reset or the end of a period took out of the budget.
                let used = reader.units(&rate.unit, start..now.plus_us(1));
                (start, u128::from(used.min(usage.used)))
            };
        let elapsed_us = now.since_us(start).max(PACE_US_MIN).cast_unsigned();
        let left_us = (u128::from(usage.remaining) * u128::from(elapsed_us)).checked_div(used)?;
        let at = now.plus_us(i64::try_from(left_us).ok()?);
        (at < usage.resets_at?).then_some(at)
    }
}
