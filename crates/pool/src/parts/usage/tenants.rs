//! Finds the largest tenants of a period in bounded space (S104).
//!
//! This is the Space-Saving algorithm, with evictions in batches. A tenant's estimate is its weight
//! plus the highest estimate that was evicted before it arrived, so a late but steady tenant
//! overtakes early ones that have stopped. Only counted activity is reported, never the estimate.

use crate::collections::prefixed::Prefixed;
use crate::model::format::Features;
use crate::model::series::{
    Activity, Counts, SeriesNumber, Step, TENANT_ROWS_MAX, TENANTS_KEPT_MAX, TENANTS_TRACKED_MAX,
    TrackedTenant,
};
use crate::parts::usage::Usage;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// How many tenants an open point tracks from format 4, while half of all rows are free.
const TENANTS_TRACKED_WITH_ROOM_MAX: u32 = 2_048;

impl Usage {
    /// Adds activity to a tenant of an open point.
    pub(super) fn track_activity(
        &mut self,
        (number, step): (SeriesNumber, Step),
        tenant: &Arc<str>,
        activity: &Activity<'_>,
        features: Features,
    ) {
        let key = (number, step, Prefixed::new(Arc::clone(tenant)));
        let add = |it: &mut TrackedTenant| it.counts.add(activity);
        if self
            .tables
            .series_tenants
            .change_and_seal(&key, add)
            .is_some()
        {
            return;
        }
        let mut counts = Counts::default();
        counts.add(activity);
        if counts.weight() > 0
            && let Some(floor) = self.make_room_for_tenant(number, step, features)
        {
            let row = TrackedTenant { floor, counts };
            self.tables.series_tenants.insert(key, row);
        }
    }

    /// Makes room to track one more tenant, and returns its Space-Saving error bound. `None` if
    /// other series use all the room.
    fn make_room_for_tenant(
        &mut self,
        number: SeriesNumber,
        step: Step,
        features: Features,
    ) -> Option<u64> {
        let open = self.tables.series.get(&number)?.open[step as usize].as_ref()?;
        let (mut tracked, mut floor) = (open.tracked, open.floor);
        let all = self.tables.series_tenants.len();
        let has_room = features.tracks_more_tenants() && all < TENANT_ROWS_MAX / 2;
        let tracked_max = if has_room {
            TENANTS_TRACKED_WITH_ROOM_MAX
        } else {
            TENANTS_TRACKED_MAX
        };
        if tracked >= tracked_max || all >= TENANT_ROWS_MAX {
            if (tracked as usize) < 2 * TENANTS_KEPT_MAX {
                return None;
            }
            let rows = self.tracked_tenants(number, step);
            let estimate = |it: &TrackedTenant| it.floor.saturating_add(it.counts.weight());
            // The position stands for the name, which is slower to compare.
            let mut rows = Vec::from_iter(
                rows.enumerate()
                    .map(|(position, (name, row))| (estimate(row), position, name)),
            );
            let half = rows.len() / 2;
            let (smallest, ..) = rows.select_nth_unstable(half);
            for (estimate, name) in Vec::from_iter(
                smallest
                    .iter()
                    .map(|(estimate, _, name)| (*estimate, Arc::clone(name))),
            ) {
                self.tables
                    .series_tenants
                    .remove(&(number, step, Prefixed::new(name)));
                (tracked, floor) = (tracked - 1, floor.max(estimate));
            }
        }
        self.tables.series.change(&number, |series| {
            if let Some(open) = &mut series.open[step as usize] {
                (open.tracked, open.floor) = (tracked + 1, floor);
            }
        });
        Some(floor)
    }

    /// Removes the tenants of an open point.
    pub(super) fn take_tenants(
        &mut self,
        number: SeriesNumber,
        step: Step,
    ) -> Vec<(Arc<str>, Counts)> {
        let names = self.tracked_tenants(number, step);
        let names = Vec::from_iter(names.map(|(name, _)| Arc::clone(name)));
        let rows = names.into_iter().filter_map(|name| {
            let key = (number, step, Prefixed::new(Arc::clone(&name)));
            let row = self.tables.series_tenants.remove(&key)?;
            Some((name, row.counts))
        });
        rows.collect()
    }

    /// Removes the tenants of an open point, and returns those that its closed form names.
    pub(super) fn take_largest_tenants(
        &mut self,
        number: SeriesNumber,
        step: Step,
        total: &Counts,
    ) -> Vec<(Arc<str>, Counts)> {
        let mut tenants = self.take_tenants(number, step);
        tenants.sort_by_cached_key(|(_, counts)| Reverse(counts.size_within(total)));
        tenants.truncate(TENANTS_KEPT_MAX);
        tenants.shrink_to_fit();
        tenants
    }

    /// The tenants of an open point, in name order.
    pub(crate) fn tracked_tenants(
        &self,
        number: SeriesNumber,
        step: Step,
    ) -> impl Iterator<Item = (&Arc<str>, &TrackedTenant)> {
        let rows = self
            .tables
            .series_tenants
            .range((number, step, Prefixed::default())..);
        rows.map_while(move |((of, at, name), it)| {
            (*of == number && *at == step).then_some((name.text(), it))
        })
    }
}
