//! The receipts of takes and charges that did not wait, which make their repeats safe (S119).
//!
//! Receipts are bounded apart from jobs. Beyond the bound, the quota with the most loses its oldest.

mod tables;
#[cfg(test)]
mod tests;

use self::tables::ReceiptsTables;
use crate::collections::number_index::NumberIndex;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::memory::{GRACE_S, GRANTS_BYTES, RECEIPT_BYTES, receipt_bytes_max};
use crate::model::receipt::{Grants, Receipt, ReceiptKey};
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::time::Instant;
use crate::schema::header::Header;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// How many receipts a quota has, and its oldest.
type Rank = (usize, Reverse<u64>);

fn rank_of(numbers: &VecDeque<u64>) -> Option<Rank> {
    Some((numbers.len(), Reverse(*numbers.front()?)))
}

/// Invariant: numbers rise with time, and only a quota's oldest receipt is ever removed.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    tables: ReceiptsTables,
    by_key: NumberIndex,
    /// Oldest first.
    by_quota: SortedMap<u64, VecDeque<u64>>,
    /// The quotas, with the one that loses a receipt next at the end.
    ranked: SortedSet<(Rank, u64)>,
}

impl Receipts {
    pub(crate) fn bytes(&self) -> u64 {
        self.tables.receipts.len() as u64 * RECEIPT_BYTES
            + self.tables.grants.len() as u64 * GRANTS_BYTES
    }

    pub(crate) fn find(&self, key: ReceiptKey) -> Option<&Receipt> {
        self.tables.receipts.get(&self.number_of(key)?)
    }

    /// Which takes of a batch passed, unless all did.
    pub(crate) fn grants(&self, key: ReceiptKey) -> Option<&Grants> {
        self.tables.grants.get(&self.number_of(key)?)
    }

    /// The oldest match, because the order of the index differs between nodes.
    fn number_of(&self, key: ReceiptKey) -> Option<u64> {
        let rows = &self.tables.receipts;
        let matches = |number: &u64| rows.get(number).is_some_and(|row| row.key.matches(key));
        self.by_key.candidates(key.hash).filter(matches).min()
    }

    pub(crate) fn insert(&mut self, receipt: Receipt, grants: Option<Grants>) {
        let number = self.tables.receipts.next_key();
        self.tables.receipts.insert(number, receipt);
        if let Some(grants) = grants {
            self.tables.grants.insert(number, grants);
        }
        self.index(number, receipt.key.hash, receipt.quota);
    }

    /// When the oldest receipt passes its retention.
    pub(crate) fn next_expiry(&self, header: &Header) -> Option<Instant> {
        self.first_to_expire(header).map(|(at, _)| at)
    }

    /// Removes a bounded number of the receipts that are too old or too many.
    pub(crate) fn evict(&mut self, header: &Header, budget_bytes: u64) {
        let mut steps = 0..SWEPT_PER_ENTRY_MAX;
        while let Some((at, quota)) = self.first_to_expire(header)
            && at <= header.now()
            && steps.next().is_some()
        {
            self.remove_oldest(quota).required();
        }
        while let Some(quota) = self.next_to_shrink(header, budget_bytes)
            && steps.next().is_some()
        {
            self.remove_oldest(quota).required();
        }
    }

    /// The expiry and quota of the oldest receipt.
    fn first_to_expire(&self, header: &Header) -> Option<(Instant, u64)> {
        let (_, oldest) = self.tables.receipts.iter().next()?;
        Some((
            oldest.at.plus_s(header.settings.retention_s.into()),
            oldest.quota,
        ))
    }

    /// The busiest quota, if there are too many receipts.
    fn next_to_shrink(&self, header: &Header, budget_bytes: u64) -> Option<u64> {
        let ((_, Reverse(oldest)), quota) = self.ranked.last()?;
        let count = self.tables.receipts.len() as u64;
        // Clients may still be retrying recent takes, so only memory justifies forgetting those.
        let is_old = self
            .tables
            .receipts
            .get(oldest)
            .required()?
            .at
            .plus_s(GRACE_S)
            <= header.now();
        let is_over = self.bytes() > receipt_bytes_max(budget_bytes)
            || (is_old && count > header.settings.finished_max.into());
        is_over.then_some(*quota)
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        let rows = self.tables.receipts.iter();
        for (number, hash, quota) in
            Vec::from_iter(rows.map(|(number, row)| (number, row.key.hash, row.quota)))
        {
            self.index(number, hash, quota);
        }
    }

    fn index(&mut self, number: u64, hash: u64, quota: u64) {
        self.by_key.insert(hash, number);
        let numbers = self.by_quota.entry(quota).or_default();
        let before = rank_of(numbers);
        numbers.push_back(number);
        self.ranked.reschedule(quota, before, rank_of(numbers));
    }

    fn remove_oldest(&mut self, quota: u64) -> Option<()> {
        let numbers = self.by_quota.get_mut(&quota)?;
        let (before, number) = (rank_of(numbers), numbers.pop_front()?);
        self.ranked.reschedule(quota, before, rank_of(numbers));
        if numbers.is_empty() {
            self.by_quota.remove(&quota);
        } else if numbers.len() * 4 < numbers.capacity() {
            numbers.shrink_to(numbers.len() * 2);
        }

        self.tables.grants.remove(&number);
        let receipt = self.tables.receipts.remove(&number)?;
        self.by_key.remove(receipt.key.hash, number);
        Some(())
    }
}
