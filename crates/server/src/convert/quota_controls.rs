//! Converts the overrides and resets of a quota (S124, S126, S141).

use fermata_api::named_quotas::{Period, QuotaRate};
use fermata_api::problem::ProblemDetails;
use fermata_api::quota_controls::{
    ClearLimitsRequest, LimitOverride, QuotaOverrideRequest, QuotaOverrides, QuotaResetRequest,
    QuotaResetView, RateReset,
};
use fermata_pool::ClusterState;
use fermata_pool::command::Override;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{QuotaLimits, QuotaOverride, QuotaReset};
use fermata_pool::time::Instant;

use super::from_api::{invalid, number};
use super::named_quotas::{self, stored_rates};
use super::to_api::{text, time};
use super::window_labels::WindowLabel;

pub(super) fn named_rate(
    unit: String,
    per_seconds: Option<u64>,
    period: Option<Period>,
    count: u64,
) -> QuotaRate {
    let mut rate = QuotaRate::new(count, 0).with_unit(unit);
    (rate.per_seconds, rate.period) = (per_seconds, period);
    rate
}

pub(crate) fn stored_override(
    quota: &str,
    body: QuotaOverrideRequest,
) -> Result<QuotaOverride, ProblemDetails> {
    let rates = body
        .rates
        .into_iter()
        .map(|rate| named_rate(rate.unit, rate.per_seconds, rate.period, rate.count));
    let request = QuotaOverride {
        quota: quota.into(),
        tenant: body.tenant.map(Into::into),
        max: body.max.map(|max| number("max", max)).transpose()?,
        rates: stored_rates("rates", rates.collect())?,
        expires_at: body.expires_at.map(|at| Instant::from_ms(at.unix_ms())),
        note: body.note.unwrap_or_default().into(),
    };
    Ok(request)
}

pub(crate) fn stored_limits(
    quota: &str,
    body: ClearLimitsRequest,
) -> Result<QuotaLimits, ProblemDetails> {
    let rates = body.rates.into_iter();
    let rates = rates.map(|rate| named_rate(rate.unit, rate.per_seconds, rate.period, 0));
    let limits = QuotaLimits {
        quota: quota.into(),
        tenant: body.tenant.map(Into::into),
        max: body.max,
        rates: stored_rates("rates", rates.collect())?,
    };
    Ok(limits)
}

pub(crate) fn stored_reset(
    quota: &str,
    body: QuotaResetRequest,
) -> Result<QuotaReset, ProblemDetails> {
    if body.rates.as_ref().is_some_and(Vec::is_empty) {
        let allowed = "at least one, or no value for those shorter than a day";
        return Err(invalid(InvalidField::new("rates", "0 rates", allowed)));
    }
    let rates = body
        .rates
        .into_iter()
        .flatten()
        .map(|rate| named_rate(rate.unit, rate.per_seconds, rate.period, 0));
    let request = QuotaReset {
        quota: quota.into(),
        tenant: body.tenant.map(Into::into),
        rates: stored_rates("rates", rates.collect())?,
    };
    Ok(request)
}

/// Omits an override whose ID is that of no rate, which has no effect.
pub(crate) fn overrides(state: &ClusterState, name: &str) -> Option<QuotaOverrides> {
    state.quota(name)?;
    let mut view = QuotaOverrides::default();
    for (id, _) in state.quota_overrides(name) {
        view.items.extend(max_override(state, id));
        view.items.extend(rate_override(state, id));
    }
    Some(view)
}

pub(super) fn max_override(state: &ClusterState, id: &str) -> Option<LimitOverride> {
    let r#override = state.override_of_max(id)?;
    let mut item = limit_override(r#override, state.max_override_author(id));
    (item.defined, item.value) = (state.quota_of_pool(id)?.max, r#override.amount?.into());
    Some(item)
}

pub(super) fn rate_override(state: &ClusterState, id: &str) -> Option<LimitOverride> {
    let (r#override, rate) = (state.override_of_rate(id)?, state.quota_rate_of(id)?);
    let mut item = limit_override(r#override, state.override_author(id));
    item.tenant = WindowLabel::of(state, id).tenant;
    (item.rate, item.defined) = (Some(named_quotas::rate(rate)), Some(rate.count));
    item.value = state.override_count(id).unwrap_or(rate.count);
    item.window_s = r#override.window_s.map(u64::from);
    Some(item)
}

fn limit_override(r#override: &Override, actor: Option<&str>) -> LimitOverride {
    let mut item = LimitOverride::default();
    item.expires_at = r#override.expires_at.map(time);
    (item.note, item.author) = (text(&r#override.note), actor.map(author));
    item
}

/// Viewers read this too, and only admins may see the address that a key was used from.
pub(super) fn author(actor: &str) -> String {
    match actor.split_once('@') {
        Some((key, _)) if key != "anonymous" => key.to_owned(),
        _ => actor.to_owned(),
    }
}

/// Everything but `may_start`.
pub(crate) fn reset_view(
    state: &ClusterState,
    request: &QuotaReset,
    at: Instant,
) -> Option<QuotaResetView> {
    let (quota, tenant) = (
        state.quota(&request.quota)?.definition,
        request.tenant.as_deref(),
    );
    let usage = state.quota_usage(&quota.name, tenant, at)?;
    let own = tenant
        .map_or(&quota.rates, |tenant| {
            &state.tenant_limits(quota, tenant).rates
        })
        .iter()
        .zip(usage.rates.iter().map(|rate| Some(rate.used)));
    let of_all_tenants = quota
        .distinct_tenant_rates()
        .into_iter()
        .filter(|_| tenant.is_none());
    let mut view = QuotaResetView::default();
    view.queued = usage.queued;
    for (rate, used) in own.chain(of_all_tenants.map(|rate| (rate, None))) {
        let mut item = RateReset::new(named_quotas::rate(rate));
        item.per_tenant = tenant.is_some() || used.is_none();
        item.used = used;
        item.discarded = request.covers(rate);
        view.rates.push(item);
    }
    Some(view)
}
