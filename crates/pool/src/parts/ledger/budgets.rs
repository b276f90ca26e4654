//! The count of a budget: what was spent in its period, less what was reset (S150).

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Ledger, ResetTarget};
use crate::model::calendar::Period;
use crate::model::ledger::{AccountKey, Amounts, Book, Position, Reset, Segment};
use crate::model::named_quota::QuotaRate;
use crate::model::time::Instant;

/// One budget of a quota or of a tenant, in the period that began `since`.
#[derive(Clone, Copy)]
pub(crate) struct Budget<'a> {
    pub(crate) quota: &'a str,
    pub(crate) tenant: Option<&'a Arc<str>>,
    /// The tenant's plan, if it has one.
    pub(crate) plan: &'a str,
    pub(crate) billing_day: Option<u8>,
    pub(crate) unit: &'a str,
    pub(crate) period: Period,
    pub(crate) since: Instant,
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
    /// A budget outside any plan. `None` unless the rate has a period.
    pub(crate) fn new(
        quota: &'a str,
        tenant: Option<&'a Arc<str>>,
        rate: &'a QuotaRate,
        since: Instant,
    ) -> Option<Self> {
        Some(Self {
            quota,
            tenant,
            plan: "",
            billing_day: None,
            unit: &rate.unit,
            period: rate.period()?.1,
            since,
        })
    }

    pub(super) fn target(self) -> ResetTarget<'a> {
        self.tenant.map_or(ResetTarget::Shared, ResetTarget::Tenant)
    }

    fn includes(
        self,
        sequence: u64,
        (number, segment): (u64, &Segment),
        resets: &[(&Reset, Instant)],
    ) -> bool {
        let is_reset = |(reset, since): &(&Reset, Instant)| {
            sequence < reset.sequence
                && segment.last >= *since
                && segment.counts_for(&reset.quota)
                && !reset.skipped.contains(&number)
        };
        segment.last >= self.since && segment.counts_for(self.quota) && !resets.iter().any(is_reset)
    }
}

impl Ledger {
    /// Whether a tenant has spending that may count for a quota.
    pub(crate) fn has_account(&self, quota: &str, tenant: &Arc<str>) -> bool {
        self.members(quota).any(|book| {
            let key = AccountKey::tenant(book, Arc::clone(tenant));
            self.tables.accounts.get(&key).is_some()
        })
    }

    /// The count of a budget. Its cost grows with the quota's descendants, so windows cache it.
    pub(crate) fn count(&self, budget: Budget<'_>) -> u64 {
        self.count_for(budget, budget.quota)
    }

    /// The part of that count which also counts for `other`, a former or current ancestor.
    pub(crate) fn count_for(&self, budget: Budget<'_>, other: &str) -> u64 {
        let counts = self.members(budget.quota);
        let counts = counts.filter_map(|book| self.count_in(book, budget, other));
        counts.fold(0, i64::saturating_add).max(0).cast_unsigned()
    }

    fn count_in(&self, book: u32, budget: Budget<'_>, other: &str) -> Option<i64> {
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
                if budget.includes(cell.sequence, segment, &resets) && segment.1.counts_for(other) {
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
}
