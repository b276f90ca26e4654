//! `fermata quota list` and `show`: quotas with their usage by rate and tenant.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use fermata_api::condition::{Condition, Severity};
use fermata_api::named_quotas::{
    Quota, QuotaRate, QuotaUsage, RateUsage, TenantLimits, TenantUsage, UNIT_DEFAULT,
};
use fermata_api::pools::OverrideView;
use fermata_api::query::Page;
use fermata_client::Client;
use fermata_ids::amount::number;
use serde::Serialize;

use super::changes::options;
use super::limits::limit_table;
use super::overrides::Overrides;
use crate::commands::holds;
use crate::commands::pagination::{ListArgs, show_next_cursor, show_page};
use crate::config::quota_rate::format_rate;
use crate::config::time::after_s;
use crate::error::CommandError;
use crate::output::printer::{Format, Printer};
use crate::output::table::{Cell, Line, cell, fields, maybe, of, table};
use crate::output::{flow, pauses};

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    quota: Quota,
    tenants: Page<TenantUsage>,
    overrides: Vec<OverrideView>,
}

pub(super) async fn list(
    client: &Client,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_quotas(&query).await)
        .await?;
    let overrides = Overrides::read(client).await?;
    let mut rows = Vec::new();
    for (depth, quota) in as_tree(&page.items)
        .into_iter()
        .filter(|_| printer.format == Format::Text)
    {
        let name = quota.name.as_deref().unwrap_or_default();
        rows.push(row((depth, quota), overrides.describe(client, name).await?));
    }
    let paused = holds::paused_tenants(client, printer).await?;
    show_page(printer, &page, |printer| {
        let heading = [
            "QUOTA",
            "STATUS",
            "RUNNING",
            "WAITING",
            "DRAINS IN",
            "RATES",
            "TENANT RATES",
            "OVERRIDES",
        ];
        table(printer, heading, &rows) + &paused
    })
}

pub(super) async fn show(
    client: &Client,
    name: &str,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let overrides = Overrides::read(client).await?;
    let described = overrides.describe(client, name).await?;
    let shown = Shown {
        quota: client.get_quota(name).await?,
        tenants: tenants(client, name, list, printer).await?,
        overrides: overrides.of(name).to_vec(),
    };
    printer.show(&shown, |printer| details(&shown, &described, printer))?;
    show_next_cursor(printer, &shown.tenants);
    Ok(())
}

/// The largest backlogs come first. Tenants without one are listed if all fit on one page, or if
/// none has a backlog.
async fn tenants(
    client: &Client,
    name: &str,
    list: &ListArgs,
    printer: Printer,
) -> Result<Page<TenantUsage>, CommandError> {
    let by_name = || list.fetch_unfiltered(async |query| client.quota_tenants(name, &query).await);
    let by_backlog =
        || list.fetch_unfiltered(async |query| client.quota_tenants_by_backlog(name, &query).await);
    if !list.is_first_page() {
        return match list.is_ranked_by_default(printer) {
            true => by_backlog().await,
            false => by_name().await,
        };
    }
    let mut page = by_name().await?;
    if page.after.is_none() {
        page.items.sort_by_key(|it| Reverse(it.queued));
        return Ok(page);
    }
    let largest = by_backlog().await?;
    Ok(if largest.items.is_empty() {
        page
    } else {
        largest
    })
}

/// Puts each quota under its first parent among these, and returns its depth there.
fn as_tree(quotas: &[Quota]) -> Vec<(usize, &Quota)> {
    let by_name = BTreeMap::from_iter(quotas.iter().filter_map(|it| Some((it.name.as_ref()?, it))));
    let mut paths = Vec::from_iter(quotas.iter().map(|quota| {
        let above = successors(Some(quota), |it| {
            it.parents
                .iter()
                .find_map(|name| by_name.get(name).copied())
        });
        // Pages are read at different times, so they could show a cycle.
        let mut path = Vec::from_iter(above.take(quotas.len()).map(|it| &it.name));
        path.reverse();
        (path, quota)
    }));
    paths.sort_by(|one, other| one.0.cmp(&other.0));
    paths
        .into_iter()
        .map(|(path, quota)| (path.len() - 1, quota))
        .collect()
}

