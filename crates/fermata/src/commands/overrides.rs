//! `fermata override`: sets, clears and lists limit overrides (S33).

use clap::{ArgGroup, Subcommand};
use fermata_api::pools::{Override, OverrideView};
use fermata_client::Client;

use super::batch::for_each;
use super::pagination::{ListArgs, next_page_hint};
use crate::config::arguments::pool;
use crate::config::remote::RemoteArgs;
use crate::config::time::ExpiryArgs;
use crate::error::CommandError;
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;
use crate::text::printable;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
An override takes precedence over the limits of a pool (`cap:KEY`, `event:ID`, `node:NODE@JOB`,
`job:ID`) or rate bucket (`rate:KEY`). It applies immediately, including to queued jobs. It does not
refund used starts or stop running jobs.

Examples:
  fermata override set cap:salesforce --amount 0 --until 14:00   # block this key until 14:00
  fermata override set rate:mail --count 10 --for 2h --note 'incident 7'
  fermata override clear cap:salesforce
  fermata override list")]
pub(crate) struct OverrideArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: OverrideAction,
}

#[derive(Debug, Subcommand)]
enum OverrideAction {
    /// Set or replace the override of a pool or rate bucket
    Set(SetArgs),
    /// Remove overrides
    Clear {
        /// Pool or rate bucket ids
        #[arg(required = true, value_parser = pool)]
        id: Vec<String>,
    },
    /// List overrides
    List(ListArgs),
}

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("size").required(true).multiple(true).args(["count", "window_s", "amount"]),
    after_help = "\
Examples:
  fermata override set cap:salesforce --amount 0 --until 14:00   # block this key until 14:00
  fermata override set cap:salesforce --count 20                 # 20 starts per window"
)]
struct SetArgs {
    /// Pool or rate bucket id
    #[arg(value_parser = pool)]
    id: String,
    /// Starts per window, and burst size; 0 blocks all jobs that use the rate
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
    /// Window length
    #[arg(long, value_name = "SECONDS")]
    window_s: Option<u64>,
    /// Maximum concurrent jobs in a pool; 0 blocks the pool
    #[arg(long, value_name = "NUMBER")]
    amount: Option<u64>,
    #[command(flatten)]
    expiry: ExpiryArgs,
    /// Reason for the override
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
}

pub(crate) fn run(args: &OverrideArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            OverrideAction::Set(set) => {
                let body = Override {
                    count: set.count,
                    window_s: set.window_s,
                    amount: set.amount,
                    expires_at: set.expiry.timestamp()?,
                    note: set.note.clone(),
                };
                let view = client.put_override(&set.id, &body).await?;
                printer.show(&view, |printer| {
                    let done = printer.paint(Tone::Good, "overridden");
                    let OverrideView { id, r#override } = &view;
                    format!("{id} {done}: {}\n", printable(&r#override.to_string()))
                })
            }
            OverrideAction::Clear { id } => {
                for_each(id, printer.format, async |id| {
                    // Look it up first, or a mistyped id would be reported as cleared.
                    let for_item = |error| CommandError::for_item("override", id, error);
                    client.override_of(id).await.map_err(for_item)?;
                    client.delete_override(id).await.map_err(for_item)?;
                    let response = serde_json::json!({ "cleared": id });
                    printer.show_next(&response, |_| format!("{id} cleared\n"))
                })
                .await
            }
            OverrideAction::List(list) => show_list(&client, list, printer).await,
        }
    })
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.overrides(&query).await)
        .await?;
    printer.show(&page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = ["ID", "COUNT", "WINDOW", "AMOUNT", "EXPIRES AT", "NOTE"];
        table(printer, heading, &rows) + &next_page_hint(&page)
    })
}

fn row(view: &OverrideView) -> [Cell; 6] {
    let sizes = &view.r#override;
    [
        cell(&view.id),
        maybe(sizes.count),
        maybe(sizes.window_s.map(|s| format!("{s} s"))),
        maybe(sizes.amount),
        maybe(sizes.expires_at),
        maybe(sizes.note.as_ref()),
    ]
}
