//! `fermata pool`: shows pools and their tenants, and resets rate windows.

use clap::{ArgGroup, Subcommand};
use fermata_api::pools::{Gate, LimitsInForce, Pool, RateInForce, Window};
use fermata_api::quotas::TenantView;
use fermata_client::Client;

use super::batch::for_each;
use super::impact::{Impact, count};
use super::pagination::{ListArgs, show_page};
use crate::config::arguments::pool;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::limits::{counted, length};
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, fields, maybe, of, table};
use crate::process::runtime::block_on;
use crate::text::json_name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A pool is a set of jobs that share limits and a queue. Its id is `cap:KEY`, `event:ID`,
`node:NODE@JOB` or `job:ID`. A rate bucket's id is `rate:KEY`. The pool of a quota is `cap:NAME`, and
`fermata quota show` lists its windows.

Examples:
  fermata pool list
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
    /// List pools
    List(ListArgs),
    /// List the open rate windows of pools and rate buckets, with their counts
    Windows(ListArgs),
    /// Show one pool
    #[command(visible_alias = "get")]
    Show {
        /// Pool id
        #[arg(value_parser = pool)]
        id: String,
    },
    /// List the tenants that have queued jobs in a pool
    Tenants {
        /// Pool id
        #[arg(value_parser = pool)]
        id: String,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Discard a rate window and its count; the next start opens a new one
    #[command(group = ArgGroup::new("which").required(true).args(["id", "all"]))]
    Reset {
        /// Pool or rate bucket ids
        #[arg(value_parser = pool)]
        id: Vec<String>,
        /// Reset every window and bucket
        #[arg(long)]
        all: bool,
    },
}

pub(crate) fn run(args: &PoolArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            PoolAction::List(list) => show_list(&client, list, printer).await,
            PoolAction::Windows(list) => show_windows(&client, list, printer).await,
            PoolAction::Show { id } => {
                let pool = client.get_pool(id).await?;
                printer.show(&pool, |printer| details(&pool, printer))
            }
            PoolAction::Tenants { id, list } => show_tenants(&client, id, list, printer).await,
            PoolAction::Reset { all: true, .. } => {
                let queued = client.stats().await?.jobs.queued;
                client.reset_windows().await?;
                let response = serde_json::json!({ "reset": "all", "queued": queued });
                printer.show_next(&response, |_| {
                    format!(
                        "all windows reset; affects up to {}\n",
                        count(queued, "queued job")
                    )
                })
            }
            PoolAction::Reset { id, .. } => {
                for_each(id, printer.format, async |id| {
                    reset(&client, id, printer).await
                })
                .await
            }
        }
    })
}

async fn reset(client: &Client, id: &str, printer: Printer) -> Result<(), CommandError> {
    let for_item = |error| CommandError::for_item("window", id, error);
    let impact = Impact::read(client, id).await.map_err(for_item)?;
    client.reset_window(id).await.map_err(for_item)?;
    impact.warn(printer);
    let effect = impact.view.as_ref().map_or_else(String::new, |view| {
        let discarded = match (view.used, &view.unit) {
            _ if view.quota.is_some() && id.starts_with("cap:") => {
                "the usage of all its rates".to_owned()
            }
            (Some(used), Some(unit)) => format!("{used} {unit}"),
            (Some(used), None) => count(used, "start"),
            (None, _) => return ": it had no open window, so nothing changed".to_owned(),
        };
        format!(": discarded {discarded}{}", impact.affected())
    });
    let mut response = serde_json::json!(impact);
    response["reset"] = id.into();
    printer.show_next(&response, |_| format!("{id} reset{effect}\n"))
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_pools(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = [
            "POOL",
            "RUNNING",
            "WAITING",
            "DELAYED",
            "COUNT",
            "WINDOW ENDS",
            "TENANTS",
            "BACKOFF UNTIL",
            "WAITS FOR",
        ];
        table(printer, heading, &rows)
    })
}

async fn show_windows(
    client: &Client,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_windows(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(window_row).collect();
        let heading = [
            "ID",
            "COUNT",
            "WINDOW",
            "STYLE",
            "ENDS AT",
            "NEXT AT",
            "BACKOFF UNTIL",
            "OVERRIDE",
        ];
        table(printer, heading, &rows)
    })
}