fn row((depth, quota): (usize, &Quota), described: Vec<String>) -> [Cell; 8] {
    let each = quota.per_tenant.clone().unwrap_or_default();
    let usage = quota.usage.clone().unwrap_or_default();
    let [_, _, drain] = flow::columns(usage.flow, after_s(0));
    [
        cell("  ".repeat(depth) + quota.name.as_deref().unwrap_or_default()),
        flow::status(usage.condition.as_ref()),
        of(usage.running, max_in_effect(quota, &usage)),
        of(usage.queued, Some(quota.queue)),
        drain,
        rates_in_use(&quota.rates, &usage.rates),
        joined(each.rates.iter().map(format_rate)),
        joined(described.into_iter()),
    ]
}

fn max_in_effect(quota: &Quota, usage: &QuotaUsage) -> Option<u64> {
    let mut own = usage
        .limits
        .iter()
        .filter(|it| Some(&it.quota) == quota.name.as_ref());
    own.find(|it| it.kind == "max")
        .map_or(quota.max, |max| Some(max.usage.limit))
}

fn joined(parts: impl Iterator<Item = String>) -> Cell {
    cell(parts.collect::<Vec<_>>().join("; "))
}

fn rates_in_use(rates: &[QuotaRate], usage: &[RateUsage]) -> Cell {
    let rates = rates.iter().zip(usage);
    let rates = rates.map(|(rate, usage)| {
        let amount = |count| number(&usage.unit, count);
        let is_overridden = usage.limit != rate.burst.unwrap_or(rate.count);
        let limit = is_overridden.then(|| format!(" of {}", amount(usage.limit)));
        let credit = (usage.credit > 0).then(|| format!(", credit {}", amount(usage.credit)));
        format!(
            "{} ({}{} used{})",
            format_rate(rate),
            amount(usage.used),
            limit.unwrap_or_default(),
            credit.unwrap_or_default()
        )
    });
    joined(rates)
}

fn details(shown: &Shown, described: &[String], printer: Printer) -> String {
    let Shown { quota, tenants, .. } = shown;
    let usage = quota.usage.clone().unwrap_or_default();
    let max = max_in_effect(quota, &usage);
    let each = quota.per_tenant.clone().unwrap_or_default();
    let reserve = (quota.reserve_percent > 0).then(|| cell(format!("{}%", quota.reserve_percent)));
    let [arrivals, starts, drain] = flow::lines(usage.flow, after_s(0));
    let mut lines = vec![("quota", quota.name.as_ref().map(cell))];
    lines.extend(flow::status_lines(usage.condition.as_ref(), after_s(0)));
    let one = [
        ("revision", quota.revision.map(cell)),
        ("running", Some(of(usage.running, max))),
        (
            "defined max",
            quota.max.filter(|_| max != quota.max).map(cell),
        ),
        ("waiting", Some(of(usage.queued, Some(quota.queue)))),
        arrivals,
        starts,
        drain,
        (
            "billing day",
            usage
                .calendar
                .as_ref()
                .map(|it| cell(format!("{} ({})", it.starts_on, it.time_zone))),
        ),
        ("reserve", reserve),
        ("tenant max", each.max.map(cell)),
        ("tenant queue", each.queue.map(cell)),
        (
            "tenants",
            usage.tenant_memory.map(|memory| {
                let percent = memory.used_bytes * 100 / memory.limit_bytes.max(1);
                cell(format!("use {percent}% of their memory limit"))
            }),
        ),
    ];
    let of_tenants = each.rates.iter();
    let of_tenants = of_tenants.map(|rate| ("tenant rate", Some(cell(format_rate(rate)))));
    let overrides = described.iter().map(|line| ("override", Some(cell(line))));
    lines.extend(one.into_iter().chain(of_tenants));
    lines.extend(further_lines(quota, &usage).chain(overrides));
    let mut parts = vec![fields(printer, lines)];
    let limits = usage.limits.iter();
    // The quota's own `max` and `queue` are among the lines above.
    let limits = limits.filter(|it| it.rate.is_some() || Some(&it.quota) != quota.name.as_ref());
    parts.extend(limit_table(limits, printer));
    if !tenants.items.is_empty() {
        let mut ranked = Vec::from_iter(&tenants.items);
        ranked.sort_by_key(|it| own_condition(it).severity.min(Severity::Info));
        let rows = Vec::from_iter(
            ranked
                .into_iter()
                .map(|it| tenant_row(it, &quota.limits_of(it.plan.as_deref()))),
        );
        let heading = [
            "TENANT",
            "RUNNING",
            "WAITING",
            "RATES",
            "PLAN",
            "BACKOFF UNTIL",
            "PAUSE",
            "BILLING DAY",
            "STATUS",
        ];
        parts.push(table(printer, heading, &rows));
    }
    parts.join("\n")
}

