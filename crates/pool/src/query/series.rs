//! Reads the usage history, and projects when a calendar rate runs out (S102–S104).

use crate::engine::Pool;
use crate::model::calendar::Period;
use crate::model::named_quota::pool_of;
use crate::model::series::{
    Counts, Peaks, Point, PointKey, Series, SeriesNumber, Step, Totals, round_down,
};
use crate::model::time::{Instant, SECOND_US};
use crate::parts::usage::Usage;
use crate::query::quotas::RateUsage;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Range;

/// Maximum number of tenants in a [`UsageHistory`].
const TENANTS_LISTED_MAX: usize = 100;

/// The shortest time over which a pace is measured, so that one early start is not a trend.
const PACE_US_MIN: i64 = 3_600 * SECOND_US;

/// Whether a tenant may be named. The others count as [`UsageHistory::other`].
pub type TenantFilter<'a> = &'a dyn Fn(&str) -> bool;

/// The length of the points of a [`UsageHistory`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

    fn step(self) -> Step {
        match self {
            Resolution::Minute => Step::Minute,
            Resolution::Hour | Resolution::Day => Step::Hour,
        }
    }
}

/// The sums and peaks of a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Figures {
    /// The sums.
    pub counts: Counts,
    /// The peaks.
    pub peaks: Peaks,
}

/// A range of the history of a pool or bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageHistory {
    /// The time from which the history is complete at this resolution.
    pub recorded_since: Instant,
    /// Every recorded period of the range and its start, oldest first.
    pub points: Vec<(Instant, Figures)>,
    /// All points together.
    pub total: Figures,
    /// The largest tenants of the range, largest first, if they were requested.
    pub tenants: Vec<(Arc<str>, Counts)>,
    /// The part of the total that `tenants` leaves.
    pub other: Counts,
}

/// One series at one step.
struct Reader<'a> {
    usage: &'a Usage,
    number: SeriesNumber,
    series: &'a Series,
    step: Step,
}

impl<'a> Reader<'a> {
    fn recorded_since(&self, now: Instant) -> Instant {
        self.series.since[self.step as usize].max(self.step.horizon(now))
    }

    /// The starts of the periods that overlap a range.
    fn periods(&self, range: Range<Instant>) -> impl DoubleEndedIterator<Item = Instant> + use<> {
        let (first, seconds) = (self.step.start_of(range.start), self.step.seconds());
        let length_us = range.end.since_us(first).cast_unsigned();
        let count = length_us.div_ceil(seconds * SECOND_US.cast_unsigned());
        (0..count).map(move |position| first.plus_s(position * seconds))
    }

    fn point(&self, at: Instant) -> Option<&'a Point> {
        let closed = |is_quota| {
            let key = PointKey {
                step: self.step,
                is_quota,
                at,
                series: self.number,
            };
            self.usage.closed_point(&key)
        };
        let open = self.series.open_at(self.step, at).map(|it| &it.point);
        open.or_else(|| closed(true)).or_else(|| closed(false))
    }

    /// The figures of each period, newest first. A quiet one has the levels that the next point
    /// found.
    fn figures(&self, range: Range<Instant>) -> impl Iterator<Item = (Instant, Figures)> {
        let mut later = self.periods(range.end..self.series.minute.plus_us(1));
        let next = later.find_map(|at| self.point(at));
        let mut levels = next.map_or(&self.series.levels, |point| &point.before);
        self.periods(range).rev().map(move |at| {
            let (counts, peaks) = match self.point(at) {
                Some(point) => {
                    levels = &point.before;
                    (point.counts.clone(), point.peaks.clone())
                }
                None => (Counts::default(), levels.peaks_from(at)),
            };
            (at, Figures { counts, peaks })
        })
    }

    fn largest_tenants(
        &self,
        range: Range<Instant>,
        total: &Counts,
        is_listed: TenantFilter<'_>,
    ) -> Vec<(Arc<str>, Counts)> {
        let mut sums: BTreeMap<&Arc<str>, Counts> = BTreeMap::new();
        for at in self.periods(range) {
            if self.series.open_at(self.step, at).is_some() {
                for (name, tracked) in self.usage.tracked_tenants(self.number, self.step) {
                    sums.entry(name).or_default().merge(&tracked.counts);
                }
            }
            for (name, counts) in self.point(at).iter().flat_map(|it| &it.tenants) {
                sums.entry(name).or_default().merge(counts);
            }
        }
        let mut sums = Vec::from_iter(sums.into_iter().filter(|(name, _)| is_listed(name)));
        sums.sort_by_cached_key(|(_, counts)| Reverse(counts.size_within(total)));
        let largest = sums.into_iter().take(TENANTS_LISTED_MAX);
        largest.map(|(name, it)| (Arc::clone(name), it)).collect()
    }
}

