//! The count of a budget: what was spent in its period, less what was reset (S150).

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Ledger, ROW_BYTES};
use crate::model::calendar::Period;
use crate::model::ledger::{AccountKey, AccountKind, Amounts, Book, Position, Reset, Segment};
use crate::model::named_quota::QuotaRate;
use crate::model::time::Instant;

/// One budget of a quota or of a tenant, in the period that began `since`.
#[derive(Clone, Copy)]
pub(crate) struct Budget<'a> {
    pub(crate) quota: &'a str,
    pub(crate) tenant: Option<&'a Arc<str>>,
    pub(crate) unit: &'a str,
    pub(crate) period: Period,
    pub(crate) since: Instant,
}

/// Whose budgets a reset covers.
#[derive(Clone, Copy)]
pub(crate) enum ResetTarget<'a> {
    Shared,
    Tenant(&'a Arc<str>),
    AllTenants,
}

impl ResetTarget<'_> {
    fn key(self, book: u32) -> AccountKey {
        match self {
            ResetTarget::Shared => AccountKey::of(book, AccountKind::Other),
            ResetTarget::Tenant(name) => AccountKey::tenant(book, Arc::clone(name)),
            ResetTarget::AllTenants => AccountKey::of(book, AccountKind::AllTenants),
        }
    }

    fn accounts(self, book: u32) -> impl Iterator<Item = AccountKey> {
        let rest = matches!(self, ResetTarget::Shared).then_some(AccountKind::AllTenants);
        let rest = rest.map(|kind| AccountKey::of(book, kind));
        [self.key(book)].into_iter().chain(rest)
    }
}

impl Book {
    /// The columns whose sum a shared or a tenant's budget counts.
    fn columns_of(&self, quota: &str, unit: &str, period: Period) -> [Option<u8>; 3] {
        [
            self.unit_column(unit),
            self.adjustment_column(unit, None),
            self.adjustment_column(unit, Some((quota, period))),
        ]
    }

    /// What a charge adds to a shared budget, or to a tenant's.
    pub(crate) fn counted(
        &self,
        amounts: &Amounts,
        quota: &str,
        is_tenants: bool,
        unit: &str,
        period: Period,
    ) -> i64 {
        let own = if is_tenants {
            &amounts.tenant
        } else {
            &amounts.shared
        };
        let entries = amounts.common.iter().chain(own).copied();
        sum_of(entries, self.columns_of(quota, unit, period))
    }
}

fn sum_of(entries: impl Iterator<Item = (u8, i64)>, columns: [Option<u8>; 3]) -> i64 {
    let counted = entries.filter(|(column, _)| columns.contains(&Some(*column)));
    counted.map(|(_, value)| value).fold(0, i64::saturating_add)
}

impl<'a> Budget<'a> {
    /// `None` unless the rate has a period.
    pub(crate) fn new(
        quota: &'a str,
        tenant: Option<&'a Arc<str>>,
        rate: &'a QuotaRate,
        since: Instant,
    ) -> Option<Self> {
        Some(Self {
            quota,
            tenant,
            unit: &rate.unit,
            period: rate.period()?.1,
            since,
        })
    }

    fn target(self) -> ResetTarget<'a> {
        self.tenant.map_or(ResetTarget::Shared, ResetTarget::Tenant)
    }

    fn includes(
        self,
        sequence: u64,
        (number, segment): (u64, &Segment),
        resets: &[&Reset],
    ) -> bool {
        let is_reset = |reset: &&Reset| {
            sequence < reset.sequence
                && segment.last >= reset.since
                && segment.counts_for(&reset.quota)
                && !reset.skipped.contains(&number)
        };
        segment.last >= self.since && segment.counts_for(self.quota) && !resets.iter().any(is_reset)
    }
}

impl Ledger {
    fn resets_of(&self, book: u32, budget: Budget<'_>) -> Vec<&Reset> {
        let of_all = budget.tenant.map(|_| ResetTarget::AllTenants);
        let targets = [budget.target()].into_iter().chain(of_all);
        let resets = targets.filter_map(|target| self.tables.resets.get(&target.key(book)));
        let spares = |(quota, period): &(Arc<str>, Period)| {
            (&**quota, *period) == (budget.quota, budget.period)
        };
        let resets = resets.flatten();
        resets
            .filter(|reset| *reset.unit == *budget.unit && !reset.spared.iter().any(spares))
            .collect()
    }

