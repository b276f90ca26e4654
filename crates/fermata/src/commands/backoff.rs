//! `fermata backoff`: sets, clears and lists backoffs (S66).

use clap::Subcommand;
use fermata_api::bounds::LONG_BACKOFF_S_MAX;
use fermata_api::quotas::BackoffView;
use fermata_client::Client;

use super::batch::for_each;
use super::impact::Impact;
use super::pagination::{ListArgs, show_page};
use crate::config::arguments::pool;
use crate::config::duration::seconds;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A backoff stops the starts of a pool or rate bucket for a while, for example after a vendor's 429.
It can only be extended or cleared, and it is independent of overrides and resets.

Examples:
  fermata backoff set rate:llm --for 30s
  fermata backoff clear rate:llm
  fermata backoff list")]
pub(crate) struct BackoffArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: BackoffAction,
}

#[derive(Debug, Subcommand)]
enum BackoffAction {
    /// Start or extend the backoff of a pool or rate bucket
    Set {
        /// Pool or rate bucket id
        #[arg(value_parser = pool)]
        id: String,
        /// Minimum duration from now, at most 32d (1d before data format 3)
        #[arg(long = "for", value_name = "DURATION", value_parser = seconds(1..=LONG_BACKOFF_S_MAX))]
        for_s: u64,
    },
    /// End backoffs now
    Clear {
        /// Pool or rate bucket ids
        #[arg(required = true, value_parser = pool)]
        id: Vec<String>,
    },
    /// List active backoffs
    List(ListArgs),
}

pub(crate) fn run(args: &BackoffArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            BackoffAction::Set { id, for_s } => {
                let backoff = client.back_off(id, *for_s).await?;
                warn_if_unused(&client, id, printer).await;
                printer.show(&backoff, |_| {
                    let (until, left) = (backoff.until, remaining(&backoff));
                    format!("{id} backs off until {until} ({left})\n")
                })
            }
            BackoffAction::Clear { id } => {
                for_each(id, printer.format, async |id| {
                    let cleared = client.clear_backoff(id).await;
                    cleared.map_err(|error| CommandError::for_item("backoff", id, error))?;
                    warn_if_unused(&client, id, printer).await;
                    let response = serde_json::json!({ "cleared": id });
                    printer.show_next(&response, |_| format!("{id} cleared\n"))
                })
                .await
            }
            BackoffAction::List(list) => show_list(&client, list, printer).await,
        }
    })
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
        cell(&backoff.id),
        cell(backoff.until),
        cell(remaining(backoff)),
        maybe(backoff.key.as_ref()),
    ]
}

fn remaining(backoff: &BackoffView) -> String {
    format!("{} s", backoff.remaining_ms.div_ceil(1_000))
}
