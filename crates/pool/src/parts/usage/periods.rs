//! Opens, fills, closes and drops the points of a series (S102, S104).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::model::format::Features;
use crate::model::series::{
    Activity, Counts, IDLE_S_MIN, OTHER_SERIES_MAX, OpenPoint, POINT_BYTES_MAX, Point, PointKey,
    Series, SeriesNumber, Step,
};
use crate::model::time::{Instant, SECOND_US};
use crate::parts::usage::Usage;
use crate::parts::usage::index::Listing;

/// Maximum number of idle series closed, and of dead ones removed, per entry.
const SERIES_SWEPT_MAX: usize = 16;

/// Maximum number of expired points removed per entry from each group.
const POINTS_SWEPT_MAX: usize = 256;

impl Usage {
    /// Updates a series and its position in the index.
    pub(super) fn change_series<R>(
        &mut self,
        number: SeriesNumber,
        change: impl FnOnce(&mut Series) -> R,
    ) -> Option<R> {
        let (before, result, after) = self
            .tables
            .series
            .change(&number, |series| {
                (Listing::of(series), change(series), Listing::of(series))
            })
            .required()?;
        if before != after {
            self.index.unlist(number, before);
            self.index.list(number, after);
        }
        Some(result)
    }

    /// Gives a series open points for the current minute and hour.
    pub(crate) fn open_periods(&mut self, number: SeriesNumber, now: Instant) {
        let Some(series) = self.tables.series.get(&number).required() else {
            return;
        };
        if series.open_at(Step::Minute, now).is_some() {
            return;
        }
        let latest = series.minute;
        for step in Step::ALL {
            if step.start_of(latest) != step.start_of(now) {
                self.close_point(number, step);
            }
        }
        self.change_series(number, |series| {
            series.minute = Step::Minute.start_of(now);
            for step in Step::ALL {
                series.open[step as usize].get_or_insert_with(|| OpenPoint {
                    point: Point {
                        peaks: series.levels.peaks_from(step.start_of(now)),
                        before: series.levels.clone(),
                        ..Point::default()
                    },
                    ..OpenPoint::default()
                });
            }
        });
    }

    pub(super) fn close_point(&mut self, number: SeriesNumber, step: Step) {
        let taken = self.change_series(number, |series| {
            let key = PointKey {
                step,
                is_quota: series.is_quota,
                at: step.start_of(series.minute),
                series: number,
            };
            Some((key, series.open[step as usize].take()?.point))
        });
        if let Some((key, mut point)) = taken.flatten() {
            point.tenants = self.take_largest_tenants(number, step, &point.counts);
            self.insert_point(key, Box::new(point));
        }
    }

    fn insert_point(&mut self, key: PointKey, point: Box<Point>) {
        self.index.add_point(&key, &point);
        self.tables.series_points.insert(key, point);
    }

    fn remove_point(&mut self, key: &PointKey) -> Option<Box<Point>> {
        let point = self.tables.series_points.remove(key)?;
        self.index.remove_point(key, &point);
        Some(point)
    }

    /// Adds activity to the minute and hour that contain `at`. The series must be touched.
    pub(crate) fn add_activity(
        &mut self,
        number: SeriesNumber,
        (at, tenant): (Instant, Option<&Arc<str>>),
        activity: &Activity<'_>,
        features: Features,
    ) {
        let Some(are_open) = self.add_to_totals(number, at, activity) else {
            return;
        };
        for (step, is_open) in Step::ALL.into_iter().zip(are_open) {
            match (is_open, tenant) {
                (true, Some(tenant)) => {
                    self.track_activity((number, step), tenant, activity, features);
                }
                (true, None) => {}
                (false, _) => self.correct_point(number, step, (at, tenant), activity),
            }
        }
    }

    /// Returns whether the minute and the hour are still open, unless the activity is not counted.
    fn add_to_totals(
        &mut self,
        number: SeriesNumber,
        at: Instant,
        activity: &Activity<'_>,
    ) -> Option<[bool; 2]> {
        // Only starts are deferred, because they all have the entry's time and never subtract.
        let mut pending = self.pending_totals.as_mut().filter(|_| activity.starts > 0);
        if let Some(pending) = &mut pending
            && let Some((_, counts)) = pending.iter_mut().find(|(known, _)| *known == number)
        {
            counts.add(activity);
            return Some([true; 2]);
        }
        let are_open = self.tables.series.change(&number, |series| {
            // A start that was not counted is not corrected either.
            if at < series.created_at {
                return None;
            }
            series.totals.add(activity);
            Some(Step::ALL.map(|step| {
                let is_latest = at >= series.minute || at >= step.start_of(series.minute);
                let open = series.open[step as usize].as_mut().filter(|_| is_latest);
                open.map(|open| open.point.counts.add(activity)).is_some()
            }))
        });
        let are_open = are_open.required()??;
        if let Some(pending) = pending.filter(|_| are_open == [true; 2]) {
            pending.push((number, Counts::default()));
        }
        Some(are_open)
    }

