//! `fermata override`: sets, clears and lists limit overrides (S33).

use clap::{ArgGroup, Subcommand};
use fermata_api::pools::{Override, OverrideView};
use fermata_client::Client;
use serde::Serialize;

use super::batch::for_each;
use super::impact::{Impact, unless_refused};
use super::pagination::{ListArgs, show_page};
use crate::config::arguments::pool;
use crate::config::duration::seconds;
use crate::config::rate::{Rate, rate};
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
    group = ArgGroup::new("size").required(true).multiple(true).args(["rate", "count", "window_s", "amount"]),
    override_usage = "fermata override set [OPTIONS] <--rate|--count|--window-s|--amount> <VALUE> <ID>",
    after_help = "\
Examples:
  fermata override set cap:salesforce --amount 0 --until 14:00   # block this key until 14:00
  fermata override set cap:salesforce --count 20                 # 20 starts per window"
)]
struct SetArgs {
    /// Pool or rate bucket id
    #[arg(value_parser = pool)]
    id: String,
    /// Sets both the count and the window, such as 10/s or 100/m
    #[arg(long, value_name = "STARTS/WINDOW", value_parser = rate, conflicts_with_all = ["count", "window_s"])]
    rate: Option<Rate>,
    /// Starts per window, and burst size; 0 blocks all jobs that use the rate
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
    /// Window length
    #[arg(long, alias = "window", value_name = "DURATION", value_parser = seconds(0..=u64::MAX))]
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
            OverrideAction::Set(args) => set(&client, args, printer).await,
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

#[derive(Serialize)]
struct SetResult {
    #[serde(flatten)]
    view: OverrideView,
    replaced: Option<Override>,
    #[serde(flatten)]
    impact: Impact,
}

async fn set(client: &Client, args: &SetArgs, printer: Printer) -> Result<(), CommandError> {
    let id = &args.id;
    let body = Override {
        count: args.rate.map(|it| it.count).or(args.count),
        window_s: args.rate.map(|it| it.window_s).or(args.window_s),
        amount: args.amount,
        expires_at: args.expiry.timestamp()?,
        note: args.note.clone(),
    };
    let impact = Impact::of_override(client, id, &body).await?;
    let replaced = unless_refused(client.override_of(id).await)?.map(|it| it.r#override);
    let view = client.put_override(id, &body).await?;
    impact.warn(printer);
    let result = SetResult {
        view,
        replaced,
        impact,
    };
    printer.show(&result, |printer| {
        let done = printer.paint(Tone::Good, "overridden");
        let new = result.view.r#override.to_string();
        let affected = result.impact.affected();
        let mut text = format!("{id} {done}: {}{affected}\n", printable(&new));
        if let Some(old) = &result.replaced {
            text += &format!("replaced: {}\n", printable(&old.to_string()));
        }
        text
    })
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.overrides(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = ["ID", "COUNT", "WINDOW", "AMOUNT", "EXPIRES AT", "NOTE"];
        table(printer, heading, &rows)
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
