//! Loads the windows of budgets from the ledger, and lets them follow its corrections (S150).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{Amounts, DAYS_KEPT_US, Gap, Position};
use crate::model::named_quota::QuotaRate;
use crate::model::window::meter::Charge;
use crate::parts::gates::RateOwner;
use crate::schema::header::StoredQuota;

/// The quotas whose budgets a change may concern.
type Quotas = Vec<(ScopeNumber, Arc<StoredQuota>)>;

impl Pool {
    /// Gives a tenant a window for each budget in which it has spent something. This must precede any
    /// change to those windows or to its accounts, and its entry into a queue.
    pub(crate) fn load_budgets(
        &mut self,
        (pool, tenant): (ScopeNumber, &Arc<str>),
        rates: &[QuotaRate],
    ) {
        for rate in rates {
            if let Some(count) = self.unloaded_count(pool, tenant, rate) {
                self.charge_budget((pool, Some(tenant)), rate, count);
            }
        }
    }

    /// What a tenant has spent of a budget, if only the ledger has that count.
    pub(crate) fn unloaded_count(
        &self,
        pool: ScopeNumber,
        tenant: &Arc<str>,
        rate: &QuotaRate,
    ) -> Option<u64> {
        if rate.period().is_none() || self.stored_count((pool, Some(tenant)), rate).is_some() {
            return None;
        }
        let now = self.now();
        let window = self.gates().unloaded_window((pool, tenant), rate, now)?;
        Some(window.used(now))
    }

