//! The tenants and queued jobs that an edit stops, after the changes of plan that follow it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fermata_api::excerpt::excerpt;
use fermata_api::warnings::{EditWarning, PlanChange};
use fermata_ids::amount::with_unit;
use fermata_pool::ClusterState;
use fermata_pool::id::check_key;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{Quota, QuotaRate, TenantLimits};
use fermata_pool::time::Instant;

use super::limits::{NAMED_MAX, below_usage};
use crate::convert::names;

/// Bounds the time for which an edit reads the state.
const TENANTS_CHECKED_MAX: usize = 1_000;

/// The future limits of the tenants whose plan changes.
pub(crate) type NewLimits<'a> = BTreeMap<Arc<str>, &'a TenantLimits>;

pub(crate) fn new_limits<'a>(
    quota: &'a Quota,
    changes: &[PlanChange],
) -> Result<NewLimits<'a>, InvalidField> {
    let limits = changes.iter().map(|change| {
        check_key("assignments", &change.tenant)?;
        let plan = change.plan.as_deref().unwrap_or_default();
        let (_, limits) = quota
            .tenant_limits()
            .find(|(name, _)| *name == plan)
            .ok_or_else(|| {
                InvalidField::new(
                    "assignments",
                    format!("plan {:?}", excerpt(plan)),
                    "one of the quota's plans",
                )
            })?;
        Ok((change.tenant.as_str().into(), limits))
    });
    limits.collect()
}

/// The budgets of `new` that are lower than in `old`, or missing there.
fn tightened<'a>(old: &TenantLimits, new: &'a TenantLimits) -> impl Iterator<Item = &'a QuotaRate> {
    new.rates.iter().filter(|rate| {
        let is_as_strict = |old: &QuotaRate| {
            (&old.unit, &old.length) == (&rate.unit, &rate.length) && old.count <= rate.count
        };
        rate.period().is_some() && !old.rates.iter().any(is_as_strict)
    })
}

/// The tenants that have already used a budget which the edit lowers or adds.
pub(super) fn stopped_tenants(
    state: &ClusterState,
    new: &Quota,
    moved: &NewLimits,
    at: Instant,
) -> Vec<EditWarning> {
    let Some(old) = state.quota(&new.name).map(|stored| stored.definition) else {
        return Vec::new();
    };
    let lowers_budget = old.tenant_limits().any(|(plan, before)| {
        new.tenant_limits()
            .any(|(name, after)| name == plan && tightened(before, after).next().is_some())
    });
    let mut tenants = BTreeSet::from_iter(moved.keys().cloned());
    if lowers_budget {
        tenants.extend(state.known_tenants(&new.name, &Arc::default(), TENANTS_CHECKED_MAX));
    }
    let stopped = tenants.iter().filter_map(|tenant| {
        let [before, unmoved] = [old, new].map(|quota| state.tenant_limits(quota, tenant));
        let after = moved.get(tenant).copied().unwrap_or(unmoved);
        tightened(before, after).find_map(|rate| {
            let owner = (&*new.name, Some(tenant));
            let (used, credit) = state.budget_use_under(owner, &after.rates, rate, at)?;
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

/// Describes the queued jobs that cost more than a rate will allow.
pub(crate) fn oversized_jobs(jobs: &[(&str, &QuotaRate, u64)]) -> Vec<EditWarning> {
    let warnings = jobs.iter().take(NAMED_MAX).map(|(job, rate, cost)| {
        let cost = with_unit(&rate.unit, *cost);
        let message = format!(
            "job {job} needs {cost}, more than its rate allows; raise the rate or cancel the job"
        );
        EditWarning::new("oversized_job", message)
    });
    warnings.collect()
}
