//! `fermata pool`: shows pools and their tenants, and resets rate windows.

mod reset;
mod view;
mod window;

use clap::{ArgGroup, Subcommand, ValueEnum};

use super::batch::for_each;
use super::names;
use super::pagination::ListArgs;
use crate::config::arguments::name_or_id;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A pool is a set of jobs that share limits and a queue, and its window counts their starts. Its id is
`cap:KEY`, `event:ID`, `node:NODE@JOB` or `job:ID`. A rate bucket's id is `rate:KEY`. The name alone
is enough if it is unambiguous. The pool of a quota is `cap:NAME`.

Examples:
  fermata pool list                # pools in trouble first
  fermata pool show salesforce
  fermata pool windows             # current usage of pools and rate buckets
  fermata pool reset salesforce    # make the full rate available again
  fermata pool reset --all --dry-run")]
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
        /// Name or id of a pool, rate bucket or quota, or the id of a quota's window
        #[arg(value_parser = name_or_id)]
        id: String,
    },
    /// List the tenants that have queued jobs in a pool
    Tenants {
        /// Name or id of a pool or quota
        #[arg(value_parser = name_or_id)]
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
        /// Names or ids of pools or rate buckets. A quota's name acts as in `fermata quota reset`
        #[arg(value_parser = name_or_id)]
        id: Vec<String>,
        /// Reset every window and bucket, except the quotas' rates of a day or longer; `quota reset --rate`
        /// resets those
        #[arg(long)]
        all: bool,
        /// The default
        #[arg(long, hide = true, requires = "all", conflicts_with = "id")]
        keep_budgets: bool,
        /// Only show what would be discarded
        #[arg(long)]
        dry_run: bool,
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
            PoolAction::Show { id } => view::show(&client, id, printer).await,
            PoolAction::Tenants { id, sort, list } => {
                let id = names::pool(&client, id).await?;
                view::show_tenants(&client, &id, *sort, list, printer).await
            }
            PoolAction::Reset {
                all: true, dry_run, ..
            } => reset::all(&client, *dry_run, printer).await,
            PoolAction::Reset { id, dry_run, .. } => {
                for_each(id, printer.format, async |id| {
                    reset::one(&client, id, *dry_run, printer).await
                })
                .await
            }
        }
    })
}