fn further_lines(quota: &Quota, usage: &QuotaUsage) -> impl Iterator<Item = Line> {
    let mut lines = options(quota);
    lines.extend(units(quota, usage).map(|text| ("unit", text)));

    lines.extend(usage.children.iter().map(|name| ("child", name.clone())));
    lines.extend(usage.oversized_job.clone().map(|id| ("oversized job", id)));
    if let count @ 1.. = usage.unsettled_usage {
        lines.push((
            "unread results",
            format!("{count} batches or background calls; budgets reserve their maximum cost until they are read"),
        ));
    }
    if usage.rates.iter().all(|rate| rate.vendor.is_none()) {
        lines.extend(
            usage
                .slowed_until
                .map(|until| ("vendor", format!("starts are spaced out until {until}"))),
        );
    }
    lines
        .into_iter()
        .map(|(label, text)| (label, Some(cell(text))))
}

/// The declared units, and the others that it accepts without having a rate for them.
fn units<'a>(quota: &'a Quota, usage: &'a QuotaUsage) -> impl Iterator<Item = String> {
    let has_rate = |unit: &str| {
        let mut rates = quota.rates.iter().chain(quota.tenant_rates());
        rates.any(|rate| rate.unit == unit)
    };
    let accepted = usage.units.iter();
    let unlimited = accepted.filter(|unit| *unit != UNIT_DEFAULT && !has_rate(unit));
    let units = BTreeSet::from_iter(quota.units.iter().chain(unlimited));
    units.into_iter().map(move |unit| {
        if has_rate(unit) {
            unit.clone()
        } else if quota.parents.is_empty() {
            format!("{unit} (recorded, not limited)")
        } else {
            format!("{unit} (recorded, not limited by this quota)")
        }
    })
}

/// Leaves out what holds all tenants, which is the quota's status.
fn own_condition(usage: &TenantUsage) -> Condition {
    let all = usage.condition.iter().flat_map(|it| &it.reasons);
    let own = all.filter(|it| it.tenant.as_ref() == Some(&usage.tenant));
    let mut condition = Condition::default();
    if let Some(worst) = own.min_by_key(|it| it.severity) {
        (condition.state, condition.severity) = (worst.state, worst.severity);
        condition.reasons.push(worst.clone());
    }
    condition
}

fn tenant_row(usage: &TenantUsage, limits: &TenantLimits) -> [Cell; 9] {
    let condition = own_condition(usage);
    [
        cell(&usage.tenant),
        of(usage.running, limits.max),
        of(usage.queued, limits.queue),
        rates_in_use(&limits.rates, &usage.rates),
        maybe(usage.plan.as_ref()),
        maybe(usage.backoff_until),
        maybe(usage.pause.as_ref().map(pauses::job_status)),
        maybe(usage.starts_on),
        flow::status((!condition.reasons.is_empty()).then_some(&condition)),
    ]
}