impl Pool {
    fn reader(&self, scope: &str, step: Step) -> Option<Reader<'_>> {
        let (number, series) = self.usage.series_named(scope)?;
        Some(Reader {
            usage: &self.usage,
            number,
            series,
            step,
        })
    }

    /// The periods of a pool or bucket that overlap a range, up to the one that contains `now`.
    /// `None` if it has no history.
    #[must_use]
    pub fn usage_history(
        &self,
        scope: &str,
        (range, resolution): (Range<Instant>, Resolution),
        tenants: Option<TenantFilter<'_>>,
        now: Instant,
    ) -> Option<UsageHistory> {
        let (reader, now) = (self.reader(scope, resolution.step())?, now.max(self.now()));
        let start_of = |at| round_down(at, resolution.seconds());
        let mut history = UsageHistory {
            recorded_since: reader.recorded_since(now),
            ..UsageHistory::default()
        };
        let start = start_of(range.start).max(reader.step.start_of(history.recorded_since));
        let end = start_of(range.end.plus_us(-1)).plus_s(resolution.seconds());
        let end = end.min(reader.step.start_of(now).plus_s(reader.step.seconds()));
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
        if let Some(is_listed) = tenants {
            history.tenants = reader.largest_tenants(start..end, &history.total.counts, is_listed);
        }
        history.other = history.total.counts.clone();
        for (_, counts) in &history.tenants {
            history.other.subtract(counts);
        }
        Some(history)
    }

    /// The pools and buckets that have a history, in name order.
    pub fn recorded_scopes(&self) -> impl Iterator<Item = &str> {
        self.usage.recorded_names()
    }

    /// The counters of a pool or bucket, if it has a history.
    #[must_use]
    pub fn usage_totals(&self, scope: &str) -> Option<&Totals> {
        Some(&self.reader(scope, Step::Hour)?.series.totals)
    }

    /// When a calendar rate of a quota is used up at its current pace, if that is before it resets
    /// (S103). `usage` is one of the quota's own rates, as of `now`.
    #[must_use]
    pub fn runs_out_at(&self, quota: &str, usage: &RateUsage, now: Instant) -> Option<Instant> {
        let (rate, now) = (
            self.definitions.quota_rate_of(&usage.window)?,
            now.max(self.now()),
        );
        let hours = match rate.period()? {
            (_, Period::Day) => 1,
            (_, Period::Week | Period::Month) => 24,
        };
        if usage.remaining == 0 {
            return (usage.limit > 0).then_some(now);
        }
        let reader = self.reader(&pool_of(quota), Step::Hour)?;
        let start = Step::Hour.start_of(now).plus_us(-hours * 3_600 * SECOND_US);
        let start = start.max(reader.recorded_since(now));
        let points = reader.periods(start..now.plus_us(1));
        let amounts = points.filter_map(|at| Some(reader.point(at)?.counts.units_of(&rate.unit)));
        let used: u128 = amounts.map(u128::from).sum();
        let elapsed_us = now.since_us(start).max(PACE_US_MIN).cast_unsigned();
        let left_us = (u128::from(usage.remaining) * u128::from(elapsed_us)).checked_div(used)?;
        let at = now.plus_us(i64::try_from(left_us).ok()?);
        (at < usage.resets_at?).then_some(at)
    }
}
