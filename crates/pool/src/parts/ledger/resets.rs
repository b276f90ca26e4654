//! Stores resets, and passes them on when the budgets that they named are replaced (S150).
//!
//! A reset of all tenants is one row for each book, which lists the budgets of each plan. A tenant that changes
//! its plan or billing day can get a copy with the same sequence number, which then replaces that row for it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Budget, Ledger, ROW_BYTES};
use crate::model::ledger::{AccountKey, AccountKind, MonthStarts, RateChange, Reset, ResetBudgets};
use crate::model::time::Instant;

/// Whose budgets a reset covers.
#[derive(Clone, Copy)]
pub(crate) enum ResetTarget<'a> {
    Shared,
    Tenant(&'a Arc<str>),
    AllTenants,
}

impl<'a> ResetTarget<'a> {
    pub(crate) fn tenant(self) -> Option<&'a Arc<str>> {
        match self {
            ResetTarget::Tenant(name) => Some(name),
            ResetTarget::Shared | ResetTarget::AllTenants => None,
        }
    }

    fn key(self, book: u32) -> AccountKey {
        match self {
            ResetTarget::Shared => AccountKey::of(book, AccountKind::Other),
            ResetTarget::Tenant(name) => AccountKey::tenant(book, Arc::clone(name)),
            ResetTarget::AllTenants => AccountKey::of(book, AccountKind::AllTenants),
        }
    }

    pub(super) fn accounts(self, book: u32) -> impl Iterator<Item = AccountKey> {
        let rest = matches!(self, ResetTarget::Shared).then_some(AccountKind::AllTenants);
        let rest = rest.map(|kind| AccountKey::of(book, kind));
        [self.key(book)].into_iter().chain(rest)
    }
}

fn start_in(months: Option<&MonthStarts>, reset: &Reset, billing_day: Option<u8>) -> Instant {
    let start = months.and_then(|months| months.of(billing_day));
    start.unwrap_or(reset.since)
}

impl Ledger {
    fn resets_at(&self, book: u32, target: ResetTarget<'_>) -> &[Reset] {
        self.tables
            .resets
            .get(&target.key(book))
            .map_or(&[], |all| all)
    }

