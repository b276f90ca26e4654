//! A total for each key, with the largest at hand.

use super::sorted::{SortedMap, SortedSet};

/// Keys whose total is 0 are absent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally<K> {
    totals: SortedMap<K, u64>,
    ranked: SortedSet<(u64, K)>,
}

impl<K: Ord + Clone> Tally<K> {
    pub(crate) fn add(&mut self, key: &K, amount: i64) {
        let total = self.totals.entry(key.clone()).or_default();
        let mut entry = (*total, key.clone());
        self.ranked.remove(&entry);
        *total = total.saturating_add_signed(amount);
        entry.0 = *total;
        if *total > 0 {
            self.ranked.insert(entry);
        } else {
            self.totals.remove(key);
        }
    }

    pub(crate) fn get(&self, key: &K) -> u64 {
        self.totals.get(key).copied().unwrap_or(0)
    }

    /// The greatest key wins a tie.
    pub(crate) fn largest(&self) -> Option<&K> {
        self.ranked.last().map(|(_, key)| key)
    }
}
