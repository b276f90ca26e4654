//! Adds charges and their corrections to accounts.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Ledger, account_bytes};
use crate::collections::violations::Required;
use crate::model::calendar::Period;
use crate::model::job::JobNumber;
use crate::model::ledger::{
    AccountKey, AccountKind, Amounts, AttemptCharge, Book, COLUMNS_MAX, Cells, Column, Gap,
    Position, Sums, TENANTS_PER_MONTH_MAX, column,
};
use crate::model::time::Instant;

impl Book {
    fn find(&self, is_wanted: impl Fn(&Column) -> bool) -> Option<u8> {
        let position = self.columns.iter().position(is_wanted)?;
        Some(column::FIXED + position as u8)
    }

    pub(crate) fn unit_column(&self, unit: &str) -> Option<u8> {
        self.find(|column| matches!(column, Column::Unit(name) if **name == *unit))
    }

    /// The column that adjusts one budget, or with `None` every shared one.
    pub(crate) fn adjustment_column(&self, unit: &str, of: Option<(&str, Period)>) -> Option<u8> {
        self.find(|column| match column {
            Column::Adjustment(name, budget) => {
                **name == *unit && budget.as_ref().map(|(quota, period)| (&**quota, *period)) == of
            }
            Column::Unit(_) => false,
        })
    }

    pub(crate) fn free_columns(&self) -> usize {
        COLUMNS_MAX - usize::from(column::FIXED) - self.columns.len()
    }

    pub(crate) fn column(&self, number: u8) -> Option<&Column> {
        self.columns
            .get(usize::from(number.checked_sub(column::FIXED)?))
    }
}

impl Ledger {
    pub(crate) fn book(&self, number: u32) -> Option<&Book> {
        self.tables.books.get(&number)
    }

    /// The number of a column, which is added if the book has room.
    pub(crate) fn ensure_column(&mut self, book: u32, wanted: Column, now: Instant) -> Option<u8> {
        let known = self.book(book).required()?;
        if let Some(number) = known.find(|column| *column == wanted) {
            return Some(number);
        }
        let number = usize::from(column::FIXED) + known.columns.len();
        if known.free_columns() == 0 {
            self.mark_full(book, now);
            return None;
        }
        let books = &mut self.tables.books;
        books.change(&book, |book| book.columns.push(wanted));
        Some(number as u8)
    }

    pub(crate) fn ensure_unit(&mut self, book: u32, unit: &str, now: Instant) -> Option<u8> {
        let known = self.book(book)?.unit_column(unit);
        known.or_else(|| self.ensure_column(book, Column::Unit(unit.into()), now))
    }

    /// Adds to the open segment of a book. Beyond its share of `budget_bytes`, only the total grows.
    pub(crate) fn post(
        &mut self,
        book: u32,
        tenant: Option<&Arc<str>>,
        amounts: &Amounts,
        budget_bytes: u64,
        now: Instant,
    ) -> Option<Position> {
        let Book {
            segment, sequence, ..
        } = *self.book(book).required()?;
        let key = tenant.map(|tenant| AccountKey::tenant(book, Arc::clone(tenant)));
        let has_tenant = key.is_some_and(|key| {
            let entries = || amounts.common.iter().chain(&amounts.tenant).copied();
            let newest = self.change_account(&key, |cells| {
                let newest = cells.newest();
                if newest >= Some(segment) {
                    cells.add((segment, sequence), entries());
                }
                newest
            });
            let newest = newest.flatten();
            if newest >= Some(segment) {
                return true;
            }
            let is_admitted = self.admit_cell(book, newest, budget_bytes, now);
            if is_admitted {
                self.add_to_account(key, (segment, sequence), entries());
            }
            is_admitted
        });
        let position = Position {
            book,
            sequence,
            has_tenant,
        };
        self.add_to_total(position, segment, amounts);
        Some(position)
    }

