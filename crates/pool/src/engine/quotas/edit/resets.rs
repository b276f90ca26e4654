//! Resets the rates of a quota, in its windows and in the ledger (S32, S126, S181).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::QuotaEditor;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota_controls::QuotaReset;

impl QuotaEditor<'_> {
    /// Resets the rates that the request names, or else those that are shorter than a day.
    pub(crate) fn reset_quota(&mut self, request: &QuotaReset) -> Result<Outcome, Refusal> {
        let (pool, stored) = self.definitions.quota_named(&request.quota)?;
        let stored = Arc::clone(stored);
        let (quota, tenant) = (&stored.quota, request.tenant.as_deref().map(Arc::from));
        let rates = self.definitions.rates_of(quota, tenant.as_deref());
        request.check(quota, rates).map_err(Refusal::Invalid)?;
        let of_all_tenants = self.check_tenants_can_reset(quota, request)?;
        if let Some(tenant) = &tenant {
            self.windows.expand(&quota.name, tenant, self.header);
        }
        let rates = self.definitions.rates_in(pool, tenant.as_ref());
        let rates = rates.filter(|rate| request.covers(rate.rate));
        let mut scopes = Vec::from_iter(rates.filter_map(|rate| self.windows.number(&rate.id())));
        for rate in &of_all_tenants {
            let expanded = self.windows.tenants_with_window(&quota.name, rate, "");
            scopes.extend(expanded.map(|(_, scope)| scope));
        }
        self.bookkeeper()
            .post_reset(pool, tenant.as_ref(), &|rate| request.covers(rate));
        self.windows
            .reset_tenant_rates(&quota.name, None, of_all_tenants, self.header.stamp);
        if tenant.is_none() {
            self.end_slowdowns(pool);
        }
        for scope in scopes {
            self.scopes().reset(scope);
        }
        Ok(Outcome::Done)
    }

    /// Does what a quota adds to the reset of the scope `id`, whose own window the caller resets. The ID
    /// of a quota's pool stands for all its rates.
    pub(crate) fn prepare_reset(&mut self, id: &str) {
        self.windows.expand_for(id, self.header);
        self.bookkeeper().post_reset_by_id(id);
        if let Some(quota) = self.definitions.quota_of_pool(id) {
            self.windows.reset_tenants(&quota.name);
        }
        let pool = self.windows.number(id);
        for bucket in pool.map_or_else(Vec::new, |pool| self.buckets_of(pool)) {
            self.scopes().reset(bucket);
        }
    }

    /// The same for a reset of all scopes. It changes nothing if it fails.
    pub(crate) fn prepare_reset_all(&mut self, keeps_budgets: bool) -> Result<(), Refusal> {
        if keeps_budgets {
            return self.reset_short_rates();
        }
        for pool in Vec::from_iter(self.definitions.quotas_by_pool().map(|(pool, _)| pool)) {
            self.bookkeeper().post_reset(pool, None, &|_| true);
        }
        self.windows.reset_all_tenants();
        Ok(())
    }

    fn reset_short_rates(&mut self) -> Result<(), Refusal> {
        let mut requests = Vec::new();
        for (_, stored) in self.definitions.quotas_by_pool() {
            let request = QuotaReset {
                quota: stored.quota.name.clone(),
                ..QuotaReset::default()
            };
            self.check_tenants_can_reset(&stored.quota, &request)?;
            requests.push(request);
        }
        requests
            .iter()
            .try_for_each(|request| self.reset_quota(request).map(drop))
    }

    /// Returns the rates that the request resets for all tenants.
    fn check_tenants_can_reset(
        &self,
        quota: &Quota,
        request: &QuotaReset,
    ) -> Result<Vec<QuotaRate>, Refusal> {
        let rates = request.rates_of_all_tenants(quota);
        if !rates.is_empty() && !self.windows.can_edit_tenants(&quota.name) {
            let allowed =
                "none until earlier changes have reached every tenant; try again in a minute";
            let invalid = InvalidField::new("rates", "a per-tenant rate", allowed);
            return Err(Refusal::Invalid(invalid));
        }
        Ok(rates)
    }
}
