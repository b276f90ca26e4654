//! `fermata workers`: lists, shows, enables, disables, drains and deletes workers, which the API calls servers.

use std::time::Duration;

use clap::Subcommand;
use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::{Server, ServerDefinition};
use fermata_client::Client;
use tokio::time::{Instant, sleep};

use super::batch::for_each;
use super::pagination::{ListArgs, show_page};
use crate::config::arguments::id;
use crate::config::duration::seconds;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::{Format, Printer, Tone};
use crate::output::table::{Cell, cell, enabled, fields, maybe, table};
use crate::process::runtime::block_on;

const HEADING: [&str; 9] = [
    "WORKER", "ONLINE", "ENABLED", "GROUPS", "STARTING", "ACTIVE", "CAPACITY", "SEEN", "EVENTS",
];
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  fermata workers list
  fermata workers disable w1        # finish running jobs, but accept no new ones
  fermata workers drain w1 --wait   # also stop the worker, and wait for it to exit
  fermata workers enable w1         # accept jobs again")]
pub(crate) struct WorkersArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: WorkersAction,
}

#[derive(Debug, Subcommand)]
enum WorkersAction {
    /// List workers
    List(ListArgs),
    /// Show a worker
    #[command(visible_alias = "get")]
    Show {
        /// Worker id
        #[arg(value_parser = id)]
        id: String,
    },
    /// Delete workers that have no running jobs; their processes exit
    Delete {
        /// Worker ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
    /// Allow workers to accept new jobs
    Enable {
        /// Worker ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
    /// Disable workers and have them exit after finishing their running jobs
    ///
    /// Returns immediately unless --wait is given. Jobs that a worker has not confirmed are
    /// requeued. Jobs still running after the worker's --drain-timeout-s are stopped. The worker
    /// stays disabled until `fermata workers enable`, even if it restarts.
    Drain {
        /// Worker ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
        /// Wait until the workers have no jobs and have exited
        #[arg(long)]
        wait: bool,
        /// Stop waiting after this time and exit with 7
        #[arg(
            long,
            value_name = "DURATION",
            requires = "wait",
            value_parser = seconds(1..=DURATION_S_MAX)
        )]
        timeout: Option<u64>,
    },
    /// Stop assigning jobs to workers; running jobs continue
    Disable {
        /// Worker ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
}

pub(crate) fn run(args: &WorkersArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            WorkersAction::List(list) => show_list(&client, list, printer).await,
            WorkersAction::Show { id } => {
                let worker = client.get_server(id).await?;
                printer.show(&worker, |printer| {
                    let names = HEADING.map(str::to_lowercase);
                    fields(
                        printer,
                        names.iter().map(String::as_str).zip(row(&worker).map(Some)),
                    )
                })
            }
            WorkersAction::Delete { id } => {
                for_each(id, printer.format, async |id| {
                    let deleted = client.delete_server(id).await;
                    deleted.map_err(|error| CommandError::for_item("worker", id, error))?;
                    let response = serde_json::json!({ "deleted": id });
                    printer.show_next(&response, |_| format!("{id} deleted\n"))
                })
                .await
            }
            WorkersAction::Enable { id } => set_enabled(&client, id, true, printer).await,
            WorkersAction::Drain { id, wait, timeout } => {
                let mut asked = Vec::new();
                for id in id {
                    let worker = client.drain_server(id).await;
                    asked.push(worker.map_err(|error| CommandError::for_item("worker", id, error)));
                }
                // Report failures before waiting for the other workers.
                asked.sort_by_key(Result::is_ok);
                let end = wait.then_some(WaitTimeout {
                    since: Instant::now(),
                    timeout_s: *timeout,
                });
                let show = async |worker| show_drained(&client, worker?, end, printer).await;
                for_each(asked, printer.format, show).await
            }
            WorkersAction::Disable { id } => set_enabled(&client, id, false, printer).await,
        }
    })
}