async fn show_tenants(
    client: &Client,
    id: &str,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.tenants(id, &query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(tenant_row).collect();
        table(printer, ["TENANT", "WAITING", "HEAD", "WAITS FOR"], &rows)
    })
}

fn tenant_row(queue: &TenantView) -> [Cell; 4] {
    [
        cell(&queue.tenant),
        cell(queue.waiting),
        cell(&queue.head),
        gate(queue.waits_for.as_ref(), queue.waits_for_tenant_slot).unwrap_or_default(),
    ]
}

fn window_row(window: &Window) -> [Cell; 8] {
    let Window { count, max, .. } = window;
    [
        cell(&window.id),
        cell(format!("{count}/{max} {}", counted(window))),
        cell(length(window.window_s, window.period)),
        cell(json_name(&window.style)),
        maybe(window.expires_at),
        maybe(window.next_at),
        maybe(window.backoff_until),
        maybe(window.r#override.as_ref()),
    ]
}

fn row(pool: &Pool) -> [Cell; 9] {
    let LimitsInForce { amount, queue, .. } = pool.limits;
    [
        cell(&pool.id),
        of(pool.running, amount),
        of(pool.waiting, queue),
        cell(pool.delayed),
        pool.window.as_ref().map(window_count).unwrap_or_default(),
        maybe(pool.window.as_ref().and_then(|window| window.expires_at)),
        tenants(pool).unwrap_or_default(),
        maybe(pool.backoff_until),
        gate(pool.waits_for.as_ref(), pool.waits_for_tenant_slot).unwrap_or_default(),
    ]
}

fn tenants(pool: &Pool) -> Option<Cell> {
    (pool.tenants > 0).then(|| cell(pool.tenants))
}

fn window_count(window: &Window) -> Cell {
    let count = of(window.count, Some(window.max));
    match window.unit {
        Some(_) => count.with_suffix(&counted(window)),
        None => count,
    }
}

fn gate(gate: Option<&Gate>, is_tenant_slot: bool) -> Option<Cell> {
    let text = match gate? {
        Gate::Slot if is_tenant_slot => "a slot of its tenant",
        Gate::Slot => "a slot",
        Gate::Window => "its rate",
        Gate::Rate { id } => id,
        Gate::Server => "a server",
    };
    Some(Cell::new(Tone::Busy, text))
}

fn details(pool: &Pool, printer: Printer) -> String {
    let LimitsInForce {
        amount,
        queue,
        rate,
    } = pool.limits;
    let window = pool.window.as_ref();
    let set = pool.r#override.as_ref();
    fields(
        printer,
        [
            ("pool", Some(cell(&pool.id))),
            ("quota", pool.quota.as_ref().map(cell)),
            ("running", Some(of(pool.running, amount))),
            ("waiting", Some(of(pool.waiting, queue))),
            ("delayed", Some(cell(pool.delayed))),
            ("tenants", tenants(pool)),
            ("rate", rate.map(|rate| cell(rate_in_force(&rate, pool)))),
            ("head", pool.head.as_ref().map(cell)),
            (
                "waits for",
                gate(pool.waits_for.as_ref(), pool.waits_for_tenant_slot),
            ),
            ("override", set.map(cell)),
            ("backoff until", pool.backoff_until.map(cell)),
            (
                if pool.quota.is_some() {
                    "count"
                } else {
                    "starts"
                },
                window.map(window_count),
            ),
            (
                "expires at",
                window.and_then(|window| window.expires_at).map(cell),
            ),
            (
                "next at",
                window.and_then(|window| window.next_at).map(cell),
            ),
        ],
    )
}

fn rate_in_force(rate: &RateInForce, pool: &Pool) -> String {
    let RateInForce {
        count, window_s, ..
    } = rate;
    let unit = pool
        .unit
        .as_ref()
        .map_or_else(String::new, |unit| format!(" {unit}"));
    if let Some(period) = pool.period {
        return format!("{count}{unit} per {}", period.as_str());
    }
    let align = rate
        .align
        .as_ref()
        .map_or_else(String::new, |align| format!(", {}", json_name(align)));
    format!(
        "{count}{unit} per {window_s} s ({}{align})",
        json_name(&rate.style)
    )
}
