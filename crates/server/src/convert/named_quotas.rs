//! Converts the definitions of named quotas, and the current usage of a quota or tenant (S78-S85).

use fermata_api::named_quotas::{
    self as api, QuotaUsage, RateUsage, TIME_ZONE_DEFAULT, TenantUsage,
};
use fermata_api::problem::ProblemDetails;
use fermata_calendar::canonical_name;
use fermata_pool::ClusterState;
use fermata_pool::id::QuotaWindow;
use fermata_pool::limits::{InvalidField, Style};
use fermata_pool::named_quota::{
    Length, Period, Quota, QuotaRate, calendar_name, pool_of, split_calendar_name,
};
use fermata_pool::query::{self, Stored};
use fermata_pool::time::{Calendar, Instant};

use super::from_api::{self, invalid};
use super::limits::{limits, mark_scarcest, own_rates};
use super::to_api::{self, time};
use super::visibility::Visibility;
use super::{pauses, plans, status};

/// Validates everything but the time zones, which only the leader can check.
pub(crate) fn stored(body: api::Quota, name: &str) -> Result<Quota, ProblemDetails> {
    let body = body.with_lifted_in_plans();
    if let Some(given) = body.name.filter(|given| given != name) {
        let allowed = format!("{name:?} as in the path, or no name");
        return Err(invalid(InvalidField::new(
            "name",
            format!("{given:?}"),
            allowed,
        )));
    }
    let mut quota = Quota::new(name);
    quota.max = body.max;
    quota.queue = body.queue;
    quota.rates = stored_rates("rates", body.rates)?;
    quota.reserve_percent = body.reserve_percent;
    let ordinary = body.per_tenant.unwrap_or_default();
    (quota.per_tenant.max, quota.per_tenant.queue) = (ordinary.max, ordinary.queue);
    quota.per_tenant.rates = stored_rates("per_tenant.rates", ordinary.rates.clone())?;
    quota.options.parents = body.parents.into_iter().map(Into::into).collect();
    quota.options.follow_vendor = body.follow_vendor;
    quota.units = body.units.into_iter().map(Into::into).collect();
    quota.units.sort_unstable();
    for (name, given) in body.plans {
        plans::add(&mut quota, &name, given, &ordinary)?;
    }
    quota.check().map_err(invalid)?;
    Ok(quota)
}

pub(super) fn stored_rates(
    path: &str,
    rates: Vec<api::QuotaRate>,
) -> Result<Vec<QuotaRate>, ProblemDetails> {
    let rates = rates.into_iter().enumerate().map(|(position, rate)| {
        let located = |fault: InvalidField| invalid(fault.under(&format!("{path}[{position}]")));
        let length = length(&rate).map_err(located)?;
        Ok(QuotaRate::new(&rate.unit, rate.count, length))
    });
    rates.collect()
}

fn length(rate: &api::QuotaRate) -> Result<Length, InvalidField> {
    if let Some(day) = rate
        .starts_on
        .filter(|_| rate.period != Some(api::Period::Month))
    {
        return Err(InvalidField::new(
            "starts_on",
            day,
            "none unless the period is month",
        ));
    }
    let zone = canonical_name(rate.time_zone.as_deref().unwrap_or(TIME_ZONE_DEFAULT));
    if split_calendar_name(zone).0 != zone {
        return Err(InvalidField::new(
            "time_zone",
            format!("{zone:?}"),
            "an IANA time zone",
        ));
    }
    let Some(period) = rate.period else {
        if rate.time_zone.is_some() && rate.per_seconds.is_some() {
            return Err(InvalidField::new(
                "time_zone",
                "a value",
                "none without a period",
            ));
        }
        let missing = || InvalidField::new("per_seconds", "no value", "per_seconds or period");
        return Ok(Length::Seconds {
            per_seconds: rate.per_seconds.ok_or_else(missing)?,
            style: rate.style.map_or(Style::Sliding, from_api::style),
            burst: rate.burst,
        });
    };
    for (field, is_given) in [
        ("per_seconds", rate.per_seconds.is_some()),
        ("style", rate.style.is_some()),
        ("burst", rate.burst.is_some()),
    ] {
        if is_given {
            return Err(InvalidField::new(field, "a value", "none with a period"));
        }
    }
    Ok(Length::Period {
        period: match period {
            api::Period::Day => Period::Day,
            api::Period::Week => Period::Week,
            api::Period::Month => Period::Month,
            other => {
                return Err(InvalidField::new(
                    "period",
                    other.as_str(),
                    "day, week or month",
                ));
            }
        },
        time_zone: calendar_name(zone, rate.starts_on.unwrap_or(1)),
    })
}

