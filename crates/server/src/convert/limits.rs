//! Converts the limits in effect for a quota and an optional tenant (S163).

use fermata_api::condition::{Condition, LimitUsage};
use fermata_api::named_quotas::RateUsage;
use fermata_api::vendor::VendorLimit;
use fermata_pool::ClusterState;
use fermata_pool::condition::{LimitView, Measure};
use fermata_pool::time::Instant;

use super::named_quotas::{rate, rate_usage};
use super::quota_controls::{max_override, rate_override};
use super::to_api::time;
use super::visibility::Visibility;

pub(crate) fn limits(
    state: &ClusterState,
    quota: &str,
    tenant: Option<&str>,
    visibility: &Visibility,
    at: Instant,
) -> Vec<LimitUsage> {
    let mut limits = state.limits(quota, tenant, at);
    limits.retain(|limit| visibility.sees_quota(state, &limit.quota.name));
    let mut shown = Vec::from_iter(limits.iter().map(|view| limit(state, view, at)));
    for r#override in shown.iter_mut().flat_map(|limit| &mut limit.r#override) {
        r#override.author.take_if(|_| !visibility.is_all());
    }
    shown
}

/// The shared rates of one quota among some limits, as the `rates` field has them.
pub(crate) fn own_rates(limits: &[LimitUsage], quota: &str) -> Vec<RateUsage> {
    let own = limits
        .iter()
        .filter(|it| it.quota == quota && it.rate.is_some());
    own.map(|limit| limit.usage.clone()).collect()
}

/// Marks the rate that a chart of the quota should show.
pub(crate) fn mark_scarcest(limits: &mut [LimitUsage], quota: &str, condition: Option<&Condition>) {
    let own = limits
        .iter_mut()
        .filter(|it| it.quota == quota && it.rate.is_some());
    let scarcest = own.rev().max_by_key(|limit| {
        let mut waits = condition
            .iter()
            .flat_map(|it| &it.reasons)
            .filter(|it| matches!(&*it.code, "rate" | "oversized") && it.tenant.is_none());
        let is_awaited = waits
            .any(|it| it.quota.as_deref() == Some(quota) && it.limit.as_ref() == Some(&limit.name));
        let share = (u128::from(limit.usage.used) << 32).checked_div(limit.usage.limit.into());
        (is_awaited, share.unwrap_or(u128::MAX))
    });
    if let Some(limit) = scarcest {
        limit.scarcest = true;
    }
}

fn limit(state: &ClusterState, view: &LimitView<'_>, at: Instant) -> LimitUsage {
    let (quota, id) = (&*view.quota.name, &view.usage.window);
    let mut shown = LimitUsage::default();
    (shown.quota, shown.tenant) = (quota.to_owned(), view.tenant.map(str::to_owned));
    shown.plan = view
        .tenant
        .and_then(|it| Some(state.tenant_plan(quota, it)?.to_owned()));
    let Measure::Rate(defined) = view.measure else {
        let is_max = view.measure == Measure::Max;
        let kind = if is_max { "max" } else { "queue" };
        (shown.kind, shown.name) = (kind.to_owned(), kind.to_owned());
        shown.r#override = max_override(state, id).filter(|_| is_max && view.tenant.is_none());
        shown.usage = rate_usage("jobs", view.usage.clone());
        return shown;
    };
    (shown.kind, shown.name) = ("rate".to_owned(), defined.name());
    (shown.rate, shown.r#override) = (Some(rate(defined)), rate_override(state, id));
    shown.usage = rate_usage(&defined.unit, view.usage.clone());
    shown.usage.runs_out_at = state.runs_out_at(quota, &view.usage, at).map(time);
    shown.usage.vendor = state.vendor_limit(id, at).map(|vendor| {
        let mut pace = VendorLimit::default();
        (pace.limit, pace.count, pace.until) = (vendor.limit, vendor.count, time(vendor.until));
        pace
    });
    shown
}
