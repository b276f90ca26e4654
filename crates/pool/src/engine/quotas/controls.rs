//! Overrides and resets the limits of a quota by name (S124, S126).

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::attribute::Attribute;
use crate::model::command::Command;
use crate::model::definitions::Override;
use crate::model::limits::{AMOUNT_MAX, COUNT_MAX, InvalidField, within};
use crate::model::named_quota::{Quota, QuotaRate, pool_of};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota_controls::{QuotaOverride, QuotaReset};
use crate::model::time::Instant;

impl Pool {
    /// The overrides of single windows that the request amounts to on format 4.
    pub(crate) fn override_steps(&self, request: &QuotaOverride) -> Result<Vec<Command>, Refusal> {
        let quota = &self.definitions.quota_named(&request.quota)?.1.quota;
        request
            .check(self.definitions.rates_of(quota, request.tenant.as_deref()))
            .map_err(Refusal::Invalid)?;
        let pool = pool_of(&quota.name);
        self.check_shared_expiry(quota, request)?;
        let mut counts = BTreeMap::new();
        if let Some(max) = request.max {
            within("max", max.into(), 0, AMOUNT_MAX).map_err(Refusal::Invalid)?;
            counts.insert(pool.clone(), None);
        }
        for rate in &request.rates {
            within("count", rate.count, 0, COUNT_MAX).map_err(Refusal::Invalid)?;
            counts.insert(
                quota.window_id(rate, request.tenant.as_deref()),
                Some(rate.count),
            );
        }
        self.windows
            .check_override_room(counts.keys().map(String::as_str))?;
        let steps = counts.into_iter().map(|(id, count)| {
            // `max` and the first rate share the pool's override, so keep the one that is not named.
            let old = self.windows.override_of(&id).cloned().unwrap_or_default();
            let keeps_note = request.note.is_empty() && old.expires_at == request.expires_at;
            let r#override = Override {
                count: None,
                window_s: old.window_s.filter(|_| count.is_none()),
                amount: request.max.filter(|_| id == pool).or(old.amount),
                expires_at: request.expires_at,
                note: if keeps_note {
                    old.note
                } else {
                    request.note.clone()
                },
            };
            let count = count
                .or(self.windows.override_count(&id))
                .map(Attribute::Count);
            let scope = id.into();
            Command::PutOverride {
                scope,
                sizes: r#override,
            }
            .with(Vec::from_iter(count))
        });
        Ok(steps.collect())
    }

    /// `max` and the first rate have one expiry, so overriding one of them must not end the other's
    /// override early, or prolong it.
    fn check_shared_expiry(&self, quota: &Quota, request: &QuotaOverride) -> Result<(), Refusal> {
        let old = self.windows.override_of(&pool_of(&quota.name));
        let (Some(old), Some(first), None) = (old, quota.rates.first(), &request.tenant) else {
            return Ok(());
        };
        let names_first = request.rates.iter().any(|rate| rate.has_window_of(first));
        let other = match (request.max.is_some(), names_first) {
            _ if old.expires_at == request.expires_at => return Ok(()),
            (true, false) if old.count.is_some() || old.window_s.is_some() => first.name(),
            (false, true) if old.amount.is_some() => "max".into(),
            _ => return Ok(()),
        };
        let end = |at: Option<Instant>| at.map_or("no expiry".into(), |at| format!("{at}"));
        let allowed = format!(
            "{}, because the override of {other} must end at the same time; or override {other} too",
            end(old.expires_at)
        );
        Err(Refusal::Invalid(InvalidField::new(
            "expires_at",
            end(request.expires_at),
            allowed,
        )))
    }

    /// Whether a window belongs to a quota's rate of a day or longer, which a reset keeps unless it
    /// is asked not to.
    pub(crate) fn is_long_rate(&self, window: &str) -> bool {
        let rate = self.definitions.quota_window(window);
        rate.is_some_and(|(_, rate, _)| !rate.settings().is_short())
    }

    /// Resets the other rates of every quota and tenant, all or none (S181).
    pub(crate) fn reset_short_rates(&mut self) -> Result<(), Refusal> {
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

    pub(crate) fn reset_quota(&mut self, request: &QuotaReset) -> Result<Outcome, Refusal> {
        let (pool, stored) = self.definitions.quota_named(&request.quota)?;
        let stored = Arc::clone(stored);
        let (quota, tenant) = (&stored.quota, request.tenant.as_deref());
        let rates = self.definitions.rates_of(quota, tenant);
        request.check(quota, rates).map_err(Refusal::Invalid)?;
        let of_all_tenants = self.check_tenants_can_reset(quota, request)?;
        if let Some(tenant) = tenant {
            self.windows.expand(&quota.name, tenant, &mut self.header);
        }
        let rates = rates.iter().filter(|rate| request.covers(rate));
        let mut scopes = Vec::from_iter(
            rates.filter_map(|rate| self.windows.number(&quota.window_id(rate, tenant))),
        );
        for rate in &of_all_tenants {
            let expanded = self.windows.tenants_with_window(&quota.name, rate, "");
            scopes.extend(expanded.map(|(_, scope)| scope));
        }
        self.post_reset(pool, tenant.map(Arc::from).as_ref(), &|rate| {
            request.covers(rate)
        });
        self.windows
            .reset_tenant_rates((&quota.name, None), of_all_tenants, self.header.stamp);
        if tenant.is_none() {
            self.end_slowdowns(pool);
        }
        for scope in scopes {
            self.reset_scope(scope);
        }
        Ok(Outcome::Done)
    }
}
