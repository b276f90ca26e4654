//! Each tenant's totals by day on format 4. The ledger takes them over (S130, S155).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Usage;
use crate::collections::prefixed::Prefixed;
use crate::model::named_quota::pool_of;
use crate::model::series::{Activity, Counts, Step, UsageDay};
use crate::model::time::Instant;
use crate::model::time_change::Rewind;

/// How many tenants of a quota have a total on one day.
pub(crate) const TENANTS_PER_DAY_MAX: u32 = 10_000;
const TOTALS_MAX: usize = 1_000_000;
/// More than the commands of an entry add.
const REMOVED_PER_ENTRY_MAX: usize = 2_000;

type TenantTotals = Vec<(Arc<str>, Counts)>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DayIndex {
    /// The days of each quota, oldest first.
    kept: BTreeMap<Box<str>, Vec<u64>>,
    dropped: BTreeSet<u64>,
}

/// The rest of the day from the hour of `at`. It is in whole hours, so that daily and hourly sums
/// agree.
fn rest_of_day(at: Instant, midnight_after: impl FnOnce(Instant) -> Instant) -> (Instant, Instant) {
    let start = Step::Hour.start_of(at);
    let end = Step::Hour.start_of(midnight_after(start.plus_s(3_600).plus_us(-1)));
    (start, end)
}

