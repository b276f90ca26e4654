//! Sums accounts over a range of time.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Bound, Range};

use super::Ledger;
use crate::model::ledger::{AccountKey, AccountKind, Book, Cells, Column, Segment, Sums, column};
use crate::model::series::Counts;
use crate::model::time::Instant;

/// The part of one book that counts for a quota.
pub(crate) struct BookReader<'a> {
    ledger: &'a Ledger,
    number: u32,
    book: &'a Book,
    /// The sequence number of each segment, and its time if it counts.
    segments: Vec<(u64, Option<Instant>)>,
}

impl<'a> BookReader<'a> {
    pub(crate) fn quota(&self) -> &'a Arc<str> {
        &self.book.quota
    }

    pub(crate) fn total(&self, kind: AccountKind, range: &Range<Instant>) -> Option<Counts> {
        let key = AccountKey::of(self.number, kind);
        self.sum(self.ledger.tables.accounts.get(&key)?, range)
    }

    pub(crate) fn tenant(&self, name: &Arc<str>, range: &Range<Instant>) -> Option<Counts> {
        let key = AccountKey::tenant(self.number, Arc::clone(name));
        self.sum(self.ledger.tables.accounts.get(&key)?, range)
    }

    /// What one tenant has in a range, or else all work.
    pub(crate) fn spent(
        &self,
        tenant: Option<&Arc<str>>,
        range: &Range<Instant>,
    ) -> Option<Counts> {
        if let Some(tenant) = tenant {
            return self.tenant(tenant, range);
        }
        let parts = [AccountKind::Other, AccountKind::AllTenants].into_iter();
        parts
            .filter_map(|kind| self.total(kind, range))
            .reduce(|mut sum, part| {
                sum.merge(&part);
                sum
            })
    }

    /// `None` if the account has nothing in the range.
    pub(crate) fn sum(&self, cells: &Cells, range: &Range<Instant>) -> Option<Counts> {
        let mut sums = Sums::default();
        for cell in cells.iter() {
            let after = self.segments.partition_point(|it| it.0 <= cell.sequence);
            match after.checked_sub(1).and_then(|it| self.segments[it].1) {
                Some(at) if at < range.start => break,
                Some(at) if at < range.end => sums.add(cell.entries()),
                _ => {}
            }
        }
        (!sums.is_empty()).then(|| self.counts(&sums))
    }

    fn counts(&self, sums: &Sums) -> Counts {
        let mut counts = Counts::default();
        for (number, value) in sums.entries() {
            let value = value.max(0).cast_unsigned();
            match (number, self.book.column(number)) {
                (_, Some(Column::Unit(unit))) => counts.units.push((unit.clone(), value)),
                (column::STARTS, _) => counts.starts = value,
                (column::WAIT_US, _) => counts.wait_us = value,
                (column::WAIT_MAX_US, _) => counts.wait_max_us = value,
                (column::FAILURES, _) => counts.failures = value,
                (column::THROTTLES, _) => counts.throttles = value,
                (column::BACKOFFS, _) => counts.backoffs = value,
                (column::DENIALS, _) => counts.denials = value,
                _ => {}
            }
        }
        counts
    }
}

impl Ledger {
    pub(crate) fn reader(&self, quota: &str, number: u32) -> Option<BookReader<'_>> {
        self.reader_of(number, |segment| segment.counts_for(quota))
    }

    /// The migrated history of a quota, of which an ancestor's book has a copy.
    pub(crate) fn copied_to(&self, ancestor: &str, quota: &str) -> Option<BookReader<'_>> {
        self.reader_of(self.book_of(quota)?, |segment| {
            segment.copied_to.iter().any(|name| **name == *ancestor)
        })
    }

    fn reader_of(
        &self,
        number: u32,
        includes: impl Fn(&Segment) -> bool,
    ) -> Option<BookReader<'_>> {
        let segments = self.segments(number);
        let segments = segments.map(|(sequence, it)| (sequence, includes(it).then_some(it.last)));
        Some(BookReader {
            ledger: self,
            number,
            book: self.book(number)?,
            segments: segments.collect(),
        })
    }

    /// The accounts of a book's tenants with a greater name, in name order.
    pub(crate) fn tenants_after(
        &self,
        book: u32,
        name: &Arc<str>,
    ) -> impl Iterator<Item = (&Arc<str>, &Cells)> + use<'_> {
        let from = Bound::Excluded(AccountKey::tenant(book, Arc::clone(name)));
        let accounts = self.tables.accounts.range((from, Bound::Unbounded));
        accounts.map_while(move |(key, cells)| (key.book == book).then_some((&key.name, cells)))
    }
}
