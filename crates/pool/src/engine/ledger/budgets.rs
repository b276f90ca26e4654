//! Makes the windows of budgets follow the ledger's corrections, and reloads them from it (S150).

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Bookkeeper;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{AccountKey, AccountKind, Amounts, Column, DAYS_KEPT_US, Gap, Position};
use crate::model::named_quota::QuotaRate;
use crate::parts::definitions::RateRef;

impl Bookkeeper<'_> {
    /// Changes an earlier charge, in the ledger and in every budget that counts it.
    pub(super) fn correct(&mut self, at: Position, tenant: Option<&Arc<str>>, change: &Amounts) {
        let segment = self.ledger.segment_at(at.book, at.sequence);
        let quotas = segment.into_iter().flat_map(|(_, segment)| &segment.quotas);
        let pools = quotas.filter_map(|name| self.definitions.pool_of_quota(name));
        let pools = self.load_budgets(pools.collect(), tenant);
        self.ledger.correct(at, tenant, change);
        self.adjust_windows(&pools, at, tenant, change);
    }

    /// Adds a charge now, in the ledger and in every budget of the pool's quota and its ancestors.
    pub(super) fn add(&mut self, pool: ScopeNumber, tenant: Option<&Arc<str>>, change: &Amounts) {
        let Some(book) = self.books().open(pool) else {
            return;
        };
        let pools = self.load_budgets(self.definitions.lineage(pool).collect(), tenant);
        if let Some(at) = self.books().post(book, tenant, change) {
            self.adjust_windows(&pools, at, tenant, change);
        }
    }

    /// Returns the pools that have budgets. Loading the tenant's after the ledger has changed would
    /// count the change twice.
    fn load_budgets(
        &mut self,
        mut pools: Vec<ScopeNumber>,
        tenant: Option<&Arc<str>>,
    ) -> Vec<ScopeNumber> {
        pools.retain(|pool| {
            let stored = self.definitions.quota_at(*pool);
            stored.is_some_and(|stored| stored.quota.periods().next().is_some())
        });
        if let Some(tenant) = tenant {
            for pool in &pools {
                self.scopes().load_tenant(*pool, tenant);
            }
        }
        pools
    }

    /// Applies a change that the ledger has just recorded at `at` to the budgets of these pools.
    fn adjust_windows(
        &mut self,
        pools: &[ScopeNumber],
        at: Position,
        tenant: Option<&Arc<str>>,
        change: &Amounts,
    ) {
        for pool in pools {
            for rate in self.definitions.rates_used_by(*pool, tenant) {
                match self.counted_by(&rate, at, change) {
                    Some(units @ 1..) => self.scopes().raise_budget(&rate, units.unsigned_abs()),
                    Some(units) => self.scopes().lower_budget(&rate, units.unsigned_abs()),
                    None => {}
                }
            }
        }
    }

    /// How much of a change a budget counts, if any.
    fn counted_by(&self, rate: &RateRef<'_>, at: Position, change: &Amounts) -> Option<i64> {
        let (quota, unit, period) = (&rate.quota.name, &rate.rate.unit, rate.rate.period()?.1);
        let book = self.ledger.book(at.book)?;
        let units = book.counted(change, quota, rate.is_tenants(), unit, period);
        if units == 0 {
            return None;
        }
        let (budget, _) = self.gates().budget(rate, self.now())?;
        self.ledger.includes(budget, at).then_some(units)
    }

    /// Reloads the shared budgets, and those of the tenants that need scopes. Other tenants reload
    /// theirs on their next use.
    pub(crate) fn reload_quota(&mut self, pool: ScopeNumber) {
        self.reload_shared(pool);
        let quota = self.definitions.quota_at(pool).map(|stored| &stored.quota);
        let Some(quota) = quota.filter(|quota| quota.has_tenant_budgets()) else {
            return;
        };
        let rates = quota.distinct_tenant_rates().into_iter();
        let budgets = rates.filter(|rate| rate.period().is_some());
        let budgets: Vec<QuotaRate> = budgets.cloned().collect();
        let expanded = budgets.iter().flat_map(|rate| {
            let tenants = self.windows.tenants_with_window(&quota.name, rate, "");
            tenants.map(|(tenant, _)| Arc::from(tenant))
        });
        let pools = self.definitions.subtree(pool);
        let queues = pools.flat_map(|pool| self.waiters.queues_in(pool, None));
        let credited = self.ledger.credited_tenants(&quota.name).cloned();
        let tenants = expanded.chain(queues.filter_map(|key| key.tenant));
        let tenants = BTreeSet::from_iter(tenants.chain(credited));
        if self.has_all_tenants(&quota.name) {
            self.windows
                .reset_tenant_rates(&quota.name, None, budgets, self.header.stamp);
        }
        for tenant in tenants {
            self.reload_tenant(pool, &tenant);
        }
    }

    pub(crate) fn reload_shared(&mut self, pool: ScopeNumber) {
        for rate in self.definitions.rates_in(pool, None) {
            self.reload_budget(&rate);
        }
    }

    pub(crate) fn reload_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        let Some(quota) = self.definitions.quota_at(pool).map(|it| &it.quota.name) else {
            return;
        };
        self.windows.expand(quota, tenant, self.header);
        for rate in self.definitions.rates_in(pool, Some(tenant)) {
            self.reload_budget(&rate);
        }
        self.windows.mark_for_packing(quota, tenant);
    }

    /// Sets a budget's window and credit from the ledger. A tenant's windows must be in scopes. If
    /// the ledger may be incomplete, the window keeps at least its current count.
    fn reload_budget(&mut self, rate: &RateRef<'_>) {
        let Some((budget, ends_at)) = self.gates().budget(rate, self.now()) else {
            return;
        };
        let (mut count, credit) = (self.ledger.count(budget), self.ledger.credit(budget));
        let carried = self.gates().stored_count(rate).unwrap_or(0);
        if self.ledger.migration().is_some() {
            count = carried;
        } else if rate.is_tenants() && !self.has_all_tenants(&rate.quota.name) {
            count = count.max(carried);
        }
        let id = rate.id();
        if credit > 0 {
            self.windows.ensure_scope(&id, self.header);
        }
        if count < carried {
            self.scopes().lower_budget(rate, carried - count);
        } else {
            self.scopes().raise_budget(rate, count - carried);
        }
        if let Some(scope) = self.windows.number(&id) {
            let credit = (credit > 0).then_some((credit, ends_at));
            self.scopes().end_window_at(scope, ends_at);
            self.scopes().set_credit(scope, credit);
        }
    }

    /// Whether the ledger has every tenant's spending in the current periods of a quota.
    fn has_all_tenants(&self, quota: &str) -> bool {
        let recent = self.now().plus_us(-DAYS_KEPT_US)..self.now().plus_us(1);
        let mut gaps = self.ledger.gaps(quota, &recent);
        self.ledger.migration().is_none() && gaps.all(|(gap, _)| *gap != Gap::Full)
    }

    /// The reverse of a reload, for a window that is older than the ledger's record of it: adds the
    /// difference to the cell of `book` with this sequence number.
    pub(super) fn adjust_to_window(&mut self, book: u32, sequence: u64, rate: &RateRef<'_>) {
        let Some((budget, _)) = self.gates().budget(rate, self.now()) else {
            return;
        };
        let counted = self.gates().stored_count(rate).unwrap_or(0).cast_signed();
        let difference = counted - self.ledger.count(budget).cast_signed();
        let whose = Some((budget.quota.into(), budget.period));
        let column = Column::Adjustment(rate.rate.unit.clone(), whose);
        if difference != 0
            && let Some(column) = self.ledger.ensure_column(book, column, self.now())
        {
            let key = match rate.tenant() {
                Some(tenant) => AccountKey::tenant(book, Arc::clone(tenant)),
                None => AccountKey::of(book, AccountKind::Other),
            };
            let entries = [(column, difference)].into_iter();
            self.ledger
                .add_to_account(key, (sequence, sequence), entries);
        }
    }
}
