//! `fermata override`: sets, clears and lists limit overrides (S33).

use std::collections::BTreeSet;

use clap::{ArgGroup, Subcommand};
use fermata_api::condition::Reason;
use fermata_api::named_quotas::QuotaRate;
use fermata_api::pools::{Override, OverrideView};
use fermata_api::quota_controls::{
    ClearLimitsRequest, LimitOverride, QuotaOverrideRequest, QuotaOverrides,
};
use fermata_client::Client;
use fermata_ids::amount::with_unit;
use serde::Serialize;

use super::batch::for_each;
use super::holds;
use super::impact::{Impact, unless_refused};
use super::names::{Target, quota_or_id};
use super::pagination::{ListArgs, show_page};
use super::quota::overrides::{describe, quota_name, subject};
use super::quota::warnings;
use crate::config::arguments::{is_quota, key, name_or_id};
use crate::config::duration::seconds;
use crate::config::quota_rate::{is_same_rate, overriding_rate, rate_name};
use crate::config::rate::rate;
use crate::config::remote::RemoteArgs;
use crate::config::time::ExpiryArgs;
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, Tone};
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;
use crate::text::printable;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
An override replaces the numbers of a pool, rate bucket or quota until it expires or is cleared. It
applies immediately, including to queued jobs. It does not refund what was used or stop running
jobs. Give the name of a capacity key, event, rate key or quota, or an id from `fermata pool list`.
To stop all work until further notice, use `fermata pause`, which no override lifts.

Examples:
  fermata override set salesforce --rate 50/1m --for 2h
  fermata override clear salesforce
  fermata override set openai --max 5 --rate tokens=45k/1m --for 1h
  fermata override set crm --max 0 --until 14:00 --note 'incident 7'
  fermata override list")]
pub(crate) struct OverrideArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: OverrideAction,
}

#[derive(Debug, Subcommand)]
enum OverrideAction {
    /// Override limits of a quota, or replace the override of a pool or rate bucket
    Set(SetArgs),
    /// Remove overrides
    Clear(ClearArgs),
    /// List overrides
    List(ListArgs),
}

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("size").required(true).multiple(true).args(["rate", "count", "window_s", "amount"]),
    override_usage = "fermata override set [OPTIONS] <--rate|--max|--count|--window-s> <VALUE> <ID>",
    after_help = "\
Limits of a quota that the flags do not name keep their values.

Examples:
  fermata override set openai --max 5 --rate tokens=45k/1m --for 1h
  fermata override set openai --tenant acme --rate tokens=100k/day --until 18:00"
)]
struct SetArgs {
    /// Name or id of a pool, rate bucket or quota
    #[arg(value_parser = name_or_id)]
    id: String,
    /// A rate with its new count, such as 100/1m or tokens=45k/1m; may be repeated for a quota
    #[arg(long, value_name = "RATE", conflicts_with_all = ["count", "window_s"])]
    rate: Vec<String>,
    /// Override this tenant's rates instead of the shared ones
    #[arg(long, value_name = "NAME", value_parser = key, conflicts_with = "amount")]
    tenant: Option<String>,
    /// Not for a quota: starts per window; 0 blocks all jobs that use the rate
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
    /// Not for a quota: the window length
    #[arg(long, alias = "window", value_name = "DURATION", value_parser = seconds(0..=u64::MAX))]
    window_s: Option<u64>,
    /// Maximum concurrent jobs; 0 blocks all work
    #[arg(long = "max", visible_alias = "amount", value_name = "NUMBER")]
    amount: Option<u64>,
    #[command(flatten)]
    expiry: ExpiryArgs,
    /// Reason for the override
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --max or --rate, all overrides of the quota or tenant are cleared.

Examples:
  fermata override clear openai
  fermata override clear openai --max
  fermata override clear openai --tenant acme --rate tokens/day")]
struct ClearArgs {
    /// Names or ids of pools, rate buckets or quotas
    #[arg(required = true, value_parser = name_or_id)]
    id: Vec<String>,
    /// Clear this tenant's overrides instead of the quota's own
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
    /// Clear the override of a quota's max
    #[arg(long, conflicts_with = "tenant")]
    max: bool,
    /// Clear the override of this rate of a quota, such as tokens/1m; may be repeated
    #[arg(long, value_name = "[UNIT/]LENGTH", value_parser = rate_name)]
    rate: Vec<QuotaRate>,
}

impl ClearArgs {
    fn names_limits(&self) -> bool {
        self.max || !self.rate.is_empty()
    }