/// A quota with its revision and usage.
pub(crate) fn view(
    state: &ClusterState,
    stored: &Stored<'_, Quota>,
    visibility: &Visibility,
    at: Instant,
    calendar: Calendar<'_>,
) -> api::Quota {
    let name = &stored.definition.name;
    let mut shown = definition(stored.definition);
    let lifting = shown
        .plans
        .iter_mut()
        .filter(|(_, plan)| !plan.none.is_empty());
    let lifted = lifting.map(|(name, plan)| (name.clone(), std::mem::take(&mut plan.none)));
    shown.lifted = lifted.collect();
    shown.revision = Some(stored.revision);
    shown.pool = Some(pool_of(name));
    shown.usage = usage(state, name, at);
    if let Some(usage) = &mut shown.usage {
        usage.limits = limits(state, name, None, visibility, at);
        usage.rates = own_rates(&usage.limits, name);
        let id = pool_of(name);
        (usage.status, usage.status_detail, usage.condition) =
            status::status(state, &id, None, visibility, at);
        mark_scarcest(&mut usage.limits, name, usage.condition.as_ref());
        usage.flow = status::flow(state, &id, at, calendar);
        usage.backoff_until = state.backoff_until(&id, at).map(time);
        usage.pause = pauses::of_scope(state, &id, visibility, at);
        usage.ancestors = state
            .quota_lineage(name)
            .skip(1)
            .map(|quota| quota.name.to_string())
            .collect();
        usage.children = state.quota_children(name).map(str::to_owned).collect();
        usage
            .children
            .retain(|child| visibility.sees_quota(state, child));
        usage.oversized_job = state.oversized_job(&id).map(str::to_owned);
        usage
            .oversized_job
            .take_if(|job| !visibility.sees_job_id(state, job));
        usage.recent_failures = state.recent_failures_under(&id, at);
        usage.recent_denials = state.recent_denials(name, at);
        usage.unsettled_usage = state.unsettled_usage(name);
        usage.slowed_until = state.slowed_until(name, at).map(time);
        usage.units = state
            .quota_units(name)
            .into_iter()
            .map(str::to_owned)
            .collect();
        usage.calendar = state.governing_calendar(name).map(|(zone, starts_on)| {
            let mut shown = api::BillingCalendar::default();
            (shown.time_zone, shown.starts_on) = (zone.to_owned(), starts_on);
            shown
        });
        usage.tenant_memory = state
            .tenant_memory(name)
            .filter(|memory| memory.tenants > 0)
            .map(|memory| {
                let mut shown = api::TenantMemory::default();
                shown.tenants = memory.tenants;
                shown.used_bytes = memory.used_bytes;
                shown.limit_bytes = memory.limit_bytes;
                shown
            });
    }
    shown
}

pub(crate) fn definition(quota: &Quota) -> api::Quota {
    let mut per_tenant = api::TenantLimits::default();
    per_tenant.max = quota.per_tenant.max;
    per_tenant.queue = quota.per_tenant.queue;
    per_tenant.rates = quota.per_tenant.rates.iter().map(rate).collect();
    let mut shown = api::Quota::new(&*quota.name);
    shown.max = quota.max;
    shown.queue = quota.queue;
    shown.rates = quota.rates.iter().map(rate).collect();
    shown.per_tenant = Some(per_tenant);
    shown.reserve_percent = quota.reserve_percent;
    shown.parents = quota
        .options
        .parents
        .iter()
        .map(ToString::to_string)
        .collect();
    shown.plans = plans::written(quota);
    shown.follow_vendor = quota.options.follow_vendor;
    shown.units = quota.units.iter().map(ToString::to_string).collect();
    shown.normalized()
}

pub(super) fn rate(rate: &QuotaRate) -> api::QuotaRate {
    let shown = match &rate.length {
        Length::Seconds {
            per_seconds,
            style,
            burst,
        } => {
            let mut shown = api::QuotaRate::new(rate.count, *per_seconds);
            (shown.style, shown.burst) = (Some(to_api::style(*style)), *burst);
            shown
        }
        Length::Period { period, time_zone } => {
            let (zone, starts_on) = split_calendar_name(time_zone);
            let shown = api::QuotaRate::per_period(rate.count, api_period(*period));
            let mut shown = shown.with_time_zone(zone);
            shown.starts_on = (starts_on > 1).then_some(starts_on);
            shown
        }
    };
    shown.with_unit(&*rate.unit)
}

pub(super) fn period(rate: &QuotaRate) -> Option<api::Period> {
    Some(api_period(rate.period()?.1))
}

fn api_period(period: Period) -> api::Period {
    match period {
        Period::Day => api::Period::Day,
        Period::Week => api::Period::Week,
        Period::Month => api::Period::Month,
    }
}

pub(crate) fn usage(state: &ClusterState, name: &str, at: Instant) -> Option<QuotaUsage> {
    let (quota, usage) = (
        state.quota(name)?.definition,
        state.quota_usage(name, None, at)?,
    );
    let mut shown = QuotaUsage::default();
    shown.running = usage.running;
    shown.queued = usage.queued;
    let units = quota.rates.iter().map(|rate| &*rate.unit);
    shown.rates = units
        .zip(usage.rates)
        .map(|(unit, usage)| rate_usage(unit, usage))
        .collect();
    Some(shown)
}

pub(crate) fn tenant(
    state: &ClusterState,
    name: &str,
    tenant: &str,
    visibility: &Visibility,
    at: Instant,
) -> Option<TenantUsage> {
    let rates = &state
        .tenant_limits(state.quota(name)?.definition, tenant)
        .rates;
    let usage = state.quota_usage(name, Some(tenant), at)?;
    let mut shown = TenantUsage::default();
    shown.tenant = tenant.to_owned();
    shown.plan = state.tenant_plan(name, tenant).map(str::to_owned);
    shown.starts_on = state.billing_day(name, &tenant.into());
    let id = QuotaWindow::whole_tenant(name, tenant);
    shown.backoff_until = state.backoff_until(&id, at).map(time);
    shown.pause = pauses::of_scope(state, &id, visibility, at);
    shown.running = usage.running;
    shown.queued = usage.queued;
    let units = rates.iter().map(|rate| &*rate.unit);
    shown.rates = units
        .zip(usage.rates)
        .map(|(unit, usage)| rate_usage(unit, usage))
        .collect();
    Some(shown)
}

pub(super) fn rate_usage(unit: &str, usage: query::RateUsage) -> RateUsage {
    let mut shown = RateUsage::default();
    shown.window = usage.window;
    unit.clone_into(&mut shown.unit);
    shown.used = usage.used;
    shown.limit = usage.limit;
    shown.credit = usage.credit;
    shown.remaining = usage.remaining;
    shown.resets_at = usage.resets_at.map(time);
    shown.backoff_until = usage.backoff_until.map(time);
    shown
}
