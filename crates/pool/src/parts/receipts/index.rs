//! Finds the receipts of one table by their key, and the quota that has the most.

use crate::collections::number_index::NumberIndex;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::receipt::Receipt;
use alloc::collections::VecDeque;
use core::cmp::Reverse;

/// How many receipts a quota has, and its oldest.
pub(super) type Rank = (usize, Reverse<u64>);

fn rank_of(numbers: &VecDeque<u64>) -> Option<Rank> {
    Some((numbers.len(), Reverse(*numbers.front()?)))
}

/// Invariant: numbers rise with time, and only a quota's oldest receipt is ever removed.
#[derive(Debug, Default)]
pub(super) struct ReceiptIndex {
    pub(super) by_key: NumberIndex,
    /// Oldest first.
    by_quota: SortedMap<u64, VecDeque<u64>>,
    /// The quotas, with the one that loses a receipt next at the end.
    ranked: SortedSet<(Rank, u64)>,
}

impl ReceiptIndex {
    pub(super) fn busiest_quota(&self) -> Option<(Rank, u64)> {
        self.ranked.last().copied()
    }

    pub(super) fn insert(&mut self, number: u64, receipt: &Receipt) {
        self.by_key.insert(receipt.key.hash, number);
        let numbers = self.by_quota.entry(receipt.quota).or_default();
        let before = rank_of(numbers);
        numbers.push_back(number);
        self.ranked
            .reschedule(receipt.quota, before, rank_of(numbers));
    }

    /// Returns the number of the quota's oldest receipt, which the caller must remove from `by_key`.
    pub(super) fn pop_oldest(&mut self, quota: u64) -> Option<u64> {
        let numbers = self.by_quota.get_mut(&quota)?;
        let (before, number) = (rank_of(numbers), numbers.pop_front()?);
        self.ranked.reschedule(quota, before, rank_of(numbers));
        if numbers.is_empty() {
            self.by_quota.remove(&quota);
        } else if numbers.len() * 4 < numbers.capacity() {
            numbers.shrink_to(numbers.len() * 2);
        }
        Some(number)
    }
}