async fn set_enabled(
    client: &Client,
    ids: &[String],
    is_enabled: bool,
    printer: Printer,
) -> Result<(), CommandError> {
    let for_item = |id, error| CommandError::for_item("worker", id, error);
    for_each(ids, printer.format, async |id: &String| {
        let worker = loop {
            let worker = client
                .get_server(id)
                .await
                .map_err(|error| for_item(id, error))?;
            // Without `events`, the stored filter stays.
            let mut body = ServerDefinition::default();
            (body.groups, body.max_jobs) = (worker.groups, worker.max_jobs);
            (body.enabled, body.revision) = (is_enabled, Some(worker.revision));
            match client.save_server(id, &body).await {
                // Retry after a concurrent update, such as the worker registering again.
                Err(error) if error.code() == Some(ErrorCode::RevisionConflict) => {}
                worker => break worker.map_err(|error| for_item(id, error))?,
            }
        };
        printer.show_next(&worker, |_| {
            let state = if is_enabled { "enabled" } else { "disabled" };
            format!("{id} {state}\n")
        })
    })
    .await
}

#[derive(Clone, Copy)]
struct WaitTimeout {
    since: Instant,
    timeout_s: Option<u64>,
}

async fn show_drained(
    client: &Client,
    mut worker: Server,
    wait_timeout: Option<WaitTimeout>,
    printer: Printer,
) -> Result<(), CommandError> {
    let waited = match wait_timeout {
        Some(wait_timeout) => wait(client, &mut worker, wait_timeout).await,
        None => Ok(()),
    };
    // The drain continues even if the wait failed.
    printer.show_next(&worker, |_| {
        let id = &worker.id;
        if is_drained(&worker) {
            format!("{id} drained\n")
        } else {
            let running = worker.starting + worker.active;
            format!("{id} draining, unfinished jobs: {running}\n")
        }
    })?;
    waited
}

/// Waits for the drain, and leaves the last known state in `server`.
async fn wait(
    client: &Client,
    worker: &mut Server,
    WaitTimeout { since, timeout_s }: WaitTimeout,
) -> Result<(), CommandError> {
    while !is_drained(worker) {
        if let Some(timeout_s) = timeout_s
            && since.elapsed() >= Duration::from_secs(timeout_s)
        {
            return Err(CommandError::NotDrained {
                worker: Box::new(worker.clone()),
                timeout_s,
            });
        }
        sleep(POLL_INTERVAL).await;
        *worker = client.get_server(&worker.id).await?;
    }
    Ok(())
}

fn is_drained(worker: &Server) -> bool {
    worker.starting + worker.active == 0 && !worker.online
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_servers(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        table(printer, HEADING, &rows)
    })?;
    let is_over = |it: &Server| it.max_jobs.is_some_and(|max| it.weight > max);
    if printer.format == Format::Text && page.items.iter().any(is_over) {
        printer.aside("note: the load includes short jobs that a worker holds and has not begun\n");
    }
    Ok(())
}

fn row(worker: &Server) -> [Cell; 9] {
    let online = match worker.failing {
        _ if worker.draining && is_drained(worker) => Cell::new(Tone::Faint, "left"),
        _ if !worker.online => Cell::new(Tone::Bad, "no"),
        _ if worker.draining => Cell::new(Tone::Busy, "draining"),
        Some(count) => Cell::new(Tone::Bad, format!("failing ({count} in a row)")),
        None => Cell::new(Tone::Good, "yes"),
    };
    let capacity = match worker.max_jobs {
        Some(most) => format!("{}/{most}", worker.weight),
        None => worker.weight.to_string(),
    };
    [
        cell(&worker.id),
        online,
        enabled(worker.enabled),
        cell(worker.groups.join(",")),
        cell(worker.starting),
        cell(worker.active),
        cell(capacity),
        maybe(worker.seen_at),
        cell(worker.events.join(",")),
    ]
}
