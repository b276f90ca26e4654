//! Sums accounts over a range of time.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Bound, Range};

use super::Ledger;
use crate::model::ledger::{
    AccountKey, AccountKind, Adoption, Book, Cells, Column, Gap, Segment, Sums, column,
};
use crate::model::series::Counts;
use crate::model::time::Instant;

/// Where a report ends, which decides whether it has what its quota gained as a new ancestor (S150).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportEnd {
    at: Instant,
    ends_month: bool,
}

impl ReportEnd {
    /// That of a report which has everything.
    pub(crate) const OPEN: Self = Self::of_month(Instant::from_us(i64::MAX));

    pub(crate) fn new(at: Instant, month_starts: &[Instant]) -> Self {
        let ends_month = month_starts.contains(&at);
        Self { at, ends_month }
    }

    const fn of_month(at: Instant) -> Self {
        Self {
            at,
            ends_month: true,
        }
    }

    /// A month that had ended may have been invoiced. A tenant's can end within the quota's open month.
    fn was_closed_at(self, adoption: &Adoption) -> bool {
        self.at <= adoption.month_start || (self.ends_month && self.at <= adoption.at)
    }
}

/// A segment that counts for the reader's quota.
#[derive(Clone, Copy)]
struct Counted<'a> {
    at: Instant,
    adoption: Option<&'a Adoption>,
}

/// The part of one book that counts for a quota.
pub(crate) struct BookReader<'a> {
    ledger: &'a Ledger,
    number: u32,
    book: &'a Book,
    /// By sequence number.
    segments: Vec<(u64, Option<Counted<'a>>)>,
    end: ReportEnd,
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
        self.sum_until(cells, range, self.end)
    }

    /// The same for a tenant's own month, whatever the range of the report is.
    pub(crate) fn sum_of_month(&self, cells: &Cells, month: &Range<Instant>) -> Option<Counts> {
        self.sum_until(cells, month, ReportEnd::of_month(month.end))
    }

    fn sum_until(&self, cells: &Cells, range: &Range<Instant>, end: ReportEnd) -> Option<Counts> {
        let is_late =
            |segment: Counted<'_>| segment.adoption.is_some_and(|it| end.was_closed_at(it));
        let mut sums = Sums::default();
        for cell in cells.iter() {
            let after = self.segments.partition_point(|it| it.0 <= cell.sequence);
            match after.checked_sub(1).and_then(|it| self.segments[it].1) {
                Some(segment) if segment.at < range.start => break,
                Some(segment) if segment.at < range.end && !is_late(segment) => {
                    sums.add(cell.entries());
                }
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
    pub(crate) fn reader(
        &self,
        quota: &str,
        number: u32,
        end: ReportEnd,
    ) -> Option<BookReader<'_>> {
        self.reader_of(number, quota, end, |segment| segment.counts_for(quota))
    }

    /// The migrated history of a quota, of which an ancestor's book has a copy.
    pub(crate) fn copied_to(&self, ancestor: &str, quota: &str) -> Option<BookReader<'_>> {
        self.reader_of(self.book_of(quota)?, ancestor, ReportEnd::OPEN, |segment| {
            segment.copied_to.iter().any(|name| **name == *ancestor)
        })
    }

    fn reader_of(
        &self,
        number: u32,
        quota: &str,
        end: ReportEnd,
        includes: impl Fn(&Segment) -> bool,
    ) -> Option<BookReader<'_>> {
        let segments = self.segments(number).map(|(sequence, segment)| {
            let mut adoptions = self.adoptions((number, sequence)).iter();
            let counted = includes(segment).then(|| Counted {
                at: segment.last,
                adoption: adoptions.find(|adoption| *adoption.ancestor == *quota),
            });
            (sequence, counted)
        });
        Some(BookReader {
            ledger: self,
            number,
            book: self.book(number)?,
            segments: segments.collect(),
            end,
        })
    }

    /// Whether a unit that counts for a quota may have found no column in this range (S148).
    pub(crate) fn may_lack_units(&self, quota: &str, range: &Range<Instant>) -> bool {
        let mut books = self.members(quota).filter_map(|number| self.book(number));
        self.gaps(quota, range).any(|(gap, _)| *gap == Gap::Full)
            && books.any(|book| book.free_columns() == 0)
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
