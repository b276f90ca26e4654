//! Stores what was charged under each usage ID, and chooses which to forget (S162).

use super::{Index, Ledger, ROW_BYTES};
use crate::collections::digest::hash_of;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::ledger::{
    DeferredUsage, UsageKey, charged_usage_key, scoped_usage_key, usage_key,
};
use crate::model::time::Instant;

/// Vendors keep results for 30 days, and the ledger keeps single days for 40.
const USAGE_KEPT_S: u64 = 35 * 86_400;
/// The IDs take at most this fraction of the memory budget.
const BUDGET_DIVISOR: u64 = 16;
/// How many other owners' records of an ID a lookup compares. Part of the format.
const COMPARED_MAX: usize = 64;
const USAGE_BYTES: usize = 2 * ROW_BYTES;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DeferredIndex {
    by_age: SortedSet<(Instant, UsageKey)>,
    /// Keyed by the hash of the quota's name, like the fields below.
    by_quota: SortedSet<(u64, Instant, UsageKey)>,
    counts: SortedMap<u64, usize>,
    by_count: SortedSet<(usize, u64)>,
    unsettled: SortedMap<u64, usize>,
}

/// Returns the new count, unless it is 0 and thus removed.
fn add(counts: &mut SortedMap<u64, usize>, quota: u64, change: isize) -> Option<usize> {
    let count = counts
        .remove(&quota)
        .unwrap_or(0)
        .checked_add_signed(change)
        .filter(|count| *count > 0)?;
    counts.insert(quota, count);
    Some(count)
}

impl Index {
    pub(super) fn toggle_usage(&mut self, key: UsageKey, usage: &DeferredUsage, is_stored: bool) {
        let (index, quota) = (&mut self.deferred, hash_of(&*usage.quota));
        index.by_age.toggle((usage.at, key), is_stored);
        index.by_quota.toggle((quota, usage.at, key), is_stored);
        let sign = if is_stored { 1 } else { -1 };
        if usage.estimate.is_some() {
            add(&mut index.unsettled, quota, sign);
        }
        let before = index.counts.get(&quota).copied();
        let after = add(&mut index.counts, quota, sign);
        index.by_count.reschedule(quota, before, after);
        self.bytes = self
            .bytes
            .saturating_add_signed(sign * USAGE_BYTES.cast_signed());
    }
}

impl Ledger {
    pub(crate) fn usage(&self, key: UsageKey) -> Option<&DeferredUsage> {
        self.tables.deferred.get(&key)
    }

    /// The records of an ID: those of the given quota and tenant, and then the others. Each comes with whether
    /// a charge created it.
    pub(crate) fn records_of_usage(
        &self,
        id: &str,
        quota: &str,
        tenant: Option<&str>,
    ) -> impl Iterator<Item = (UsageKey, &DeferredUsage, bool)> + use<'_> {
        let first = usage_key(id);
        let direct = [
            scoped_usage_key(first, quota, tenant),
            charged_usage_key(first, quota, tenant),
            first,
        ];
        let direct = direct
            .into_iter()
            .filter_map(|key| Some((key, self.usage(key)?)));
        let others = self
            .tables
            .deferred
            .range((first.0, 0)..=(first.0, u64::MAX));
        let others = others.take(COMPARED_MAX).map(|(key, usage)| (*key, usage));
        direct.chain(others).filter_map(move |(key, usage)| {
            let (quota, tenant) = (&*usage.quota, usage.tenant.as_deref());
            let is_charged = key == charged_usage_key(first, quota, tenant);
            // Another ID can have the same first hash.
            let is_of_id =
                is_charged || key == first || key == scoped_usage_key(first, quota, tenant);
            is_of_id.then_some((key, usage, is_charged))
        })
    }

    /// Where a new record of a completion is stored, and before format 8 also that of a charge.
    pub(crate) fn free_usage_key(&self, id: &str, quota: &str, tenant: Option<&str>) -> UsageKey {
        let first = usage_key(id);
        match self.usage(first) {
            Some(_) => scoped_usage_key(first, quota, tenant),
            None => first,
        }
    }

    /// How many of a quota's own IDs have only an estimate.
    pub(crate) fn unsettled_usage(&self, quota: &str) -> usize {
        self.index
            .deferred
            .unsettled
            .get(&hash_of(quota))
            .copied()
            .unwrap_or(0)
    }

    /// A quota's own IDs from this time on, newest first.
    pub(crate) fn usage_since(
        &self,
        quota: &str,
        since: Instant,
    ) -> impl Iterator<Item = &DeferredUsage> + use<'_> {
        let quota = hash_of(quota);
        let range = (quota, since, (0, 0))..=(quota, since.plus_us(i64::MAX), (u64::MAX, u64::MAX));
        self.index
            .deferred
            .by_quota
            .range(range)
            .rev()
            .filter_map(|(.., key)| self.usage(*key))
    }

    pub(crate) fn store_usage(&mut self, key: UsageKey, usage: DeferredUsage) {
        self.take_usage(key);
        self.index.toggle_usage(key, &usage, true);
        self.tables.deferred.insert(key, usage);
    }

    fn take_usage(&mut self, key: UsageKey) -> Option<DeferredUsage> {
        let usage = self.tables.deferred.remove(&key)?;
        self.index.toggle_usage(key, &usage, false);
        Some(usage)
    }

    /// Removes an expired ID, or if there are too many, the oldest of the quota that has the most.
    pub(crate) fn evict_usage(&mut self, budget_bytes: u64, now: Instant) -> Option<DeferredUsage> {
        let index = &self.index.deferred;
        let (at, oldest) = *index.by_age.first()?;
        if at.plus_s(USAGE_KEPT_S) <= now {
            return self.take_usage(oldest);
        }
        let is_full =
            (self.tables.deferred.len() * USAGE_BYTES) as u64 > budget_bytes / BUDGET_DIVISOR;
        let (_, quota) = *index.by_count.last().filter(|_| is_full)?;
        let (.., key) = *index
            .by_quota
            .range((quota, Instant::EPOCH, (0, 0))..)
            .next()?;
        self.take_usage(key)
    }
}