impl Usage {
    pub(crate) fn days_of(
        &self,
        quota: &str,
    ) -> impl DoubleEndedIterator<Item = (u64, &UsageDay)> + use<'_> {
        let numbers = self.days.kept.get(quota).into_iter().flatten();
        numbers.filter_map(|number| Some((*number, self.tables.days.get(number)?)))
    }

    pub(crate) fn daily_totals(&self, day: u64) -> impl Iterator<Item = (&Arc<str>, &Counts)> {
        let rows = self
            .tables
            .daily_totals
            .range((day, Prefixed::new(Arc::default()))..);
        rows.map_while(move |((of, tenant), counts)| {
            (*of == day).then_some((tenant.text(), counts))
        })
    }

    pub(crate) fn daily_total(&self, day: u64, tenant: &Arc<str>) -> Option<&Counts> {
        self.tables
            .daily_totals
            .get(&(day, Prefixed::new(Arc::clone(tenant))))
    }

    /// Adds activity to the day that contains `at`, before it is added to the hour.
    /// `midnight_after` finds the end of a new day.
    pub(crate) fn add_to_day(
        &mut self,
        quota: &str,
        at: Instant,
        tenant: &Arc<str>,
        activity: &Activity<'_>,
        midnight_after: impl FnOnce(Instant) -> Instant,
    ) {
        let found = self
            .days_of(quota)
            .rfind(|(_, day)| day.start <= at)
            .filter(|(_, day)| at < day.end)
            .map(|(number, day)| (number, day.tenants));
        let key = |day| (day, Prefixed::new(Arc::clone(tenant)));
        if let Some((day, tenants)) = found {
            let counted = self
                .tables
                .daily_totals
                .change(&key(day), |counts| counts.add(activity));
            if counted.is_some() || tenants >= TENANTS_PER_DAY_MAX {
                return;
            }
        }
        // A settlement only corrects a start that was counted.
        if activity.starts == 0 && !activity.units.is_empty() {
            return;
        }
        let day = found.map_or_else(|| self.open_day(quota, at, midnight_after), |(day, _)| day);
        let known = self.tables.daily_totals.remove(&key(day));
        self.tables
            .days
            .change(&day, |day| day.tenants += u32::from(known.is_none()));
        let mut counts = known.unwrap_or_default();
        counts.add(activity);
        self.tables.daily_totals.insert(key(day), counts);
    }

    fn open_day(
        &mut self,
        quota: &str,
        at: Instant,
        midnight_after: impl FnOnce(Instant) -> Instant,
    ) -> u64 {
        let (start, end) = rest_of_day(at, midnight_after);
        let number = self
            .tables
            .days
            .iter()
            .next_back()
            .map_or(0, |(last, _)| last + 1);
        // The hour may have begun before the quota existed, or before the upgrade to format 4.
        let series = self.series_named(&pool_of(quota)).into_iter();
        let earlier = series.flat_map(|(series, _)| self.tracked_tenants(series, Step::Hour));
        let earlier = Vec::from_iter(
            earlier.map(|(name, tracked)| (Arc::clone(name), tracked.counts.clone())),
        );
        let tenants = earlier.len() as u32;
        for (name, counts) in earlier {
            self.tables
                .daily_totals
                .insert((number, Prefixed::new(name)), counts);
        }
        self.tables.days.insert(
            number,
            UsageDay {
                quota: quota.into(),
                start,
                end,
                tenants,
            },
        );
        self.days.kept.entry(quota.into()).or_default().push(number);
        number
    }

    /// Removes up to `most` totals of a quota's oldest day, and returns them with the start of that day.
    pub(crate) fn take_daily_totals(
        &mut self,
        quota: &str,
        most: usize,
    ) -> Option<(Instant, TenantTotals)> {
        let (day, start) = self
            .days_of(quota)
            .next()
            .map(|(day, it)| (day, it.start))?;
        let totals = self.daily_totals(day).take(most);
        let totals = Vec::from_iter(totals.map(|(name, it)| (Arc::clone(name), it.clone())));
        for (name, _) in &totals {
            let key = (day, Prefixed::new(Arc::clone(name)));
            self.tables.daily_totals.remove(&key);
        }
        if totals.len() < most {
            self.drop_oldest_day(quota);
            self.tables.days.remove(&day);
            self.days.dropped.remove(&day);
        }
        Some((start, totals))
    }

    pub(super) fn sweep_days(&mut self, now: Instant) {
        let Some(day) = self
            .days
            .dropped
            .first()
            .copied()
            .or_else(|| self.drop_day(now))
        else {
            return;
        };
        let tenants = Vec::from_iter(
            self.daily_totals(day)
                .take(REMOVED_PER_ENTRY_MAX)
                .map(|(tenant, _)| Arc::clone(tenant)),
        );
        if tenants.len() < REMOVED_PER_ENTRY_MAX {
            self.tables.days.remove(&day);
            self.days.dropped.remove(&day);
        }
        for tenant in tenants {
            self.tables
                .daily_totals
                .remove(&(day, Prefixed::new(tenant)));
        }
    }

    /// Drops a day that has expired, or beyond the limit the oldest of the quota with the most totals.
    fn drop_day(&mut self, now: Instant) -> Option<u64> {
        let (_, oldest) = self.tables.days.iter().next()?;
        let quota = if oldest.end <= Step::Hour.horizon(now) {
            oldest.quota.clone()
        } else if self.tables.daily_totals.len() > TOTALS_MAX {
            self.days
                .kept
                .keys()
                .max_by_key(|quota| self.days_of(quota).map(|(_, day)| day.tenants).sum::<u32>())?
                .clone()
        } else {
            return None;
        };
        self.drop_oldest_day(&quota)
    }

    fn drop_oldest_day(&mut self, quota: &str) -> Option<u64> {
        let days = self.days.kept.get_mut(quota)?;
        let number = days.remove(0);
        if days.is_empty() {
            self.days.kept.remove(quota);
        }
        self.tables.days.change(&number, |day| day.tenants = 0);
        self.days.dropped.insert(number);
        Some(number)
    }

    /// Moves the days that lie in the future after a change of the time into the present.
    pub(super) fn rewind_days(
        &mut self,
        rewind: Rewind,
        midnight_after: impl Fn(&str, Instant) -> Instant,
    ) {
        let days = self.tables.days.iter();
        let future = days.filter(|(_, day)| day.tenants > 0 && day.start > rewind.to);
        for (number, quota) in
            Vec::from_iter(future.map(|(number, day)| (*number, day.quota.clone())))
        {
            let today = self
                .days_of(&quota)
                .find(|(_, day)| (day.start..day.end).contains(&rewind.to));
            if let Some((today, _)) = today {
                self.merge_day(number, today);
            } else {
                let hours = rest_of_day(rewind.to, |at| midnight_after(&quota, at));
                self.tables
                    .days
                    .change(&number, |day| (day.start, day.end) = hours);
            }
        }
    }

    /// Adds a day's totals to another day, and leaves it to be swept.
    fn merge_day(&mut self, from: u64, into: u64) {
        let totals = self.daily_totals(from);
        let totals =
            Vec::from_iter(totals.map(|(name, counts)| (Arc::clone(name), counts.clone())));
        let mut tenants = self.tables.days.get(&into).map_or(0, |day| day.tenants);
        for (name, counts) in totals {
            let (rows, key) = (&mut self.tables.daily_totals, (into, Prefixed::new(name)));
            if rows.change(&key, |sum| sum.merge(&counts)).is_none()
                && tenants < TENANTS_PER_DAY_MAX
            {
                rows.insert(key, counts);
                tenants += 1;
            }
        }
        self.tables.days.change(&into, |day| day.tenants = tenants);
        self.tables.days.change(&from, |day| day.tenants = 0);
    }

    pub(super) fn derive_day_index(&self) -> DayIndex {
        let mut index = DayIndex::default();
        for (number, day) in self.tables.days.iter() {
            if day.tenants == 0 {
                index.dropped.insert(*number);
            } else {
                index
                    .kept
                    .entry(day.quota.clone())
                    .or_default()
                    .push(*number);
            }
        }
        index
    }
}
