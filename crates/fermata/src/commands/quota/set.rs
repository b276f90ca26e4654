//! `fermata quota set`: merges flags into the stored quota, and reports what changed.

use fermata_api::bounds::{AMOUNT_MAX, RESERVE_PERCENT_MAX};
use fermata_api::limits::Style;
use fermata_api::named_quotas::{Quota, QuotaRate};
use fermata_api::problem::ErrorCode;
use fermata_client::{Client, ClientError};
use serde::Serialize;

use super::warnings;
use crate::commands::apply::{Outcome, found};
use crate::config::arguments::{key, number};
use crate::config::quota_rate::{
    format_rate, format_rate_name, is_same_rate, quota_rate, rate_name,
};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::text::json_name;

/// Each concurrent edit of the quota costs one attempt.
const ATTEMPTS_MAX: u32 = 5;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
RATE is [UNIT=]COUNT/LENGTH[,OPTION=VALUE]... The unit is `requests` by default. The length is one of:
  a duration such as 1m   options: style=sliding (default), fixed or token_bucket; burst=N
  day, week or month      option: time_zone=NAME (default: UTC)
A count may be written as 90000, 90,000, 90k or 1.5M, and a rate as '100 per minute'.

An existing quota keeps whatever the flags do not mention. A rate updates the one with the same unit
and length, or else is added. Changes also apply to queued jobs, and keep what was used.

Examples:
  fermata quota set crm --max 5 --tenant-max 2 --rate 100/1m
  fermata quota set openai --rate tokens=90k/1m,burst=20k
  fermata quota set openai --rate tokens=50M/month,time_zone=America/Los_Angeles
  fermata quota set openai --max none --remove-rate tokens/month")]
pub(super) struct SetArgs {
    /// Quota name
    #[arg(value_parser = key)]
    name: String,
    /// Jobs that may run at once; unlimited in a new quota
    #[arg(long, value_name = "NUMBER|none", value_parser = bound(1))]
    max: Option<Bound>,
    /// Jobs and takes that may wait; 10000 in a new quota
    #[arg(long, value_name = "NUMBER", value_parser = number(0..=AMOUNT_MAX))]
    queue: Option<u64>,
    /// Add or update a rate, such as 500/1m or tokens=50M/month; may be repeated
    #[arg(long, value_name = "RATE", value_parser = quota_rate)]
    rate: Vec<QuotaRate>,
    /// Remove a rate, such as 1m or tokens/month; may be repeated
    #[arg(long, value_name = "[UNIT/]LENGTH", value_parser = rate_name)]
    remove_rate: Vec<QuotaRate>,
    /// Share of --max and of each rate that work of negative priority leaves unused
    #[arg(long, value_name = "NUMBER", value_parser = number(0..=RESERVE_PERCENT_MAX))]
    reserve_percent: Option<u64>,
    /// Like --max, for each tenant
    #[arg(long, value_name = "NUMBER|none", value_parser = bound(1))]
    tenant_max: Option<Bound>,
    /// Like --queue, for each tenant
    #[arg(long, value_name = "NUMBER|none", value_parser = bound(0))]
    tenant_queue: Option<Bound>,
    /// Like --rate, for each tenant
    #[arg(long, value_name = "RATE", value_parser = quota_rate)]
    tenant_rate: Vec<QuotaRate>,
    /// Like --remove-rate, for each tenant
    #[arg(long, value_name = "[UNIT/]LENGTH", value_parser = rate_name)]
    remove_tenant_rate: Vec<QuotaRate>,
    /// Reset whatever the flags do not mention to its default
    #[arg(long, conflicts_with_all = ["remove_rate", "remove_tenant_rate"])]
    replace: bool,
}

/// A limit, or none.
#[derive(Clone, Copy, Debug)]
struct Bound(Option<u64>);

fn bound(least: u64) -> impl Fn(&str) -> Result<Bound, String> + Clone + Send + Sync + 'static {
    move |text| match text {
        "none" => Ok(Bound(None)),
        _ => number(least..=AMOUNT_MAX)(text)
            .map(|most| Bound(Some(most)))
            .map_err(|allowed| format!("{allowed}, or none")),
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    quota: Quota,
    result: Outcome,
    changes: Vec<String>,
}

