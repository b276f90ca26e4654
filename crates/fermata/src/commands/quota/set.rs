//! `fermata quota set`: merges flags into the stored quota, and reports what changed.

use std::collections::BTreeSet;

use fermata_api::bounds::{AMOUNT_MAX, RESERVE_PERCENT_MAX};
use fermata_api::named_quotas::{PLAN_WEIGHT_MAX, Quota, QuotaRate};
use fermata_api::problem::ErrorCode;
use fermata_api::warnings::EditWarning;
use fermata_client::{Client, ClientError};
use serde::Serialize;

use super::changes::{changes, find};
use super::warnings;
use crate::commands::apply::{Outcome, found};
use crate::config::arguments::{Clearable, id, key, number, or_none, unit};
use crate::config::quota_rate::{is_same_rate, lifted_rate, quota_rate, rate_name};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::text::json_name;

/// Each concurrent edit of the quota costs one attempt.
const ATTEMPTS_MAX: u32 = 5;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
RATE is [UNIT=]COUNT/LENGTH[,OPTION=VALUE]... The unit is `requests` by default. The length is:
  a duration such as 1m   options: style=sliding (default), fixed or token_bucket; burst=N
  day, week or month      options: time_zone=NAME (default: UTC); starts_on=DAY for a month
A count may be written as 90000, 90,000, 90k or 1.5M, and a rate as '100 per minute'.
Money is written as 500usd/month or 0.50usd/day, and stored in the unit microusd.

An existing quota keeps whatever the flags do not mention. A rate updates the one with the same unit
and length, or else is added. Changes also apply to queued jobs, and keep what was used.

A cost may name the unit of a rate, or one that --unit declares. A quota goes on recording a unit
after its last rate or its declaration is removed.

Examples:
  fermata quota set crm --max 5 --tenant-max 2 --rate 100/1m
  fermata quota set openai --rate tokens=90k/1m,burst=20k
  fermata quota set openai --rate tokens=50M/month,time_zone=America/Los_Angeles
  fermata quota set openai-big --parent openai --rate tokens=90k/1m --follow-vendor
  fermata quota set openai --plan gold --tenant-max 10 --tenant-rate 600/1m --weight 3
  fermata quota set openai --plan gold --tenant-rate tokens=none/month
  fermata quota set openai --unit images
  fermata quota set org --rate 500usd/month --dry-run
  fermata quota set openai --max none --remove-rate tokens/month")]
pub(super) struct SetArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Jobs that may run at once; unlimited in a new quota
    #[arg(long, value_name = "NUMBER|none", value_parser = or_none(number(1..=AMOUNT_MAX)))]
    max: Option<Clearable<u64>>,
    /// Jobs and takes that may wait; 10000 in a new quota
    #[arg(long, value_name = "NUMBER", value_parser = number(0..=AMOUNT_MAX))]
    queue: Option<u64>,
    /// Add or update a rate, such as 500/1m or tokens=50M/month; may be repeated
    #[arg(long, value_name = "RATE", value_parser = quota_rate)]
    rate: Vec<QuotaRate>,
    /// Remove a rate, such as 1m or tokens/month; may be repeated
    #[arg(long, value_name = "[UNIT/]LENGTH", value_parser = rate_name)]
    remove_rate: Vec<QuotaRate>,
    /// Accept and record a unit that no rate limits, such as tokens; may be repeated
    #[arg(long, value_name = "UNIT", value_parser = unit)]
    unit: Vec<String>,
    /// Remove a unit that --unit declared; may be repeated
    #[arg(long, value_name = "UNIT", value_parser = unit)]
    remove_unit: Vec<String>,
    /// Share of --max and of each rate that work of negative priority leaves unused
    #[arg(long, value_name = "NUMBER", value_parser = number(0..=RESERVE_PERCENT_MAX))]
    reserve_percent: Option<u64>,
    /// Like --max, for each tenant
    #[arg(long, value_name = "NUMBER|none", value_parser = or_none(number(1..=AMOUNT_MAX)))]
    tenant_max: Option<Clearable<u64>>,
    /// Like --queue, for each tenant
    #[arg(long, value_name = "NUMBER|none", value_parser = or_none(number(0..=AMOUNT_MAX)))]
    tenant_queue: Option<Clearable<u64>>,
    /// Like --rate, for each tenant; with --plan, a count of none lifts the ordinary rate
    #[arg(long, value_name = "RATE", value_parser = tenant_rate)]
    tenant_rate: Vec<TenantRate>,
    /// Like --remove-rate, for each tenant; a plan then follows the ordinary rate
    #[arg(long, value_name = "[UNIT/]LENGTH", value_parser = rate_name)]
    remove_tenant_rate: Vec<QuotaRate>,
    /// Make the tenant flags define this plan, which follows the ordinary tenant limits that it omits;
    /// see `quota assign`
    #[arg(long, value_name = "NAME", value_parser = id, conflicts_with_all = ["max", "queue", "rate", "remove_rate", "replace"])]
    plan: Option<String>,
    /// The plan's share of a contended quota, relative to a tenant without a plan
    #[arg(long, value_name = "NUMBER", requires = "plan", value_parser = number(1..=PLAN_WEIGHT_MAX))]
    weight: Option<u64>,
    /// Remove a plan that no tenant has; may be repeated
    #[arg(long, value_name = "NAME", value_parser = id)]
    remove_plan: Vec<String>,
    /// Add a quota that all work of this one must also pass; may be repeated
    #[arg(long, value_name = "NAME", value_parser = key)]
    parent: Vec<String>,
    /// Remove a parent; may be repeated
    #[arg(long, value_name = "NAME", value_parser = key)]
    remove_parent: Vec<String>,
    /// Slow down while the vendor reports a lower limit or keeps refusing calls
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    follow_vendor: Option<bool>,
    /// Reset whatever the flags do not mention to its default
    #[arg(long, conflicts_with_all = ["remove_rate", "remove_tenant_rate", "remove_unit"])]
    replace: bool,
    /// Show the changes and warnings, and change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Debug)]
