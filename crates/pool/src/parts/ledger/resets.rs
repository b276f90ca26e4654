//! Stores resets, and passes them on when the budgets that they named are replaced (S150).
//!
//! A reset of all tenants is one row for each book, which lists the budgets of each plan. A tenant that changes
//! its plan can get a copy with the same sequence number, which then replaces that row for it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Budget, Ledger, ROW_BYTES};
use crate::model::ledger::{AccountKey, AccountKind, RateChange, Reset, ResetBudgets};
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

    pub(super) fn resets_of(&self, book: u32, budget: Budget<'_>) -> Vec<&Reset> {
        let own = self
            .resets_at(book, budget.target())
            .iter()
            .map(|reset| (reset, ""));
        let inherited = self.inherited_resets(book, budget.target());
        let all = own.chain(inherited.map(|reset| (reset, budget.plan)));
        let covering = all.filter(|(reset, plan)| {
            *reset.unit == *budget.unit && reset.covers(budget.quota, plan, budget.period)
        });
        covering.map(|(reset, _)| reset).collect()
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

    /// Passes a tenant's resets on to the budgets of its new plan.
    pub(crate) fn move_resets(
        &mut self,
        quota: &str,
        tenant: &Arc<str>,
        [old_plan, new_plan]: [&str; 2],
        change: RateChange<'_>,
    ) {
        let target = ResetTarget::Tenant(tenant);
        for book in Vec::from_iter(self.members(quota)) {
            if self.tables.accounts.get(&target.key(book)).is_none() {
                continue;
            }
            let copies = self.inherited_resets(book, target).filter_map(|reset| {
                let periods = reset.periods_after(quota, old_plan, change)?;
                let differs = reset.periods(quota, new_plan)? != periods;
                let named = periods.into_iter().map(|period| (Arc::default(), period));
                differs.then(|| Reset {
                    budgets: ResetBudgets::Only(named.collect()),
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
        let of_all = self.resets_at(book, ResetTarget::AllTenants).iter();
        let of_all = of_all.filter(|_| matches!(target, ResetTarget::Tenant(_)));
        let replaced = Vec::from_iter(of_all.map(|reset| reset.sequence));
        self.change_resets(target.key(book), |resets| {
            resets.retain(|old| {
                let is_alike = (&old.quota, &old.unit, &old.budgets)
                    == (&reset.quota, &reset.unit, &reset.budgets);
                // Without its own copy, the tenant would fall back to the reset of all tenants.
                !is_alike || old.since < reset.since || replaced.contains(&old.sequence)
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