pub(super) async fn run(
    client: &Client,
    args: &SetArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    reject_duplicates("--rate", &args.rate, &args.remove_rate)?;
    reject_duplicates("--tenant-rate", &args.tenant_rate, &args.remove_tenant_rate)?;
    let mut attempt = 1;
    let (old, quota) = loop {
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
    let of_tenants = before.per_tenant.unwrap_or_default().rates;
    for (what, rates, removed) in [
        ("rate", &before.rates, &args.remove_rate),
        ("tenant rate", &of_tenants, &args.remove_tenant_rate),
    ] {
        for rate in removed.iter().filter(|it| find(rates, it).is_none()) {
            let rate = format_rate_name(rate);
            let message = format!("quota {name} has no {what} {rate} to remove");
            warn(printer.format, &message);
        }
    }
    warnings::after_edit(client, name, &quota, printer.format).await;
    let report = Report {
        result: match &old {
            None => Outcome::Created,
            Some(old) if old.revision == quota.revision => Outcome::Unchanged,
            Some(_) => Outcome::Updated,
        },
        changes: changes(old.as_ref(), &quota),
        quota,
    };
    printer.show(&report, |_| {
        let heading = format!("quota {name} {}\n", json_name(&report.result));
        let lines = report.changes.iter();
        lines.fold(heading, |text, line| text + "  " + line + "\n")
    })
}

fn reject_duplicates(
    flag: &'static str,
    given: &[QuotaRate],
    removed: &[QuotaRate],
) -> Result<(), CommandError> {
    for (position, rate) in given.iter().enumerate() {
        if find(removed.iter().chain(&given[..position]), rate).is_some() {
            return Err(CommandError::Setting {
                name: flag,
                given: format_rate(rate),
                allowed: "but another flag names a rate of the same unit and length".to_owned(),
            });
        }
    }
    Ok(())
}

/// Returns the quota before and after. The revision protects a concurrent edit.
async fn write(client: &Client, args: &SetArgs) -> Result<(Option<Quota>, Quota), ClientError> {
    let old = found(client.get_quota(&args.name).await)?;
    let kept = old.clone().filter(|_| !args.replace);
    let mut new = merge(kept.unwrap_or_else(|| Quota::new(&args.name)), args);
    let stored = match &old {
        Some(old) if old.clone().normalized() == new => old.clone(),
        _ => {
            new.revision = Some(old.as_ref().and_then(|old| old.revision).unwrap_or(0));
            client.put_quota(&args.name, &new).await?
        }
    };
    Ok((old, stored))
}

fn merge(mut quota: Quota, args: &SetArgs) -> Quota {
    let or = |given: Option<Bound>, stored| given.map_or(stored, |Bound(most)| most);
    quota.max = or(args.max, quota.max);
    quota.queue = args.queue.unwrap_or(quota.queue);
    quota.reserve_percent = args.reserve_percent.unwrap_or(quota.reserve_percent);
    merge_rates(&mut quota.rates, &args.rate, &args.remove_rate);
    let each = quota.per_tenant.get_or_insert_default();
    each.max = or(args.tenant_max, each.max);
    each.queue = or(args.tenant_queue, each.queue);
    merge_rates(&mut each.rates, &args.tenant_rate, &args.remove_tenant_rate);
    quota.normalized()
}

fn merge_rates(rates: &mut Vec<QuotaRate>, given: &[QuotaRate], removed: &[QuotaRate]) {
    rates.retain(|rate| find(removed, rate).is_none());
    for new in given {
        let Some(rate) = rates.iter_mut().find(|rate| is_same_rate(rate, new)) else {
            rates.push(new.clone());
            continue;
        };
        rate.count = new.count;
        rate.style = new.style.or(rate.style);
        let has_burst = rate.style == Some(Style::TokenBucket);
        rate.burst = new.burst.or(rate.burst).filter(|_| has_burst);
        rate.time_zone = new.time_zone.clone().or(rate.time_zone.take());
    }
}

fn find<'a>(
    rates: impl IntoIterator<Item = &'a QuotaRate>,
    like: &QuotaRate,
) -> Option<&'a QuotaRate> {
    rates.into_iter().find(|rate| is_same_rate(rate, like))
}

/// One line for each difference, or for each limit of a new quota.
fn changes(old: Option<&Quota>, new: &Quota) -> Vec<String> {
    let text = |number: Option<u64>| number.map_or_else(|| "none".to_owned(), |it| it.to_string());
    let mut lines = Vec::new();
    for (position, (name, after)) in numbers(new).into_iter().enumerate() {
        match old.map(|old| numbers(old)[position].1) {
            None => lines.extend(after.map(|after| format!("{name}: {after}"))),
            Some(before) if before == after => {}
            Some(before) => lines.push(format!("{name}: {} -> {}", text(before), text(after))),
        }
    }
    for (position, (name, after)) in rate_lists(new).into_iter().enumerate() {
        let changed = match old.map(|old| rate_lists(old)[position].1) {
            None => after.iter().map(format_rate).collect(),
            Some(before) if before == after => Vec::new(),
            Some(before) => rate_changes(before, after),
        };
        lines.extend(changed.iter().map(|line| format!("{name}: {line}")));
    }
    lines
}

/// Lists the kept rates too, for a user who expected a new rate to replace them.
fn rate_changes(before: &[QuotaRate], after: &[QuotaRate]) -> Vec<String> {
    let present = after.iter().map(|rate| match find(before, rate) {
        None => format!("{} (added)", format_rate(rate)),
        Some(old) if old == rate => format!("{} (kept)", format_rate(rate)),
        Some(old) => format!("{} -> {}", format_rate(old), format_rate(rate)),
    });
    let removed = before.iter().filter(|rate| find(after, rate).is_none());
    let removed = removed.map(|rate| format!("{} (removed)", format_rate(rate)));
    present.chain(removed).collect()
}

fn numbers(quota: &Quota) -> [(&'static str, Option<u64>); 5] {
    let each = quota.per_tenant.as_ref();
    let reserve = Some(quota.reserve_percent).filter(|percent| *percent > 0);
    [
        ("max", quota.max),
        ("queue", Some(quota.queue)),
        ("reserve percent", reserve),
        ("tenant max", each.and_then(|it| it.max)),
        ("tenant queue", each.and_then(|it| it.queue)),
    ]
}

fn rate_lists(quota: &Quota) -> [(&'static str, &[QuotaRate]); 2] {
    let of_tenants = quota.per_tenant.as_ref().map(|it| it.rates.as_slice());
    [
        ("rate", &quota.rates),
        ("tenant rate", of_tenants.unwrap_or_default()),
    ]
}
