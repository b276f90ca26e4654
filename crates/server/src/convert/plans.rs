//! Converts plans between the form in which they are written and the limits that apply (S226).
//!
//! A plan follows the per-tenant limits that it omits. Each edit copies those into the stored plan, so no
//! rule of the state machine knows of that, and plans from earlier formats keep their meaning.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::excerpt::excerpt;
use fermata_api::named_quotas::{self as api, Period};
use fermata_api::problem::ProblemDetails;
use fermata_pool::id::check_unit;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{Plan, PlanInheritance, Quota, RATES_MAX, TenantLimits};

use super::from_api::invalid;
use super::named_quotas::{rate, stored_rates};

/// Adds a plan to a quota that already has its per-tenant limits, which are `ordinary` as they were given.
pub(super) fn add(
    quota: &mut Quota,
    name: &str,
    mut given: api::Plan,
    ordinary: &api::TenantLimits,
) -> Result<(), ProblemDetails> {
    let own = names_of(
        given.max,
        given.queue,
        given.rates.iter().map(api::QuotaRate::name),
    );
    given.none = lifted_names(&given.none, &own)
        .map_err(|fault| invalid(fault.under(&format!("plans.{name}"))))?;
    let limits = given.limits_under(ordinary);
    let mut plan = Plan::default();
    (plan.name, plan.weight) = (name.into(), given.weight);
    (plan.limits.max, plan.limits.queue) = (limits.max, limits.queue);
    plan.limits.rates = stored_rates(&format!("plans.{name}.rates"), limits.rates)?;
    let usual = names(&quota.per_tenant);
    let inheritance = PlanInheritance {
        plan: name.into(),
        followed: names(&plan.limits)
            .difference(&own)
            .map(|it| (**it).into())
            .collect(),
        lifted: given
            .none
            .into_iter()
            .filter(|it| !usual.contains(it))
            .map(Into::into)
            .collect(),
    };
    if !(inheritance.followed.is_empty() && inheritance.lifted.is_empty()) {
        quota.inheritance.push(inheritance);
    }
    quota.options.plans.push(plan);
    Ok(())
}

/// The plans of a quota as they were written.
pub(super) fn written(quota: &Quota) -> BTreeMap<String, api::Plan> {
    let plans = quota.options.plans.iter().map(|plan| {
        let inheritance = quota.inheritance.iter().find(|it| it.plan == plan.name);
        let PlanInheritance {
            followed, lifted, ..
        } = inheritance.cloned().unwrap_or_default();
        let is_own = |name: &str| followed.iter().all(|it| **it != *name);
        let mut shown = in_effect(plan);
        shown.max.take_if(|_| !is_own("max"));
        shown.queue.take_if(|_| !is_own("queue"));
        shown.rates.retain(|rate| is_own(&rate.name()));
        shown.none = Vec::from_iter(&names(&quota.per_tenant) - &names(&plan.limits));
        shown.none.extend(lifted.into_iter().map(String::from));
        (plan.name.to_string(), shown)
    });
    plans.collect()
}

/// A plan with every limit that applies to its tenants.
pub(super) fn in_effect(plan: &Plan) -> api::Plan {
    let mut shown = api::Plan::default();
    (shown.max, shown.queue, shown.weight) = (plan.limits.max, plan.limits.queue, plan.weight);
    shown.rates = plan.limits.rates.iter().map(rate).collect();
    shown
}

fn names(limits: &TenantLimits) -> BTreeSet<String> {
    names_of(
        limits.max,
        limits.queue,
        limits.rates.iter().map(|rate| rate.name()),
    )
}

fn names_of(
    max: Option<u64>,
    queue: Option<u64>,
    rates: impl Iterator<Item = String>,
) -> BTreeSet<String> {
    let bounds = [max.map(|_| "max"), queue.map(|_| "queue")];
    bounds
        .into_iter()
        .flatten()
        .map(str::to_owned)
        .chain(rates)
        .collect()
}

/// Validates a plan's `none`, and spells each length in the usual way.
fn lifted_names(given: &[String], own: &BTreeSet<String>) -> Result<Vec<String>, InvalidField> {
    const NAMES_MAX: usize = RATES_MAX + 2;
    if given.len() > NAMES_MAX {
        return Err(InvalidField::new(
            "none",
            format!("{} items", given.len()),
            format!("at most {NAMES_MAX}"),
        ));
    }
    let names = given.iter().enumerate().map(|(position, text)| {
        let fault = |allowed| {
            InvalidField::new(
                format!("none[{position}]"),
                format!("{:?}", excerpt(text)),
                allowed,
            )
        };
        let name = limit_name(text)
            .ok_or_else(|| fault("max, queue, or a rate such as tokens/month or requests/1m"))?;
        if own.contains(&name) {
            return Err(fault("a limit that the plan does not set"));
        }
        Ok(name)
    });
    Ok(Vec::from_iter(names.collect::<Result<BTreeSet<_>, _>>()?))
}

fn limit_name(text: &str) -> Option<String> {
    if matches!(text, "max" | "queue") {
        return Some(text.to_owned());
    }
    let (unit, length) = text.split_once('/')?;
    check_unit("none", unit).ok()?;
    let mut periods = [Period::Day, Period::Week, Period::Month].into_iter();
    let rate = if let Some(period) = periods.find(|it| it.as_str() == length) {
        api::QuotaRate::per_period(1, period)
    } else {
        let mut units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)].into_iter();
        let (count, unit_s) =
            units.find_map(|(suffix, unit_s)| Some((length.strip_suffix(suffix)?, unit_s)))?;
        api::QuotaRate::new(
            1,
            u64::from(count.parse::<u32>().ok().filter(|it| *it > 0)?) * unit_s,
        )
    };
    Some(rate.with_unit(unit).name())
}
