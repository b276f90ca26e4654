//! `fermata pool`: shows pools and their tenants, and resets rate windows.

mod view;
mod window;

use clap::{ArgGroup, Subcommand, ValueEnum};
use fermata_client::Client;
use fermata_ids as ids;
use fermata_ids::amount::with_unit;

use super::batch::for_each;
use super::export::all_pages;
use super::impact::{Impact, count, unless_refused};
use super::pagination::ListArgs;
use super::quota::reset as quota_reset;
use crate::config::arguments::{as_pool_id, name_or_id};
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A pool is a set of jobs that share limits and a queue. Its id is `cap:KEY`, `event:ID`,
`node:NODE@JOB` or `job:ID`. A rate bucket's id is `rate:KEY`. The pool of a quota is `cap:NAME`,
but `fermata quota` operates it by name.

Examples:
  fermata pool list                     # pools in trouble first
  fermata pool show event:salesforce
  fermata pool windows                  # current usage of pools and rate buckets
  fermata pool reset event:salesforce   # make the full rate available again")]
pub(crate) struct PoolArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: PoolAction,
}

#[derive(Debug, Subcommand)]
enum PoolAction {
    /// List pools with their status and time to drain
    List {
        /// Order of the pools [default: status, or id for JSON]
        #[arg(long, value_name = "ORDER")]
        sort: Option<PoolOrder>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// List the open rate windows of pools and rate buckets, with their counts
    Windows(ListArgs),
    /// Show why a pool's jobs wait, whose they are, and when they will have started
    #[command(visible_alias = "get")]
    Show {
        /// A quota or event, or the id of a pool, rate bucket or quota's window
        #[arg(value_parser = name_or_id)]
        id: String,
    },
    /// List the tenants that have queued jobs in a pool
    Tenants {
        /// Quota name or pool id
        #[arg(value_parser = as_pool_id)]
        id: String,
        /// Order of the tenants [default: backlog, or name for JSON]
        #[arg(long, value_name = "ORDER")]
        sort: Option<TenantOrder>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Discard a rate window and its count; the next start opens a new one
    #[command(group = ArgGroup::new("which").required(true).args(["id", "all"]))]
    Reset {
        /// Pool or rate bucket ids. A quota's name acts as in `fermata quota reset`
        #[arg(value_parser = name_or_id)]
        id: Vec<String>,
        /// Reset every window and bucket, including every quota's daily, weekly and monthly budgets
        #[arg(long)]
        all: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PoolOrder {
    /// Pools in trouble first
    Status,
    /// By id
    Id,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TenantOrder {
    /// The most queued jobs first
    Backlog,
    /// By name
    Name,
}

pub(crate) fn run(args: &PoolArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            PoolAction::List { sort, list } => view::show_list(&client, *sort, list, printer).await,
            PoolAction::Windows(list) => view::show_windows(&client, list, printer).await,
            PoolAction::Show { id }
                if matches!(ids::prefix(id), Some(ids::RATE | ids::QUOTA_RATE)) =>
            {
                window::show(&client, id, printer).await
            }
            PoolAction::Show { id } => view::show(&client, id, printer).await,
            PoolAction::Tenants { id, sort, list } => {
                view::show_tenants(&client, id, *sort, list, printer).await
            }
            PoolAction::Reset { all: true, .. } => reset_all(&client, printer).await,
            PoolAction::Reset { id, .. } => {
                for_each(id, printer.format, async |id| {
                    reset(&client, id, printer).await
                })
                .await
            }
        }
    })
}

async fn reset_all(client: &Client, printer: Printer) -> Result<(), CommandError> {
    let queued = client.stats().await?.jobs.queued;
    let quotas = unless_refused(all_pages(async |page| client.list_quotas(&page).await).await)?;
    client.reset_windows().await?;
    for quota in quotas.iter().flatten() {
        if quota
            .rates
            .iter()
            .chain(quota.tenant_rates())
            .any(|rate| rate.period.is_some())
        {
            let message = format!(
                "the budgets of quota {} were reset too: discarded {}; `fermata quota reset` keeps budgets",
                quota.name.as_deref().unwrap_or_default(),
                quota_reset::all_usage(quota)
            );
            warn(printer.format, &message);
        }
    }
    let response = serde_json::json!({ "reset": "all", "queued": queued });
    printer.show_next(&response, |_| {
        format!(
            "all windows reset; affects up to {}\n",
            count(queued, "queued job")
        )
    })
}

async fn reset(client: &Client, id: &str, printer: Printer) -> Result<(), CommandError> {
    if ids::prefix(id).is_none() {
        return quota_reset::run(client, &quota_reset::ResetArgs::of(id), printer).await;
    }
    let for_item = |error| CommandError::for_item("window", id, error);
    let impact = Impact::read(client, id).await.map_err(for_item)?;
    let quota = impact.view.as_ref().and_then(|view| view.quota.as_ref());
    let quota = match quota.filter(|_| ids::prefix(id) == Some(ids::CAPACITY)) {
        Some(name) => Some(client.get_quota(name).await.map_err(for_item)?),
        None => None,
    };
    client.reset_window(id).await.map_err(for_item)?;
    impact.warn(printer);
    let effect = impact.view.as_ref().map_or_else(String::new, |view| {
        let discarded = match (&quota, view.used, &view.unit) {
            (Some(quota), ..) => quota_reset::all_usage(quota),
            (_, Some(used), Some(unit)) => with_unit(unit, used),
            (_, Some(used), None) => count(used, "start"),
            (_, None, _) => return ": it had no open window, so nothing changed".to_owned(),
        };
        format!(": discarded {discarded}{}", impact.affected())
    });
    let mut response = serde_json::json!(impact);
    response["reset"] = id.into();
    printer.show_next(&response, |_| format!("{id} reset{effect}\n"))
}
