//! Reads the points of one series, and what its tenants used.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::ops::Range;

use super::Usage;
use crate::model::id::ScopeId;
use crate::model::series::{
    Counts, Point, PointKey, Series, SeriesNumber, Step, TENANTS_KEPT_MAX, UsageDay,
};
use crate::model::time::{Instant, SECOND_US};

/// One series at one step.
pub(crate) struct Reader<'a> {
    usage: &'a Usage,
    number: SeriesNumber,
    pub(crate) series: &'a Series,
    pub(crate) step: Step,
}

impl<'a> Reader<'a> {
    pub(crate) fn recorded_since(&self, now: Instant) -> Instant {
        self.series.since[self.step as usize].max(self.step.horizon(now))
    }

    /// The starts of the periods that overlap a range.
    pub(crate) fn periods(
        &self,
        range: Range<Instant>,
    ) -> impl DoubleEndedIterator<Item = Instant> + use<> {
        let (first, seconds) = (self.step.start_of(range.start), self.step.seconds());
        let length_us = range.end.since_us(first).cast_unsigned();
        let count = length_us.div_ceil(seconds * SECOND_US.cast_unsigned());
        (0..count).map(move |position| first.plus_s(position * seconds))
    }

    pub(crate) fn point(&self, at: Instant) -> Option<&'a Point> {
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

    pub(crate) fn units(&self, unit: &str, range: Range<Instant>) -> u64 {
        self.periods(range)
            .filter_map(|at| Some(self.point(at)?.counts.units_of(unit)))
            .fold(0, u64::saturating_add)
    }

    /// The days with all their activity inside a range.
    fn whole_days(&self, range: &Range<Instant>) -> impl Iterator<Item = (u64, &'a UsageDay)> {
        let quota = ScopeId::parse(&self.series.name).and_then(ScopeId::capacity_key);
        let latest = self.series.minute.plus_us(1);
        self.usage
            .days_of(quota.unwrap_or_default())
            .filter(move |(_, day)| {
                range.start <= day.start.max(self.series.created_at)
                    && day.start < range.end
                    && day.end.min(latest) <= range.end
            })
    }

    /// Whether a period that no daily totals cover had more tenants than it names.
    pub(crate) fn lacks_tenants(&self, range: &Range<Instant>) -> bool {
        self.periods(range.clone()).any(|at| {
            let is_cut = match self.series.open_at(self.step, at) {
                Some(open) => open.floor > 0,
                None => self.point(at).is_some_and(|point| {
                    let named = point.tenants.iter().map(|(_, it)| it.weight());
                    point.tenants.len() == TENANTS_KEPT_MAX
                        && named.fold(0, u64::saturating_add) < point.counts.weight()
                }),
            };
            is_cut
                && !self
                    .whole_days(range)
                    .any(|(_, day)| (day.start..day.end).contains(&at))
        })
    }

    /// The sums of all tenants, or of one. Daily totals are complete, so a point counts only where they
    /// do not apply.
    pub(crate) fn tenants(
        &self,
        range: &Range<Instant>,
        only: Option<&'a Arc<str>>,
    ) -> BTreeMap<&'a Arc<str>, Counts> {
        let mut sums = BTreeMap::<_, Counts>::new();
        let mut add = |(name, counts)| sums.entry(name).or_default().merge(counts);
        for (day, _) in self.whole_days(range) {
            match only {
                Some(name) => only
                    .zip(self.usage.daily_total(day, name))
                    .into_iter()
                    .for_each(&mut add),
                None => self.usage.daily_totals(day).for_each(&mut add),
            }
        }
        for at in self.periods(range.clone()) {
            let Some(point) = self.point(at) else {
                continue;
            };
            let day = self
                .whole_days(range)
                .find(|(_, day)| (day.start..day.end).contains(&at));
            let open = self
                .series
                .open_at(self.step, at)
                .into_iter()
                .flat_map(|_| self.usage.tracked_tenants(self.number, self.step));
            let closed = point.tenants.iter().map(|(name, counts)| (name, counts));
            closed
                .chain(open.map(|(name, tracked)| (name, &tracked.counts)))
                .filter(|(name, _)| only.is_none_or(|only| only == *name))
                .filter(|(name, _)| {
                    day.is_none_or(|(day, _)| self.usage.daily_total(day, name).is_none())
                })
                .for_each(&mut add);
        }
        sums
    }
}

impl Usage {
    pub(crate) fn reader(&self, scope: &str, step: Step) -> Option<Reader<'_>> {
        let (number, series) = self.series_named(scope)?;
        Some(Reader {
            usage: self,
            number,
            series,
            step,
        })
    }
}