    /// Sums the starts of each series, until [`Usage::flush_totals`] stores them.
    pub(crate) fn defer_totals(&mut self) {
        self.pending_totals = Some(Vec::new());
    }

    pub(crate) fn flush_totals(&mut self) {
        for (number, counts) in self.pending_totals.take().unwrap_or_default() {
            let units = Vec::from_iter(
                counts
                    .units
                    .iter()
                    .map(|(unit, sum)| (&**unit, sum.cast_signed())),
            );
            let starts = Activity {
                starts: counts.starts,
                units: &units,
                ..Activity::default()
            };
            let flushed = self.tables.series.change(&number, |series| {
                series.totals.add(&starts);
                for open in series.open.iter_mut().flatten() {
                    open.point.counts.merge(&counts);
                }
            });
            flushed.required();
        }
    }

    fn correct_point(
        &mut self,
        series: SeriesNumber,
        step: Step,
        (at, tenant): (Instant, Option<&Arc<str>>),
        activity: &Activity<'_>,
    ) {
        for is_quota in [true, false] {
            let key = PointKey {
                step,
                is_quota,
                at: step.start_of(at),
                series,
            };
            if let Some(mut point) = self.remove_point(&key) {
                point.counts.add(activity);
                let mut tenants = point.tenants.iter_mut();
                if let Some((_, counts)) = tenants.find(|(name, _)| Some(name) == tenant) {
                    counts.add(activity);
                }
                self.insert_point(key, point);
            }
        }
    }

    /// Whether a series without a quota may be added, if necessary in place of an idle one.
    pub(super) fn make_room_for_series(&mut self, now: Instant) -> bool {
        self.index.others.len() < OTHER_SERIES_MAX
            || self.remove_series_idle_before(idle_horizon(now))
    }

    /// Removes the series without a quota or jobs that has been idle the longest, if its last
    /// minute precedes `horizon`. Its closed points are left to expire.
    fn remove_series_idle_before(&mut self, horizon: Instant) -> bool {
        let first = self.index.others.first().copied();
        let Some((false, _, number)) = first.filter(|(_, minute, _)| *minute < horizon) else {
            return false;
        };
        if let Some(series) = self.tables.series.remove(&number) {
            self.index.unlist(number, Listing::of(&series));
            self.index.names.remove(&series.name);
        }
        for step in Step::ALL {
            self.take_tenants(number, step);
        }
        true
    }

    /// Closes the points of idle series, and removes what has expired or exceeds a limit (S104).
    pub(crate) fn sweep(&mut self, now: Instant) {
        for _ in 0..SERIES_SWEPT_MAX {
            let first = self.index.open.first().copied();
            let Some((_, number)) = first.filter(|it| it.0 < Step::Hour.start_of(now)) else {
                break;
            };
            for step in Step::ALL {
                self.close_point(number, step);
            }
        }
        for _ in 0..SERIES_SWEPT_MAX {
            // The series of a deleted quota joins the others, which can put them over their limit.
            let horizon = if self.index.others.len() > OTHER_SERIES_MAX {
                idle_horizon(now)
            } else {
                Step::Hour.horizon(now)
            };
            if !self.remove_series_idle_before(horizon) {
                break;
            }
        }
        for step in Step::ALL {
            self.expire_points(step, false, now);
            self.expire_points(step, true, now);
        }
        self.sweep_days(now);
        self.shrink_history(POINT_BYTES_MAX);
    }

    fn oldest_point(&self, step: Step, is_quota: bool) -> Option<PointKey> {
        let first = PointKey {
            step,
            is_quota,
            at: Instant::EPOCH,
            series: SeriesNumber(0),
        };
        let (key, _) = self.tables.series_points.range(first..).next()?;
        (key.step == step && key.is_quota == is_quota).then_some(*key)
    }

    fn expire_points(&mut self, step: Step, is_quota: bool, now: Instant) {
        let horizon = step.horizon(now);
        for _ in 0..POINTS_SWEPT_MAX {
            match self.oldest_point(step, is_quota) {
                Some(key) if key.at < horizon => self.remove_point(&key),
                _ => break,
            };
        }
    }

    pub(crate) fn closed_bytes(&self) -> u64 {
        self.index.bytes()
    }

    /// Drops the oldest points of the largest group until the rest fit. The work is proportional
    /// to what the entry has added.
    pub(crate) fn shrink_history(&mut self, bytes_max: u64) {
        while self.closed_bytes() > bytes_max
            && let Some((_, step, is_quota)) = self.index.groups().max()
            && let Some(key) = self.oldest_point(step, is_quota)
        {
            self.remove_point(&key);
            self.tables.series.change(&key.series, |series| {
                let since = &mut series.since[step as usize];
                *since = key.at.plus_s(step.seconds()).max(*since);
            });
        }
    }
}

/// A series whose last minute precedes this time may be replaced.
fn idle_horizon(now: Instant) -> Instant {
    Step::Minute
        .start_of(now)
        .plus_us(-IDLE_S_MIN.cast_signed() * SECOND_US)
}
