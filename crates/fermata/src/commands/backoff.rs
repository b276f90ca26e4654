//! `fermata backoff`: sets, clears and lists backoffs (S66).

use clap::Subcommand;
use fermata_api::bounds::LONG_BACKOFF_S_MAX;
use fermata_api::quotas::BackoffView;
use fermata_client::Client;
use fermata_ids as ids;

use super::batch::for_each;
use super::holds;
use super::impact::Impact;
use super::names::{Target, quota_or_id};
use super::pagination::{ListArgs, show_page};
use super::quota::overrides::subject;
use crate::config::arguments::{is_quota, key, name_or_id};
use crate::config::duration::seconds;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A backoff stops a pool, rate bucket or quota for a while, for example after a vendor's 429. It can
only be extended or cleared, and it is independent of pauses, overrides and resets. Give the name of
a capacity key, event, rate key or quota, or an id from `fermata pool list`.

Examples:
  fermata backoff set openai --for 30s
  fermata backoff set openai --tenant acme --for 1h
  fermata backoff clear openai
  fermata backoff list")]
pub(crate) struct BackoffArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: BackoffAction,
}

#[derive(Debug, Subcommand)]
enum BackoffAction {
    /// Start or extend a backoff
    Set {
        /// Name or id of a pool, rate bucket or quota
        #[arg(value_parser = name_or_id)]
        id: String,
        /// Only this tenant of the quota
        #[arg(long, value_name = "NAME", value_parser = key)]
        tenant: Option<String>,
        /// Minimum duration from now, at most 32d
        #[arg(long = "for", value_name = "DURATION", value_parser = seconds(1..=LONG_BACKOFF_S_MAX))]
        for_s: u64,
    },
    /// End backoffs now
    Clear {
        /// Names or ids of pools, rate buckets or quotas
        #[arg(required = true, value_parser = name_or_id)]
        id: Vec<String>,
        /// Only this tenant of the quota
        #[arg(long, value_name = "NAME", value_parser = key)]
        tenant: Option<String>,
    },
    /// List active backoffs
    List(ListArgs),
}

pub(crate) fn run(args: &BackoffArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            BackoffAction::Set { id, tenant, for_s } => {
                let tenant = tenant.as_deref();
                let id = &quota_or_id(&client, id, tenant, Target::Any).await?;
                let backoff = if is_quota(id, tenant)? {
                    client.back_off_quota(id, tenant, *for_s).await?
                } else {
                    let backoff = client.back_off(id, *for_s).await?;
                    warn_if_unused(&client, id, printer).await;
                    backoff
                };
                printer.show(&backoff, |_| {
                    let (until, left) = (backoff.until, remaining(&backoff));
                    format!("{} backs off until {until} ({left})\n", name(id, tenant))
                })
            }
            BackoffAction::Clear { id, tenant } => {
                for_each(id, printer.format, async |id| {
                    let tenant = tenant.as_deref();
                    let id = &quota_or_id(&client, id, tenant, Target::Backoff).await?;
                    let had_none = has_no_backoff(&client, id, tenant).await;
                    if is_quota(id, tenant)? {
                        client.clear_quota_backoff(id, tenant).await?;
                    } else {
                        client
                            .clear_backoff(id)
                            .await
                            .map_err(|error| CommandError::for_item("backoff", id, error))?;
                        warn_if_unused(&client, id, printer).await;
                    }
                    let holds = holds::of(&client, id, tenant).await;
                    let response = holds::added_to(serde_json::json!({ "cleared": id }), &holds);
                    printer.show_next(&response, |_| {
                        let result = if had_none {
                            "had no backoff"
                        } else {
                            "no longer backs off"
                        };
                        format!("{} {result}\n{}", name(id, tenant), holds::lines(&holds))
                    })
                })
                .await
            }
            BackoffAction::List(list) => show_list(&client, list, printer).await,
        }
    })
}

fn name(given: &str, tenant: Option<&str>) -> String {
    ids::prefix(given).map_or_else(|| subject(given, tenant), |_| given.to_owned())
}

/// Whether a quota's name or an ID is known to have no backoff.
async fn has_no_backoff(client: &Client, id: &str, tenant: Option<&str>) -> bool {
    let is_own = |backoff: &BackoffView| {
        let is_of_quota =
            backoff.quota.as_deref() == Some(id) && backoff.tenant.as_deref() == tenant;
        backoff.id == id || is_of_quota
    };
    let backoffs = holds::all_backoffs(client).await;
    backoffs.is_ok_and(|all| !all.iter().any(is_own))
}

/// Points out a mistyped id. The change has succeeded, so a failed lookup is ignored.
async fn warn_if_unused(client: &Client, id: &str, printer: Printer) {
    if let Ok(impact) = Impact::read(client, id).await {
        impact.warn(printer);
    }
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.backoffs(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        table(printer, ["ID", "UNTIL", "REMAINING", "KEY"], &rows)
    })
}

fn row(backoff: &BackoffView) -> [Cell; 4] {
    [
        cell(backoff.quota.as_ref().map_or_else(
            || backoff.id.clone(),
            |quota| subject(quota, backoff.tenant.as_deref()),
        )),
        cell(backoff.until),
        cell(remaining(backoff)),
        maybe(backoff.key.as_ref()),
    ]
}

fn remaining(backoff: &BackoffView) -> String {
    format!("{} s", backoff.remaining_ms.div_ceil(1_000))
}