    fn covers(&self, limit: &LimitOverride) -> bool {
        let is_named = match &limit.rate {
            Some(rate) => self.rate.iter().any(|named| is_same_rate(named, rate)),
            None => self.max,
        };
        limit.tenant == self.tenant && (is_named || !self.names_limits())
    }
}

impl SetArgs {
    /// The syntax depends on whether the target is a quota.
    fn rates<T>(&self, parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, CommandError> {
        let rates = self.rate.iter().map(|given| {
            parse(given).map_err(|allowed| CommandError::Setting {
                name: "--rate",
                given: given.clone(),
                allowed,
            })
        });
        rates.collect()
    }
}

pub(crate) fn run(args: &OverrideArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            OverrideAction::Set(args) => set(&client, args, printer).await,
            OverrideAction::Clear(args) => clear(&client, args, printer).await,
            OverrideAction::List(list) => show_list(&client, list, printer).await,
        }
    })
}

#[derive(Serialize)]
struct SetResult {
    #[serde(flatten)]
    view: OverrideView,
    replaced: Option<Override>,
    #[serde(flatten)]
    impact: Impact,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    still_holds: Vec<Reason>,
}

#[derive(Serialize)]
struct SetQuotaResult {
    #[serde(flatten)]
    view: QuotaOverrides,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    still_holds: Vec<Reason>,
}