    /// The resets of all tenants, except those of which the target has its own copy.
    fn inherited_resets(
        &self,
        book: u32,
        target: ResetTarget<'_>,
    ) -> impl Iterator<Item = &Reset> + use<'_> {
        let (own, is_tenant) = (
            self.resets_at(book, target),
            matches!(target, ResetTarget::Tenant(_)),
        );
        let of_all = self.resets_at(book, ResetTarget::AllTenants).iter();
        of_all.filter(move |reset| {
            is_tenant && own.iter().all(|copy| copy.sequence != reset.sequence)
        })
    }

    /// From when a reset of all tenants covers one with this billing day.
    fn since_for(&self, book: u32, reset: &Reset, billing_day: Option<u8>) -> Instant {
        let months = self.tables.reset_months.get(&(book, reset.sequence));
        start_in(months, reset, billing_day)
    }

    /// The resets of a budget, each with the time from which it covers that budget.
    pub(super) fn resets_of(&self, book: u32, budget: Budget<'_>) -> Vec<(&Reset, Instant)> {
        let own = self
            .resets_at(book, budget.target())
            .iter()
            .map(|reset| (reset, "", reset.since));
        let inherited = self.inherited_resets(book, budget.target());
        let inherited = inherited.map(|reset| {
            let since = self.since_for(book, reset, budget.billing_day);
            (reset, budget.plan, since)
        });
        let covering = own.chain(inherited).filter(|(reset, plan, _)| {
            *reset.unit == *budget.unit && reset.covers(budget.quota, plan, budget.period)
        });
        covering.map(|(reset, _, since)| (reset, since)).collect()
    }

    /// Lets `follow` change each reset in the books that count for a quota.
    pub(crate) fn edit_resets(
        &mut self,
        quota: &str,
        follow: impl Fn(ResetTarget<'_>, &mut Reset),
    ) {
        let keys = self.members(quota).flat_map(|book| {
            let rows = self.tables.resets.range(ResetTarget::Shared.key(book)..);
            rows.map_while(move |(key, _)| (key.book == book).then(|| key.clone()))
        });
        for key in Vec::from_iter(keys) {
            let target = match key.kind {
                AccountKind::Other => ResetTarget::Shared,
                AccountKind::AllTenants => ResetTarget::AllTenants,
                AccountKind::Tenant => ResetTarget::Tenant(&key.name),
            };
            self.tables.resets.change(&key, |resets| {
                resets.iter_mut().for_each(|reset| follow(target, reset));
            });
        }
    }

    /// Passes a tenant's resets on to the budgets of its new plan and billing day.
    pub(crate) fn move_resets(
        &mut self,
        quota: &str,
        tenant: &Arc<str>,
        [(old_plan, old_day), (new_plan, new_day)]: [(&str, Option<u8>); 2],
        change: RateChange<'_>,
    ) {
        let target = ResetTarget::Tenant(tenant);
        for book in Vec::from_iter(self.members(quota)) {
            if self.tables.accounts.get(&target.key(book)).is_none() {
                continue;
            }
            let copies = self.inherited_resets(book, target).filter_map(|reset| {
                let periods = reset.periods_after(quota, old_plan, change)?;
                let since = self.since_for(book, reset, old_day);
                let differs = reset.periods(quota, new_plan)? != periods
                    || self.since_for(book, reset, new_day) != since;
                let named = periods.into_iter().map(|period| (Arc::default(), period));
                differs.then(|| Reset {
                    budgets: ResetBudgets::Only(named.collect()),
                    since,
                    ..reset.clone()
                })
            });
            let copies = Vec::from_iter(copies);
            self.change_resets(target.key(book), |resets| {
                resets
                    .iter_mut()
                    .for_each(|reset| reset.follow(quota, "", change));
                resets.extend(copies);
            });
        }
    }

    /// Stores a reset, whose `sequence` and `skipped` are set here.
    pub(crate) fn reset(
        &mut self,
        book: u32,
        target: ResetTarget<'_>,
        mut reset: Reset,
        months: Option<&MonthStarts>,
    ) {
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
        let of_all = self.resets_at(book, ResetTarget::AllTenants).iter();
        let of_all = of_all.filter(|_| matches!(target, ResetTarget::Tenant(_)));
        let replaced = Vec::from_iter(of_all.map(|reset| reset.sequence));
        let is_of_all = matches!(target, ResetTarget::AllTenants);
        let is_redundant = |old: &&Reset| {
            let is_alike = (&old.quota, &old.unit, &old.budgets)
                == (&reset.quota, &reset.unit, &reset.budgets);
            let is_within = if is_of_all {
                MonthStarts::billing_days()
                    .all(|day| self.since_for(book, old, day) >= start_in(months, &reset, day))
            } else {
                old.since >= reset.since
            };
            // Without its own copy, the tenant would fall back to the reset of all tenants.
            is_alike && is_within && !replaced.contains(&old.sequence)
        };
        let redundant = self.resets_at(book, target).iter().filter(is_redundant);
        let redundant = Vec::from_iter(redundant.map(|old| old.sequence));
        if is_of_all {
            for &sequence in &redundant {
                self.remove_reset_months((book, sequence));
            }
        }
        if let Some(months) = months {
            self.index.bytes += ROW_BYTES;
            let table = &mut self.tables.reset_months;
            table.insert((book, reset.sequence), months.clone());
        }
        self.change_resets(target.key(book), |resets| {
            resets.retain(|old| !redundant.contains(&old.sequence));
            resets.push(reset);
        });
    }

    pub(super) fn remove_reset_months(&mut self, reset: (u32, u64)) {
        if self.tables.reset_months.remove(&reset).is_some() {
            self.index.bytes -= ROW_BYTES;
        }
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
