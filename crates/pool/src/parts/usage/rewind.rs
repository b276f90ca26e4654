//! When the cluster's time goes back, moves what was recorded in the future into the present (S139).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Usage;
use crate::collections::prefixed::Prefixed;
use crate::model::series::{
    Counts, OpenPoint, SeriesNumber, Step, TENANTS_KEPT_MAX, TrackedTenant,
};
use crate::model::time::Instant;
use crate::model::time_change::Rewind;

type Tenants = BTreeMap<Arc<str>, Counts>;

impl Usage {
    /// `midnight_after` finds the end of a quota's day.
    pub(crate) fn rewind(
        &mut self,
        rewind: Rewind,
        midnight_after: impl Fn(&str, Instant) -> Instant,
    ) {
        for number in Vec::from_iter(self.tables.series.iter().map(|(number, _)| *number)) {
            self.rewind_series(number, rewind);
        }
        self.merge_points_from(rewind.to);
        self.rewind_days(rewind, midnight_after);
        self.rebuild_indexes();
    }

    fn rewind_series(&mut self, number: SeriesNumber, rewind: Rewind) {
        for step in Step::ALL {
            self.close_point(number, step);
        }
        self.change_series(number, |series| {
            series.created_at = series.created_at.min(rewind.to);
            series.minute = series.minute.min(Step::Minute.start_of(rewind.to));
            for step in Step::ALL {
                // Points that expired under the wrong date must not read as idle periods.
                let since = &mut series.since[step as usize];
                *since = step
                    .horizon(rewind.from)
                    .max(*since)
                    .min(step.start_of(rewind.to));
            }
            for level in &mut series.levels.rates {
                rewind.shift([&mut level.at, &mut level.until]);
            }
        });
    }

    /// Makes each series' open minute and hour the sum of its closed points from `now` on.
    fn merge_points_from(&mut self, now: Instant) {
        let keys = self.tables.series_points.iter().map(|(key, _)| *key);
        let mut sums: BTreeMap<_, (OpenPoint, Tenants)> = BTreeMap::new();
        for key in Vec::from_iter(keys.filter(|key| key.at >= key.step.start_of(now))) {
            let point = self.tables.series_points.remove(&key).unwrap_or_default();
            let (sum, tenants) = sums.entry((key.series, key.step)).or_default();
            sum.point.counts.merge(&point.counts);
            sum.point.peaks.merge(&point.peaks);
            for (name, counts) in point.tenants {
                tenants.entry(name).or_default().merge(&counts);
            }
        }
        for ((number, step), (mut sum, tenants)) in sums {
            let mut tenants = Vec::from_iter(tenants);
            tenants.sort_by_key(|(_, counts)| counts.size_within(&sum.point.counts));
            let largest = tenants.into_iter().rev().take(TENANTS_KEPT_MAX);
            sum.tracked = largest.len() as u32;
            let reopened = self.tables.series.change(&number, |series| {
                series.open[step as usize] = Some(sum);
            });
            for (name, counts) in largest.filter(|_| reopened.is_some()) {
                let key = (number, step, Prefixed::new(name));
                self.tables
                    .series_tenants
                    .insert(key, TrackedTenant { floor: 0, counts });
            }
        }
    }
}
