//! The model's overrides and resets of a quota's limits by name (S124, S126, S141).

use super::commands::Response;
use super::families::seen_by;
use super::history::{Fact, Model, Scope, override_change};
use super::named_quotas::{
    Earlier, bucket_id, bucket_prefix, is_quota_override, pool_id, rates_of, settings_of, tenant_of,
};
use fermata_pool::command::{Command, Override};
use fermata_pool::named_quota::{Quota, QuotaLimits, QuotaOverride, QuotaRate, QuotaReset};
use fermata_pool::time::Instant;
use std::collections::BTreeMap;

/// The override of one limit.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LimitOverride {
    pub(crate) values: Override,
    pub(crate) large_count: Option<u64>,
    /// Whether S125 applies.
    pub(crate) belongs_to_quota: bool,
}

/// What overrides the limits of one pool or bucket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overrides {
    pub(crate) max: Option<LimitOverride>,
    pub(crate) rate: Option<LimitOverride>,
    /// Both, as they are shown under their ID.
    pub(crate) combined: Option<Override>,
}

fn is_same(one: &QuotaRate, other: &QuotaRate) -> bool {
    bucket_id("", one, None) == bucket_id("", other, None)
}

/// Whether each named rate is defined, and named only once.
fn are_defined(named: &[QuotaRate], defined: &[&QuotaRate]) -> bool {
    named.iter().all(|rate| {
        defined.iter().any(|it| is_same(it, rate))
            && named.iter().filter(|it| is_same(it, rate)).count() == 1
    })
}

impl Model {
    pub(crate) fn overrides_of(&self, scope: &str) -> Overrides {
        let is_change = |fact: &&Fact| override_change(fact).is_some_and(|it| it.0 == scope);
        if let Some(Fact::Overridden(_, overrides)) = self.facts.iter().rfind(is_change) {
            return (**overrides).clone();
        }
        let Some(whole) = self.override_of(scope) else {
            return Overrides::default();
        };
        let part = |values, large_count| LimitOverride {
            values,
            large_count,
            belongs_to_quota: is_quota_override(&self.facts, scope),
        };
        let (mut max, mut rate) = (whole.clone(), whole.clone());
        (max.count, max.window_s, rate.amount) = (None, None, None);
        let large_count = self.large_count(scope);
        let sets_rate = large_count.is_some() || rate.count.is_some() || rate.window_s.is_some();
        Overrides {
            max: max.amount.is_some().then(|| part(max, None)),
            rate: sets_rate.then(|| part(rate, large_count)),
            combined: Some(whole.clone()),
        }
    }

    fn changed_overrides(&self, scope: &str, change: impl FnOnce(&mut Overrides)) -> Fact {
        let mut overrides = self.overrides_of(scope);
        change(&mut overrides);
        let [max, rate] = [&overrides.max, &overrides.rate].map(|it| Some(&it.as_ref()?.values));
        overrides.combined = match (max, rate) {
            (Some(max), Some(rate)) => Some(Override {
                amount: max.amount,
                expires_at: max.expires_at.and_then(|at| Some(at.max(rate.expires_at?))),
                note: if max.note.is_empty() { rate } else { max }.note.clone(),
                ..rate.clone()
            }),
            _ => max.or(rate).cloned(),
        };
        Fact::Overridden(scope.into(), Box::new(overrides))
    }

    pub(crate) fn change_overrides(&mut self, scope: &str, change: impl FnOnce(&mut Overrides)) {
        self.push(self.changed_overrides(scope, change));
    }

    /// When the overrides of a scope expire.
    pub(crate) fn override_ends(&self, scope: &str) -> Vec<Instant> {
        let Overrides { max, rate, .. } = self.overrides_of(scope);
        let limits = max.into_iter().chain(rate);
        limits.filter_map(|it| it.values.expires_at).collect()
    }

    pub(crate) fn expire_overrides(&mut self, scope: &str) {
        let now = self.now();
        if self.override_ends(scope).iter().any(|at| *at <= now) {
            self.change_overrides(scope, |overrides| {
                for limit in [&mut overrides.max, &mut overrides.rate] {
                    limit.take_if(|it| it.values.expires_at.is_some_and(|at| at <= now));
                }
            });
        }
    }

    /// Gives each rate of an edited quota, or of one tenant, the override that it had.
    pub(crate) fn move_overrides(
        &mut self,
        earlier: &[Earlier],
        quota: &Quota,
        tenant: Option<&str>,
    ) {
        if !self.has_format(5) {
            return;
        }
        let rates = rates_of(quota, tenant);
        let own = Vec::from_iter(earlier.iter().filter(|it| !it.is_inline));
        let mut overrides: Vec<(Scope, Option<LimitOverride>)> = Vec::new();
        for it in &own {
            overrides.push((it.scope.clone(), None));
        }
        for (_, rate) in &rates {
            overrides.push((bucket_id(&quota.name, rate, tenant), None));
        }
        for (scope, rate) in &rates {
            let bucket = bucket_id(&quota.name, rate, tenant);
            let same = own.iter().find(|it| it.bucket == bucket);
            let from = same.map_or(&bucket, |it| &it.scope);
            overrides.push((scope.clone(), self.overrides_of(from).rate));
        }
        if own.is_empty()
            && tenant.is_none()
            && let Some(of_pool) = self.overrides_of(&pool_id(quota)).rate
        {
            let window = earlier.iter().find_map(|it| it.window.as_ref());
            let closest = rates.iter().min_by_key(|(_, rate)| {
                let window_s = settings_of(rate).window_s;
                let has_length = window.is_some_and(|it| it.settings.window_s == window_s);
                let id = bucket_id("", rate, None);
                (&*rate.unit != "requests", !has_length, window_s, id)
            });
            overrides.extend(closest.map(|(scope, _)| (scope.clone(), Some(of_pool))));
        }
        for (scope, new) in BTreeMap::from_iter(overrides) {
            if new != self.overrides_of(&scope).rate {
                let fact = self.changed_overrides(&scope, |it| it.rate = new);
                self.facts.push(fact);
            }
        }
    }

