//! The receipts of takes and charges that did not wait, which make their repeats safe (S119).
//!
//! Receipts are bounded apart from jobs. Beyond the bound, the quota with the most loses its oldest.
//! Those with a chosen ID last longer, so they have a table of their own, and each table expires in order.

mod index;
mod tables;
#[cfg(test)]
mod tests;

use self::index::ReceiptIndex;
use self::tables::ReceiptsTables;
use crate::collections::table::PagedTable;
use crate::collections::violations::Required;
use crate::model::memory::{GRACE_S, GRANTS_BYTES, RECEIPT_BYTES, receipt_bytes_max};
use crate::model::receipt::{Grants, IdKind, Receipt, ReceiptKey};
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::time::Instant;
use crate::schema::header::Header;
use core::cmp::Reverse;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    tables: ReceiptsTables,
    indexes: [ReceiptIndex; IdKind::ALL.len()],
}

impl Receipts {
    pub(crate) fn bytes(&self) -> u64 {
        (self.tables.receipts.len() + self.tables.chosen.len()) as u64 * RECEIPT_BYTES
            + self.tables.grants.len() as u64 * GRANTS_BYTES
    }

    fn table(&self, kind: IdKind) -> &PagedTable<u64, Receipt> {
        match kind {
            IdKind::Ordinary => &self.tables.receipts,
            IdKind::Chosen => &self.tables.chosen,
        }
    }

    fn table_mut(&mut self, kind: IdKind) -> &mut PagedTable<u64, Receipt> {
        match kind {
            IdKind::Ordinary => &mut self.tables.receipts,
            IdKind::Chosen => &mut self.tables.chosen,
        }
    }

    pub(crate) fn find(&self, key: ReceiptKey) -> Option<(&Receipt, IdKind)> {
        let of_kind = |kind| Some((self.table(kind).get(&self.number_of(key, kind)?)?, kind));
        let found = IdKind::ALL.into_iter().filter_map(of_kind);
        found.min_by_key(|(receipt, _)| receipt.at)
    }

    /// Which takes of a batch passed, unless all did.
    pub(crate) fn grants(&self, key: ReceiptKey) -> Option<&Grants> {
        self.tables
            .grants
            .get(&self.number_of(key, IdKind::Ordinary)?)
    }

    /// The oldest match, because the order of the index differs between nodes.
    fn number_of(&self, key: ReceiptKey, kind: IdKind) -> Option<u64> {
        let rows = Some(self.table(kind)).filter(|rows| rows.len() > 0)?;
        let matches = |number: &u64| rows.get(number).is_some_and(|row| row.key.matches(key));
        let candidates = self.indexes[kind as usize].by_key.candidates(key.hash);
        candidates.filter(matches).min()
    }

    /// Only a batch of takes has `grants`, and its receipt is ordinary.
    pub(crate) fn insert(&mut self, receipt: Receipt, kind: IdKind, grants: Option<Grants>) {
        let number = self.table(kind).next_key();
        self.table_mut(kind).insert(number, receipt);
        if let Some(grants) = grants {
            self.tables.grants.insert(number, grants);
        }
        self.indexes[kind as usize].insert(number, &receipt);
    }

    /// When the next receipt passes its retention.
    pub(crate) fn next_expiry(&self, header: &Header) -> Option<Instant> {
        self.first_to_expire(header).map(|(at, ..)| at)
    }

    /// Removes a bounded number of the receipts that are too old or too many.
    pub(crate) fn evict(&mut self, header: &Header, budget_bytes: u64) {
        let mut steps = 0..SWEPT_PER_ENTRY_MAX;
        while let Some((at, kind, quota)) = self.first_to_expire(header)
            && at <= header.now()
            && steps.next().is_some()
        {
            self.remove_oldest(kind, quota).required();
        }
        while let Some((kind, quota)) = self.next_to_shrink(header, budget_bytes)
            && steps.next().is_some()
        {
            self.remove_oldest(kind, quota).required();
        }
    }

    /// The expiry, table and quota of the receipt that expires first.
    fn first_to_expire(&self, header: &Header) -> Option<(Instant, IdKind, u64)> {
        let oldest = IdKind::ALL.into_iter().filter_map(|kind| {
            let (_, oldest) = self.table(kind).iter().next()?;
            Some((
                oldest.expires_at(kind, header.settings.retention_s),
                kind,
                oldest.quota,
            ))
        });
        oldest.min_by_key(|(at, ..)| *at)
    }

    /// The table and quota with the most receipts, if there are too many.
    fn next_to_shrink(&self, header: &Header, budget_bytes: u64) -> Option<(IdKind, u64)> {
        let busiest = |kind: IdKind| Some((self.indexes[kind as usize].busiest_quota()?, kind));
        if self.bytes() > receipt_bytes_max(budget_bytes) {
            let ((_, quota), kind) = IdKind::ALL.into_iter().filter_map(busiest).max()?;
            return Some((kind, quota));
        }
        let (((_, Reverse(oldest)), quota), kind) = busiest(IdKind::Ordinary)?;
        let rows = self.table(kind);
        // Clients may still be retrying recent takes, so only memory justifies forgetting those.
        let is_old = rows.get(&oldest).required()?.at.plus_s(GRACE_S) <= header.now();
        (is_old && rows.len() as u64 > header.settings.finished_max.into()).then_some((kind, quota))
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        for kind in IdKind::ALL {
            let mut index = ReceiptIndex::default();
            for (number, receipt) in self.table(kind).iter() {
                index.insert(number, receipt);
            }
            self.indexes[kind as usize] = index;
        }
    }

    fn remove_oldest(&mut self, kind: IdKind, quota: u64) -> Option<()> {
        let number = self.indexes[kind as usize].pop_oldest(quota)?;
        if kind == IdKind::Ordinary {
            self.tables.grants.remove(&number);
        }
        let receipt = self.table_mut(kind).remove(&number)?;
        self.indexes[kind as usize]
            .by_key
            .remove(receipt.key.hash, number);
        Some(())
    }
}