    /// Whether a tenant has spending that may count for a quota.
    pub(crate) fn has_account(&self, quota: &str, tenant: &Arc<str>) -> bool {
        self.members(quota).any(|book| {
            let key = AccountKey::tenant(book, Arc::clone(tenant));
            self.tables.accounts.get(&key).is_some()
        })
    }

    /// The count of a budget. Its cost grows with the quota's descendants, so windows cache it.
    pub(crate) fn count(&self, budget: Budget<'_>) -> u64 {
        let counts = self.members(budget.quota);
        let counts = counts.filter_map(|book| self.count_in(book, budget));
        counts.fold(0, i64::saturating_add).max(0).cast_unsigned()
    }

    fn count_in(&self, book: u32, budget: Budget<'_>) -> Option<i64> {
        let keys = budget.target().accounts(book);
        let accounts = Vec::from_iter(keys.filter_map(|key| self.tables.accounts.get(&key)));
        accounts.first()?;
        let columns = self
            .book(book)?
            .columns_of(budget.quota, budget.unit, budget.period);
        let (resets, mut count) = (self.resets_of(book, budget), 0_i64);
        for cells in accounts {
            let segments = self.segments(book).rev();
            let mut segments = segments
                .take_while(|(_, segment)| segment.last >= budget.since)
                .peekable();
            for cell in cells.iter() {
                while segments.next_if(|it| it.0 > cell.sequence).is_some() {}
                let Some(&segment) = segments.peek() else {
                    break;
                };
                if budget.includes(cell.sequence, segment, &resets) {
                    count = count.saturating_add(sum_of(cell.entries(), columns));
                }
            }
        }
        Some(count)
    }

    /// Whether a budget counts the charges that were recorded at this position in the ledger.
    pub(crate) fn includes(&self, budget: Budget<'_>, at: Position) -> bool {
        self.segment_at(at.book, at.sequence)
            .is_some_and(|it| budget.includes(at.sequence, it, &self.resets_of(at.book, budget)))
    }

    /// The quotas for which some of a book's spending from `since` on counts.
    pub(crate) fn quotas_of(&self, book: u32, since: Instant) -> BTreeSet<Arc<str>> {
        let recent = self.segments(book).rev();
        let recent = recent.take_while(|(_, segment)| segment.last >= since);
        recent.flat_map(|(_, it)| it.quotas.clone()).collect()
    }

    /// Stores a reset, whose `sequence` and `skipped` are set here.
    pub(crate) fn reset(&mut self, book: u32, target: ResetTarget<'_>, mut reset: Reset) {
        let has_cells = |key| self.tables.accounts.get(&key).is_some();
        if !target.accounts(book).any(has_cells) {
            return;
        }
        let sequence = self.tables.books.change(&book, |book| {
            book.sequence += 1;
            if matches!(target, ResetTarget::AllTenants) {
                book.open_until = Instant::EPOCH;
            }
            book.sequence
        });
        reset.sequence = sequence.unwrap_or_default();
        let recent = self.segments(book).rev();
        let recent = recent.take_while(|(_, it)| it.last >= reset.since);
        let skipped = recent.filter(|(_, it)| !it.counts_for(&reset.quota));
        reset.skipped = skipped.map(|(number, _)| number).collect();
        // Later charges must not join a cell that the reset covers, so begin an empty one. A reset
        // of all tenants begins a new segment instead.
        for key in target.accounts(book) {
            self.change_account(&key, |cells| {
                cells.add((reset.sequence, reset.sequence), []);
            });
        }
        self.change_resets(target.key(book), |resets| {
            resets.retain(|old| {
                let is_alike = (&old.quota, &old.unit, &old.spared)
                    == (&reset.quota, &reset.unit, &reset.spared);
                !is_alike || old.since < reset.since
            });
            resets.push(reset);
        });
    }

    pub(super) fn change_resets(&mut self, key: AccountKey, change: impl FnOnce(&mut Vec<Reset>)) {
        let mut resets = self.tables.resets.remove(&key).unwrap_or_default();
        self.index.bytes -= resets.len() * ROW_BYTES;
        change(&mut resets);
        self.index.bytes += resets.len() * ROW_BYTES;
        if !resets.is_empty() {
            self.tables.resets.insert(key, resets);
        }
    }
}