enum TenantRate {
    Limited(QuotaRate),
    /// Has the rate's name.
    Lifted(String),
}

fn tenant_rate(text: &str) -> Result<TenantRate, String> {
    match lifted_rate(text) {
        Some(name) => name.map(TenantRate::Lifted),
        None => quota_rate(text).map(TenantRate::Limited),
    }
}

impl TenantRate {
    fn name(&self) -> String {
        match self {
            Self::Limited(rate) => rate.name(),
            Self::Lifted(name) => name.clone(),
        }
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    quota: Quota,
    result: Outcome,
    changes: Vec<String>,
    warnings: Vec<EditWarning>,
    dry_run: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &SetArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    reject_duplicates(
        "--rate",
        args.rate.iter().map(QuotaRate::name),
        &args.remove_rate,
    )?;
    reject_duplicates(
        "--tenant-rate",
        args.tenant_rate.iter().map(TenantRate::name),
        &args.remove_tenant_rate,
    )?;
    if let Some(unit) = args.unit.iter().find(|it| args.remove_unit.contains(it)) {
        return Err(CommandError::Setting {
            name: "--unit",
            given: unit.clone(),
            allowed: "but --remove-unit names it too".to_owned(),
        });
    }
    let mut attempt = 1;
    let (old, quota, warnings) = loop {
        match write(client, args).await {
            Err(error)
                if error.code() == Some(ErrorCode::RevisionConflict) && attempt < ATTEMPTS_MAX =>
            {
                attempt += 1;
            }
            written => break written?,
        }
    };
    let (name, before) = (&args.name, old.clone().unwrap_or_default());
    let plan = args
        .plan
        .as_ref()
        .map(|name| before.plans.get(name).cloned().unwrap_or_default());
    let (of_tenants, lifted) = plan.map_or_else(
        || (before.limits_of(None).rates, Vec::new()),
        |it| (it.rates, it.none),
    );
    for (what, rates, removed, lifted) in [
        ("rate", &before.rates, &args.remove_rate, &[][..]),
        (
            "tenant rate",
            &of_tenants,
            &args.remove_tenant_rate,
            &lifted,
        ),
    ] {
        for rate in removed
            .iter()
            .filter(|it| find(rates, it).is_none() && !lifted.contains(&it.name()))
        {
            let message = format!("quota {name} has no {what} {} to remove", rate.name());
            warn(printer.format, &message);
        }
    }
    for unit in args
        .remove_unit
        .iter()
        .filter(|it| !before.units.contains(it))
    {
        let message = format!("quota {name} has no declared unit {unit} to remove");
        warn(printer.format, &message);
    }
    warnings::print(&warnings, printer.format);
    let report = Report {
        result: match &old {
            None => Outcome::Created,
            Some(old) if old.clone().normalized() == quota.clone().normalized() => {
                Outcome::Unchanged
            }
            Some(_) => Outcome::Updated,
        },
        changes: changes(old.as_ref(), &quota),
        quota,
        warnings,
        dry_run: args.dry_run,
    };
    printer.show(&report, |_| {
        let would = if args.dry_run { "would be " } else { "" };
        let heading = format!("quota {name} {would}{}\n", json_name(&report.result));
        let lines = report.changes.iter();
        lines.fold(heading, |text, line| text + "  " + line + "\n")
    })
}

fn reject_duplicates(
    flag: &'static str,
    given: impl Iterator<Item = String>,
    removed: &[QuotaRate],
) -> Result<(), CommandError> {
    let mut seen = BTreeSet::from_iter(removed.iter().map(QuotaRate::name));
    for name in given {
        if !seen.insert(name.clone()) {
            return Err(CommandError::Setting {
                name: flag,
                given: name,
                allowed: "but another flag names a rate of the same unit and length".to_owned(),
            });
        }
    }
    Ok(())
}

/// Returns the quota before and after. The revision protects a concurrent edit.
async fn write(
    client: &Client,
    args: &SetArgs,
) -> Result<(Option<Quota>, Quota, Vec<EditWarning>), ClientError> {
    let old = found(client.get_quota(&args.name).await)?;
    let kept = old.clone().filter(|_| !args.replace);
    let mut new = merge(kept.unwrap_or_else(|| Quota::new(&args.name)), args);
    let same = old.clone().filter(|old| old.clone().normalized() == new);
    if args.dry_run || same.is_some() {
        let warnings = warnings::predict(client, new.clone(), Vec::new(), Vec::new()).await?;
        return Ok((old, same.unwrap_or(new), warnings));
    }
    new.revision = Some(old.as_ref().and_then(|old| old.revision).unwrap_or(0));
    let stored = client.put_quota(&args.name, &new).await?;
    let warnings = stored.usage.as_ref().map(|usage| usage.warnings.clone());
    Ok((old, stored, warnings.unwrap_or_default()))
}

fn merge(mut quota: Quota, args: &SetArgs) -> Quota {
    let or = |given: Option<Clearable<u64>>, stored| given.map_or(stored, |Clearable(most)| most);
    quota.max = or(args.max, quota.max);
    quota.queue = args.queue.unwrap_or(quota.queue);
    quota.reserve_percent = args.reserve_percent.unwrap_or(quota.reserve_percent);
    quota
        .rates
        .retain(|rate| find(&args.remove_rate, rate).is_none());
    for rate in &args.rate {
        set_rate(&mut quota.rates, rate, &[]);
    }
    quota.follow_vendor = args.follow_vendor.unwrap_or(quota.follow_vendor);
    merge_names(&mut quota.units, &args.unit, &args.remove_unit);
    merge_names(&mut quota.parents, &args.parent, &args.remove_parent);
    quota
        .plans
        .retain(|plan, _| !args.remove_plan.contains(plan));
    let ordinary = quota.limits_of(None).rates;
    let (max, queue, rates) = if let Some(name) = &args.plan {
        let plan = quota.plans.entry(name.clone()).or_default();
        plan.weight = args.weight.unwrap_or(plan.weight);
        merge_lifted(&mut plan.none, args);
        (&mut plan.max, &mut plan.queue, &mut plan.rates)
    } else {
        let each = quota.per_tenant.get_or_insert_default();
        (&mut each.max, &mut each.queue, &mut each.rates)
    };
    (*max, *queue) = (or(args.tenant_max, *max), or(args.tenant_queue, *queue));
    rates.retain(|rate| find(&args.remove_tenant_rate, rate).is_none());
    for given in &args.tenant_rate {
        match given {
            TenantRate::Limited(rate) => set_rate(rates, rate, &ordinary),
            TenantRate::Lifted(name) => rates.retain(|rate| rate.name() != *name),
        }
    }
    quota.normalized()
}

/// Updates the names of the ordinary limits that a plan lifts.
fn merge_lifted(lifted: &mut Vec<String>, args: &SetArgs) {
    let bounds = [("max", args.tenant_max), ("queue", args.tenant_queue)].into_iter();
    let bounds = bounds.filter_map(|(name, given)| Some((name.to_owned(), given?.0.is_none())));
    let rates = args
        .tenant_rate
        .iter()
        .map(|it| (it.name(), matches!(it, TenantRate::Lifted(_))));
    let removed = args.remove_tenant_rate.iter().map(|it| (it.name(), false));
    for (name, is_lifted) in bounds.chain(rates).chain(removed) {
        lifted.retain(|it| *it != name);
        lifted.extend(is_lifted.then_some(name));
    }
}

fn merge_names(names: &mut Vec<String>, given: &[String], removed: &[String]) {
    names.retain(|name| !removed.contains(name));
    for name in given {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
}

/// A new rate of a plan starts with the options of the `ordinary` one that it replaces, such as its time zone.
fn set_rate(rates: &mut Vec<QuotaRate>, new: &QuotaRate, ordinary: &[QuotaRate]) {
    if find(&*rates, new).is_none() {
        rates.push(find(ordinary, new).unwrap_or(new).clone());
    }
    for rate in rates.iter_mut().filter(|rate| is_same_rate(rate, new)) {
        rate.update(new);
    }
}
