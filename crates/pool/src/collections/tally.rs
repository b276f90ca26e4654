//! A total for each key.

use super::sorted::SortedMap;

/// Keys whose total is 0 are absent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally<K>(SortedMap<K, u64>);

impl<K: Ord + Clone> Tally<K> {
    pub(crate) fn add(&mut self, key: &K, amount: i64) {
        let total = self.0.entry(key.clone()).or_default();
        *total = total.saturating_add_signed(amount);
        if *total == 0 {
            self.0.remove(key);
        }
    }

    pub(crate) fn get(&self, key: &K) -> u64 {
        self.0.get(key).copied().unwrap_or(0)
    }
}