async fn set(client: &Client, args: &SetArgs, printer: Printer) -> Result<(), CommandError> {
    let sets_rate = !args.rate.is_empty() || args.count.is_some() || args.window_s.is_some();
    let wanted = match (args.amount, sets_rate) {
        (None, _) => Target::Rate,
        (Some(_), false) => Target::Slots,
        (Some(_), true) => Target::Any,
    };
    let id = &quota_or_id(client, &args.id, args.tenant.as_deref(), wanted).await?;
    if is_quota(id, args.tenant.as_deref())? {
        return set_quota(client, args, printer).await;
    }
    let rate = match args.rates(rate)?[..] {
        [] => None,
        [rate] => Some(rate),
        _ => {
            return Err(CommandError::Usage(
                "--rate can be repeated only for a quota".to_owned(),
            ));
        }
    };
    let body = Override {
        count: rate.map(|it| it.count).or(args.count),
        window_s: rate.map(|it| it.window_s).or(args.window_s),
        amount: args.amount,
        expires_at: args.expiry.timestamp()?,
        note: args.note.clone(),
    };
    let mut impact = Impact::of_override(client, id, &body).await?;
    let replaced = unless_refused(client.override_of(id).await)?.map(|it| it.r#override);
    let change = client.save_override(id, &body).await?;
    for warning in change.warnings {
        if !impact.warnings.contains(&warning.message) {
            impact.warnings.push(warning.message);
        }
    }
    impact.warn(printer);
    let result = SetResult {
        view: OverrideView {
            id: change.id,
            r#override: change.r#override,
        },
        replaced,
        impact,
        still_holds: holds::by_pauses(client, id, None).await,
    };
    printer.show(&result, |printer| {
        let done = printer.paint(Tone::Good, "overridden");
        let new = result.view.r#override.to_string();
        let affected = result.impact.affected();
        let mut text = format!("{id} {done}: {}{affected}\n", printable(&new));
        if let (Some(view), Some(count)) = (&result.impact.view, body.count)
            && let (Some(quota), Some(rate), Some(unit)) = (&view.quota, &view.rate, &view.unit)
        {
            text += &format!(
                "{rate} of {} now allows {}\n",
                subject(quota, None),
                with_unit(unit, count)
            );
        }
        if let Some(old) = &result.replaced {
            text += &format!("replaced: {}\n", printable(&old.to_string()));
        }
        text + &holds::lines(&result.still_holds)
    })
}

async fn set_quota(client: &Client, args: &SetArgs, printer: Printer) -> Result<(), CommandError> {
    if args.count.is_some() || args.window_s.is_some() {
        let message = "--count and --window-s do not say which rate of a quota they mean; use --rate, \
                       such as --rate tokens=45k/1m";
        return Err(CommandError::Usage(message.to_owned()));
    }
    let mut request = QuotaOverrideRequest::default();
    request.tenant.clone_from(&args.tenant);
    request.max = args.amount;
    request.rates = args
        .rates(overriding_rate)?
        .into_iter()
        .map(Into::into)
        .collect();
    request.expires_at = args.expiry.timestamp()?;
    request.note.clone_from(&args.note);
    let view = client.override_quota(&args.id, &request).await?;
    warnings::print(&view.warnings, printer.format);
    let still_holds = holds::by_pauses(client, &args.id, args.tenant.as_deref()).await;
    let result = SetQuotaResult { view, still_holds };
    printer.show(&result, |printer| {
        let done = printer.paint(Tone::Good, "overridden");
        format!(
            "{} {done}\n{}{}",
            subject(&args.id, args.tenant.as_deref()),
            lines("", &result.view.items),
            holds::lines(&result.still_holds)
        )
    })
}

async fn clear(client: &Client, args: &ClearArgs, printer: Printer) -> Result<(), CommandError> {
    for id in args.id.iter().filter(|_| args.names_limits()) {
        if !is_quota(id, args.tenant.as_deref())? {
            let message = format!("--max and --rate need the name of a quota, but {id} is an id");
            return Err(CommandError::Usage(message));
        }
    }
    for_each(&args.id, printer.format, async |name| {
        let tenant = args.tenant.as_deref();
        let id = &if args.names_limits() {
            name.to_owned()
        } else {
            quota_or_id(client, name, tenant, Target::Override).await?
        };
        if is_quota(id, tenant)? {
            return clear_quota(client, id, args, printer).await;
        }
        // Look it up first, or a mistyped id would be reported as cleared.
        let for_item = |error| CommandError::for_item("override", id, error);
        client.override_of(id).await.map_err(for_item)?;
        client.delete_override(id).await.map_err(for_item)?;
        let holds = holds::of(client, id, None).await;
        let response = holds::added_to(serde_json::json!({ "cleared": id }), &holds);
        printer.show_next(&response, |_| {
            format!("{id} is no longer overridden\n{}", holds::lines(&holds))
        })
    })
    .await
}

async fn clear_quota(
    client: &Client,
    name: &str,
    args: &ClearArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let tenant = args.tenant.as_deref();
    let limits = client.quota_overrides(name).await?.items.into_iter();
    let (cleared, kept): (Vec<_>, Vec<_>) = limits.partition(|limit| args.covers(limit));
    if args.names_limits() {
        let mut request = ClearLimitsRequest::default();
        (request.tenant, request.max) = (args.tenant.clone(), args.max);
        request.rates = args.rate.iter().cloned().map(Into::into).collect();
        client.clear_quota_limits(name, &request).await?;
    } else {
        client.clear_quota_overrides(name, tenant).await?;
    }
    let response = serde_json::json!({ "cleared": name, "items": cleared });
    let holds = holds::of(client, name, tenant).await;
    printer.show_next(&holds::added_to(response, &holds), |_| {
        let result = match (cleared.is_empty(), args.names_limits()) {
            (true, true) => "had no such override",
            (true, false) => "had no override",
            (false, _) if kept.is_empty() => "is no longer overridden",
            (false, _) => "still has other overrides",
        };
        format!(
            "{} {result}\n{}{}{}",
            subject(name, tenant),
            lines("ended ", &cleared),
            lines("kept ", &kept),
            holds::lines(&holds)
        )
    })
}

fn lines(verb: &str, limits: &[LimitOverride]) -> String {
    let lines = limits
        .iter()
        .map(|limit| format!("  {verb}{}\n", describe(limit)));
    lines.collect()
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.overrides(&query).await)
        .await?;
    let (mut parts, mut others) = (Vec::new(), Vec::from_iter(&page.items));
    let described = page.items.iter().filter(|_| printer.format == Format::Text);
    for name in BTreeSet::from_iter(described.filter_map(|view| quota_name(&view.id))) {
        let limits = unless_refused(client.quota_overrides(&name).await)?.unwrap_or_default();
        if !limits.items.is_empty() {
            parts.push(format!(
                "{}\n{}",
                subject(&name, None),
                lines("", &limits.items)
            ));
            others.retain(|view| quota_name(&view.id).as_ref() != Some(&name));
        }
    }
    show_page(printer, &page, |printer| {
        if parts.is_empty() || !others.is_empty() {
            let heading = ["ID", "COUNT", "WINDOW", "AMOUNT", "EXPIRES AT", "NOTE"];
            parts.push(table(
                printer,
                heading,
                &Vec::from_iter(others.into_iter().map(row)),
            ));
        }
        parts.join("\n")
    })
}

fn row(view: &OverrideView) -> [Cell; 6] {
    let r#override = &view.r#override;
    [
        cell(&view.id),
        maybe(r#override.count),
        maybe(r#override.window_s.map(|s| format!("{s} s"))),
        maybe(r#override.amount),
        maybe(r#override.expires_at),
        maybe(r#override.note.as_ref()),
    ]
}