    /// [`Pool::load_budgets`] in one quota, if the ledger has anything to load.
    pub(crate) fn load_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        let stored = self.definitions.quota_at(pool);
        let stored = stored.filter(|it| self.keeps_ledger() && it.quota.has_tenant_budgets());
        if let Some(stored) = stored.cloned() {
            let rates = self.definitions.rates_of(&stored.quota, Some(tenant));
            self.load_budgets((pool, tenant), rates);
        }
    }

    /// Call this after creating a scope. If it is a tenant's, the tenant's budgets are loaded.
    pub(crate) fn load_window(&mut self, scope: ScopeNumber) -> Option<()> {
        let (pool, tenant) = self.gates().tenant_at(scope)?;
        self.load_tenant(pool, &tenant);
        Some(())
    }

    /// The count of a budget's window, if it has one.
    pub(crate) fn stored_count(
        &self,
        (pool, tenant): RateOwner<'_>,
        rate: &QuotaRate,
    ) -> Option<u64> {
        let (quota, now) = (&self.definitions.quota_at(pool)?.quota, self.now());
        let window = match tenant {
            None => self.windows.read_stored(&quota.window_id(rate, None), now),
            Some(name) => match self.windows.tenant(&quota.name, name) {
                Some(row) => row.read(|it| it.has_window_of(rate), now),
                None if !self.windows.is_expanded(&quota.name, name) => None,
                None => self
                    .windows
                    .read_stored(&quota.window_id(rate, Some(name)), now),
            },
        };
        Some(window?.used(now))
    }

    /// Adds to the window of a budget, but not to the ledger.
    pub(crate) fn charge_budget(
        &mut self,
        (pool, tenant): RateOwner<'_>,
        rate: &QuotaRate,
        cost: u64,
    ) {
        let Some(stored) = self
            .definitions
            .quota_at(pool)
            .cloned()
            .filter(|_| cost > 0)
        else {
            return;
        };
        let quota = &stored.quota;
        if let Some(name) = tenant.filter(|name| self.is_packed(pool, &quota.name, name)) {
            let (costs, header) = (core::iter::once((rate, cost)), &mut self.header);
            self.windows
                .charge_tenant((&quota.name, name), costs, header, &self.definitions);
            return;
        }
        let id = quota.window_id(rate, tenant.map(|name| &**name));
        let scope = self.windows.ensure_scope(&id, &mut self.header);
        let (job, settings) = (None, rate.settings());
        self.charge(
            scope,
            &Charge {
                job,
                settings,
                cost,
            },
        );
        self.touch_rates(pool);
        self.windows.record_overrun(&id);
        if let Some(name) = tenant {
            self.windows.mark_for_packing(&quota.name, name);
        }
    }

    /// Whether the ledger has every tenant's spending in the current periods of a quota.
    pub(super) fn has_all_tenants(&self, quota: &str) -> bool {
        let recent = self.now().plus_us(-DAYS_KEPT_US)..self.now().plus_us(1);
        self.ledger.migration().is_none()
            && self.ledger.gaps(quota, &recent).all(|it| it.0 != Gap::Full)
    }

    /// Sets a budget's window and credit from the ledger. A tenant's windows must be in scopes. If
    /// the ledger may be incomplete, the window keeps at least its current count.
    pub(super) fn reload_budget(&mut self, owner: RateOwner<'_>, rate: &QuotaRate) -> Option<()> {
        let stored = Arc::clone(self.definitions.quota_at(owner.0)?);
        let (budget, ends_at) = self.gates().budget(owner, rate, self.now())?;
        let (mut count, credit) = (self.ledger.count(budget), self.ledger.credit(budget));
        let carried = self.stored_count(owner, rate).unwrap_or(0);
        if self.ledger.migration().is_some() {
            count = carried;
        } else if owner.1.is_some() && !self.has_all_tenants(&stored.quota.name) {
            count = count.max(carried);
        }
        let id = stored.quota.window_id(rate, owner.1.map(|name| &**name));
        if credit > 0 {
            self.windows.ensure_scope(&id, &mut self.header);
        }
        if count < carried {
            self.windows.refund_budget(&id, carried - count, self.now());
            self.touch_rates(owner.0);
        }
        self.charge_budget(owner, rate, count.saturating_sub(carried));
        let scope = self.windows.number(&id)?;
        self.end_window_at(scope, ends_at);
        self.change_credit(scope, (credit > 0).then_some((credit, ends_at)));
        Some(())
    }

    /// Reloads all budgets of one tenant.
    pub(crate) fn reload_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) -> Option<()> {
        let stored = Arc::clone(self.definitions.quota_at(pool)?);
        self.windows
            .expand(&stored.quota.name, tenant, &mut self.header);
        for rate in self.definitions.rates_of(&stored.quota, Some(tenant)) {
            self.reload_budget((pool, Some(tenant)), rate);
        }
        self.windows.mark_for_packing(&stored.quota.name, tenant);
        Some(())
    }

    /// A quota and its ancestors, with the tenant's budgets loaded.
    pub(crate) fn budgets_above(&mut self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> Quotas {
        let pools = Vec::from_iter(self.definitions.lineage(pool));
        self.with_budgets(pools, tenant)
    }

    /// The same for the quotas that an earlier charge counts for.
    pub(super) fn budgets_at(&mut self, at: Position, tenant: Option<&Arc<str>>) -> Quotas {
        let segment = self.ledger.segment_at(at.book, at.sequence);
        let names = segment.into_iter().flat_map(|(_, segment)| &segment.quotas);
        let pools = names.filter_map(|name| self.definitions.pool_of_quota(name));
        self.with_budgets(pools.collect(), tenant)
    }

    fn with_budgets(&mut self, pools: Vec<ScopeNumber>, tenant: Option<&Arc<str>>) -> Quotas {
        let quotas = pools.into_iter().filter_map(|pool| {
            let stored = self.definitions.quota_at(pool)?;
            stored.quota.periods().next()?;
            Some((pool, Arc::clone(stored)))
        });
        let quotas = Vec::from_iter(quotas);
        for (pool, _) in &quotas {
            tenant.inspect(|tenant| self.load_tenant(*pool, tenant));
        }
        quotas
    }

    /// Applies a change that the ledger has just recorded at `at` to the window of each budget that
    /// counts it.
    pub(super) fn adjust_budgets(
        &mut self,
        quotas: &Quotas,
        (at, tenant): (Position, Option<&Arc<str>>),
        change: &Amounts,
    ) {
        for (pool, stored) in quotas {
            for owner in [None].into_iter().chain(tenant.map(Some)) {
                let name = owner.map(|name| &**name);
                for rate in self.definitions.rates_of(&stored.quota, name) {
                    match self.difference((*pool, owner), rate, at, change) {
                        Some(units @ 1..) => {
                            self.charge_budget((*pool, owner), rate, units.unsigned_abs());
                        }
                        Some(units) => {
                            let id = stored.quota.window_id(rate, name);
                            self.windows
                                .refund_budget(&id, units.unsigned_abs(), self.now());
                            self.touch_rates(*pool);
                        }
                        None => {}
                    }
                }
            }
        }
    }

    fn difference(
        &self,
        owner: RateOwner<'_>,
        rate: &QuotaRate,
        at: Position,
        change: &Amounts,
    ) -> Option<i64> {
        let quota = &*self.definitions.quota_at(owner.0)?.quota.name;
        let (whose, budget) = ((quota, owner.1.is_some()), (&*rate.unit, rate.period()?.1));
        let units = Some(self.ledger.book(at.book)?.counted(change, whose, budget));
        units.filter(|units| *units != 0)?;
        let (budget, _) = self.gates().budget(owner, rate, self.now())?;
        units.filter(|_| self.ledger.includes(budget, at))
    }
}
