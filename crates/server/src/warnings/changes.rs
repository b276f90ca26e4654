//! Warnings that compare a quota's new definition with the stored one, its overrides and its tenants.

use std::sync::Arc;

use fermata_api::warnings::EditWarning;
use fermata_pool::Pool;
use fermata_pool::format::LIMIT_OVERRIDES;
use fermata_pool::id::QuotaWindow;
use fermata_pool::named_quota::{Quota, QuotaRate};
use fermata_pool::time::Instant;

use super::limits::{NAMED_MAX, below_usage, max_overridden, rate_overridden};
use crate::convert::names;

/// Bounds the time for which an edit reads the state.
const TENANTS_CHECKED_MAX: usize = 1_000;

pub(super) fn warnings(pool: &Pool, new: &Quota, at: Instant) -> Vec<EditWarning> {
    let mut warnings = Vec::new();
    for (id, _) in pool.quota_overrides(&new.name).take(NAMED_MAX) {
        warnings.extend(max_overridden(pool, id));
        warnings.extend(ended_override(pool, new, id).or_else(|| rate_overridden(pool, id)));
    }
    if let Some(old) = pool.quota(&new.name) {
        warnings.extend(left_parents(pool, old.definition, new));
        warnings.extend(stopped_tenants(pool, old.definition, new, at));
    }
    warnings
}

/// The shared rates of a definition, or those that it gives a tenant.
fn rates_of<'a>(pool: &Pool, quota: &'a Quota, tenant: Option<&str>) -> &'a [QuotaRate] {
    tenant.map_or(&quota.rates, |tenant| {
        &pool.tenant_limits(quota, tenant).rates
    })
}

/// A rate with a new length is another rate, so such an edit can lift a pause.
fn ended_override(pool: &Pool, new: &Quota, id: &str) -> Option<EditWarning> {
    pool.override_of_rate(id)
        .filter(|_| pool.format() >= LIMIT_OVERRIDES)?;
    let (name, tenant) = (
        pool.quota_rate_of(id)?.name(),
        QuotaWindow::parse(id).and_then(|window| window.tenant),
    );
    let is_removed = rates_of(pool, new, tenant)
        .iter()
        .all(|rate| rate.name() != name);
    is_removed.then(|| {
        let message = format!(
            "this edit removes {}, which ends its override",
            names::limit(pool, id)
        );
        EditWarning::new("override_ends", message)
    })
}

/// A file that omits `parents` removes them.
fn left_parents(pool: &Pool, old: &Quota, new: &Quota) -> Vec<EditWarning> {
    let ancestors = || {
        new.options
            .parents
            .iter()
            .flat_map(|parent| pool.quota_lineage(parent))
    };
    // A parent that is not stored yet may lead to any of them.
    let are_known = new
        .options
        .parents
        .iter()
        .all(|parent| pool.quota(parent).is_some());
    let left = old
        .options
        .parents
        .iter()
        .filter(|parent| are_known && ancestors().all(|ancestor| ancestor.name != **parent));
    left.map(|parent| {
        let message = format!(
            "quota \"{}\" leaves \"{parent}\", whose limits and reports no longer cover its work",
            new.name
        );
        EditWarning::new("leaves_parent", message)
    })
    .collect()
}

/// The budgets of `new` that are lower than in `old`, or missing there.
fn tightened<'a>(old: &[QuotaRate], new: &'a [QuotaRate]) -> impl Iterator<Item = &'a QuotaRate> {
    new.iter().filter(|rate| {
        let is_as_strict = |old: &QuotaRate| {
            (&old.unit, &old.length) == (&rate.unit, &rate.length) && old.count <= rate.count
        };
        rate.period().is_some() && !old.iter().any(is_as_strict)
    })
}

/// The tenants that have already used a budget which the edit lowers or adds.
fn stopped_tenants(pool: &Pool, old: &Quota, new: &Quota, at: Instant) -> Vec<EditWarning> {
    if old.tenant_limits().eq(new.tenant_limits()) {
        return Vec::new();
    }
    let tenants = pool.known_tenants(&new.name, &Arc::default(), TENANTS_CHECKED_MAX);
    let stopped = tenants.iter().filter_map(|tenant| {
        let [before, after] = [old, new].map(|quota| rates_of(pool, quota, Some(tenant)));
        tightened(before, after).find_map(|rate| {
            let (used, credit) = pool.budget_use((&new.name, Some(tenant)), rate, at)?;
            let limit = format!(
                "{} of tenant \"{tenant}\" of quota \"{}\"",
                names::rate(rate),
                new.name
            );
            below_usage(&limit, rate, used, rate.count.saturating_add(credit))
        })
    });
    stopped.take(NAMED_MAX).collect()
}
