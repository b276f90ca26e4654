//! Moves a tenant's counts between the ledger, its row and scopes (S120, S150).
//!
//! A head can wait only for a scope, so a tenant is *expanded* into scopes while it has queued work,
//! and *packed* into its row afterwards. A budget's count is *loaded* from the ledger on first use.

use alloc::sync::Arc;

use super::Scopes;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::parts::definitions::RateRef;

impl Scopes<'_> {
    /// Gives a tenant's budget a window, if only the ledger has its count. This must precede any change
    /// to that window or to the tenant's accounts.
    pub(crate) fn load_budget(&mut self, rate: &RateRef<'_>) {
        if let Some(count) = self.gates().unloaded_count(rate) {
            self.raise_budget(rate, count);
        }
    }

    /// Loads all budgets of a tenant in one quota.
    pub(crate) fn load_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        let stored = self.definitions.quota_at(pool);
        if self.ledger.is_kept(self.header.features())
            && stored.is_some_and(|stored| stored.quota.has_tenant_budgets())
        {
            for rate in self.definitions.rates_in(pool, Some(tenant)) {
                self.load_budget(&rate);
            }
        }
    }

    /// Call this after creating a scope. If it is a tenant's, the tenant's budgets are loaded.
    pub(super) fn load_tenant_at(&mut self, scope: ScopeNumber) {
        if let Some((pool, tenant)) = self.gates().tenant_at(scope) {
            self.load_tenant(pool, &tenant);
        }
    }

    /// Whether the rate is a tenant's whose windows belong in its row, because nothing needs their scopes.
    pub(super) fn is_packed(&self, rate: &RateRef<'_>) -> bool {
        rate.tenant().is_some_and(|tenant| {
            self.header.features().compacts_tenants()
                && !self.windows.is_expanded(&rate.quota.name, tenant)
                && !self.waiters_view().is_awake(rate.pool, tenant)
        })
    }

    /// Expands the tenant of a job that is about to be queued, if it has one.
    pub(crate) fn expand_tenant_of(&mut self, job: JobNumber, pool: ScopeNumber) {
        if (self.windows.has_tenant_rows() || self.ledger.account_count() > 0)
            && let Some(tenant) = &self.jobs.job_options(job).tenant
        {
            self.expand_tenant(pool, tenant);
        }
    }

    /// Expands a tenant in the quota of a pool and in its ancestors.
    pub(crate) fn expand_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        for pool in self.definitions.lineage(pool) {
            self.load_tenant(pool, tenant);
        }
        for quota in self.definitions.quotas_above(pool) {
            self.windows.expand(&quota.name, tenant, self.header);
        }
    }

    pub(super) fn release_tenant_of(&mut self, job: JobNumber, pool: ScopeNumber) {
        if self.windows.has_tenant_scopes()
            && let Some(tenant) = &self.jobs.job_options(job).tenant
        {
            self.release_tenant(pool, tenant);
        }
    }

    /// Lets a tenant be packed at the end of the entry, unless it still needs its scopes then.
    pub(crate) fn release_tenant(&mut self, pool: ScopeNumber, tenant: &str) {
        for quota in self.definitions.quotas_above(pool) {
            self.windows.mark_for_packing(&quota.name, tenant);
        }
    }

    /// Packs the tenants that this entry has released.
    pub(crate) fn pack_tenants(&mut self) {
        while let Some((quota, tenant)) = self.windows.next_to_pack() {
            let pool = self.definitions.pool_of_quota(&quota);
            let waits = |pool| self.waiters_view().is_awake(pool, &Arc::from(&*tenant));
            if !self.header.features().compacts_tenants() || pool.is_some_and(waits) {
                continue;
            }
            let emptied = self
                .windows
                .pack(&quota, &tenant, self.header.now(), self.definitions);
            for scope in emptied.unwrap_or_default() {
                self.scheduler().drop_unused_scope(scope);
            }
        }
    }
}