    /// Removes the overrides of the rates of a quota that is about to be deleted.
    pub(crate) fn drop_rate_overrides(&mut self, quota: &Quota) {
        for scope in self.scopes() {
            let is_rate = scope.starts_with(&bucket_prefix(&quota.name))
                || (scope == pool_id(quota) && !quota.rates.is_empty());
            if is_rate && self.has_format(5) && self.overrides_of(&scope).rate.is_some() {
                self.change_overrides(&scope, |it| it.rate = None);
            }
        }
    }

    /// Executes a command that names limits of a quota.
    pub(crate) fn quota_control(&mut self, command: &Command) -> Response {
        let result = match command {
            Command::OverrideQuota(request) => self.override_quota(request),
            Command::ClearQuotaOverride(limits) => self.clear_quota_override(limits),
            Command::ResetQuota(request) => self.reset_quota(request),
            other => panic!("{other:?} names no limits"),
        };
        result.map_or_else(Response::Refused, |()| Response::Done)
    }

    /// The pool of a quota, and the window IDs of the named rates.
    fn named_limits(
        &self,
        (quota, tenant): (&str, Option<&str>),
        names_max: bool,
        named: &[QuotaRate],
    ) -> Result<(Scope, Vec<Scope>), &'static str> {
        let (quota, _) = self.quota(quota).ok_or("unknown_quota")?;
        let quota = seen_by(&self.facts, quota, tenant);
        let rates = rates_of(&quota, tenant);
        let is_valid = are_defined(named, &Vec::from_iter(rates.iter().map(|it| it.1)))
            && (names_max || !named.is_empty())
            && !(names_max && tenant.is_some());
        let id = |rate| Some(rates.iter().find(|it| is_same(it.1, rate))?.0.clone());
        let limits = (pool_id(&quota), named.iter().filter_map(id).collect());
        is_valid.then_some(limits).ok_or("invalid_request")
    }

    fn override_quota(&mut self, request: &QuotaOverride) -> Result<(), &'static str> {
        let owner = (&*request.quota, request.tenant.as_deref());
        let (pool, scopes) = self.named_limits(owner, request.max.is_some(), &request.rates)?;
        if request.expires_at.is_some_and(|at| at <= self.now()) {
            return Err("invalid_request");
        }
        let replace = |limit: &mut Option<LimitOverride>, amount, count: Option<u64>| {
            let old = limit.take().map(|it| it.values);
            let kept =
                old.filter(|it| request.note.is_empty() && it.expires_at == request.expires_at);
            *limit = Some(LimitOverride {
                values: Override {
                    count: count.map(|count| count.try_into().unwrap_or(u32::MAX)),
                    window_s: None,
                    amount,
                    expires_at: request.expires_at,
                    note: kept.map_or(request.note.clone(), |it| it.note),
                },
                large_count: count,
                belongs_to_quota: true,
            });
        };
        if request.max.is_some() {
            self.change_overrides(&pool, |it| replace(&mut it.max, request.max, None));
        }
        for (scope, rate) in scopes.iter().zip(&request.rates) {
            self.change_overrides(scope, |it| replace(&mut it.rate, None, Some(rate.count)));
        }
        Ok(())
    }

    fn clear_quota_override(&mut self, limits: &QuotaLimits) -> Result<(), &'static str> {
        let owner = (&*limits.quota, limits.tenant.as_deref());
        let (pool, scopes) = self.named_limits(owner, limits.max, &limits.rates)?;
        if limits.max && self.overrides_of(&pool).max.is_some() {
            self.change_overrides(&pool, |it| it.max = None);
        }
        for scope in scopes {
            if self.overrides_of(&scope).rate.is_some() {
                self.change_overrides(&scope, |it| it.rate = None);
            }
        }
        Ok(())
    }

    fn reset_quota(&mut self, request: &QuotaReset) -> Result<(), &'static str> {
        let (quota, _) = self.quota(&request.quota).ok_or("unknown_quota")?;
        let tenant = request.tenant.as_deref();
        let quota = seen_by(&self.facts, quota, tenant);
        let mut of_tenants = Vec::from_iter(&quota.per_tenant.rates);
        let mut shared = Vec::new();
        if tenant.is_none() {
            of_tenants.extend(quota.options.plans.iter().flat_map(|it| &it.limits.rates));
            shared = rates_of(&quota, None);
        }
        let defined = Vec::from_iter(shared.iter().map(|it| it.1).chain(of_tenants.clone()));
        if !are_defined(&request.rates, &defined) || (tenant.is_some() && defined.is_empty()) {
            return Err("invalid_request");
        }
        let is_covered = |rate: &QuotaRate| match &request.rates[..] {
            [] => settings_of(rate).window_s < 86_400,
            named => named.iter().any(|it| is_same(it, rate)),
        };
        self.reset(|scope| match tenant_of(&quota.name, scope) {
            None => shared.iter().any(|it| *it.0 == *scope && is_covered(it.1)),
            Some(owner) => {
                let is_its_id = |rate| *bucket_id(&quota.name, rate, Some(owner)) == *scope;
                tenant.is_none_or(|tenant| tenant == owner)
                    && of_tenants.iter().any(|it| is_covered(it) && is_its_id(it))
            }
        });
        Ok(())
    }
}