    /// Whether a tenant whose newest cell is older than the open segment may get another. Known
    /// tenants have more room than new ones, so that a flood of names leaves their invoices complete.
    fn admit_cell(
        &mut self,
        number: u32,
        newest: Option<u64>,
        budget_bytes: u64,
        now: Instant,
    ) -> bool {
        let has_memory = self.bytes() < budget_bytes / if newest.is_some() { 3 } else { 4 };
        let is_admitted = has_memory
            && self.tables.books.change(&number, |book| {
                let is_counted = newest >= Some(book.month.1);
                let has_room = is_counted || book.tenants < TENANTS_PER_MONTH_MAX;
                book.tenants += u32::from(has_room && !is_counted);
                has_room
            }) == Some(true);
        if !is_admitted {
            self.mark_full(number, now);
        }
        is_admitted
    }

    /// Notes in the reports of the open segment that something was not recorded.
    fn mark_full(&mut self, number: u32, now: Instant) -> Option<()> {
        let book = self.book(number)?;
        let range = now..book.open_until;
        for quota in self.segment_at(number, book.sequence)?.1.quotas.clone() {
            self.add_gap(&quota, Gap::Full, range.clone());
        }
        Some(())
    }

    /// Adds to the cells that an earlier charge went to, unless they have expired.
    pub(crate) fn correct(&mut self, at: Position, tenant: Option<&Arc<str>>, amounts: &Amounts) {
        let Some((segment, _)) = self.segment_at(at.book, at.sequence) else {
            return;
        };
        if let Some(tenant) = tenant.filter(|_| at.has_tenant) {
            let entries = amounts.common.iter().chain(&amounts.tenant).copied();
            let key = AccountKey::tenant(at.book, Arc::clone(tenant));
            self.add_to_account(key, (segment, at.sequence), entries);
        }
        self.add_to_total(at, segment, amounts);
    }

    fn add_to_total(&mut self, at: Position, segment: u64, amounts: &Amounts) {
        let entries = amounts.common.iter().chain(&amounts.shared).copied();
        if let Some(pending) = &mut self.pending_totals {
            if let Some((_, _, sums)) = pending.iter_mut().find(|(known, ..)| *known == at) {
                return sums.add(entries);
            }
            // The first charge is not deferred, because it may create a cell, which counts toward the memory limit.
            pending.push((at, segment, Sums::default()));
        }
        self.add_to_account(total_at(at), (segment, at.sequence), entries);
    }

    /// Sums what is added to the totals, until [`Ledger::flush_totals`] stores it.
    pub(crate) fn defer_totals(&mut self) {
        self.pending_totals = Some(Vec::new());
    }

    pub(crate) fn flush_totals(&mut self) {
        for (at, segment, sums) in self.pending_totals.take().unwrap_or_default() {
            self.add_to_account(total_at(at), (segment, at.sequence), sums.entries());
        }
    }

    /// Adds to the newest cell in a range of sequence numbers, or else to a new one at its end.
    pub(crate) fn add_to_account(
        &mut self,
        key: AccountKey,
        range: (u64, u64),
        mut entries: impl Iterator<Item = (u8, i64)>,
    ) {
        let added = self.change_account(&key, |cells| cells.add(range, &mut entries));
        if added.is_none() {
            let mut cells = Cells::default();
            cells.add(range, entries);
            self.index.bytes += account_bytes(&key, &cells);
            self.tables.accounts.insert(key, cells);
        }
    }

    pub(super) fn change_account<R>(
        &mut self,
        key: &AccountKey,
        change: impl FnOnce(&mut Cells) -> R,
    ) -> Option<R> {
        self.tables.accounts.change_and_seal(key, |cells| {
            self.index.bytes -= cells.len();
            let result = change(cells);
            self.index.bytes += cells.len();
            result
        })
    }

    pub(crate) fn record_denials(&mut self, book: u32, count: u64, now: Instant) {
        let books = &mut self.tables.books;
        books.change(&book, |book| book.denials.add(count, now));
    }

    pub(crate) fn charge_of(&self, job: JobNumber) -> Option<&AttemptCharge> {
        self.tables.charges.get(&job)
    }

    pub(crate) fn store_charge(&mut self, job: JobNumber, charge: AttemptCharge) {
        self.tables.charges.insert(job, charge);
    }

    pub(crate) fn take_charge(&mut self, job: JobNumber) -> Option<AttemptCharge> {
        self.tables.charges.remove(&job)
    }
}

fn total_at(at: Position) -> AccountKey {
    let kind = if at.has_tenant {
        AccountKind::AllTenants
    } else {
        AccountKind::Other
    };
    AccountKey::of(at.book, kind)
}
