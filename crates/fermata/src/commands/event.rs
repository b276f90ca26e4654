//! `fermata event`: manages event definitions.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Subcommand;
use fermata_api::events::{EventDefinition, StartAction};
use fermata_api::limits::Limit;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::{Client, ClientError};
use futures_util::{StreamExt, stream};

use super::apply::{WRITES_MAX, found, progress, warn_about};
use super::batch::for_each;
use super::import::{self, ImportArgs};
use super::pagination::{ListArgs, show_page};
use crate::config::arguments::id;
use crate::config::definitions::{self, Definition, ERRORS_MAX, Entry};
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::limits::{limit, limits};
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, enabled, fields, maybe, table};
use crate::process::runtime::block_on;
use crate::text::json_name;

#[derive(Debug, clap::Args)]
pub(crate) struct EventArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: EventAction,
}

#[derive(Debug, Subcommand)]
enum EventAction {
    /// Create or replace events from files
    #[command(after_help = "\
A file contains one event, a list of events, or an object with an `events` list. In JSON:

  {\"id\": \"salesforce\", \"title\": \"Sync contacts\", \"targets\": [\"main\"],
   \"limits\": [{\"type\": \"job\", \"amount\": 5, \"rate\": 100, \"window\": 60},
              {\"type\": \"queue\", \"amount\": 1000}]}

In TOML:

  id = \"salesforce\"
  [[limits]]
  type = \"job\"
  amount = 5

Each event replaces the stored one entirely, so omitted fields get their defaults. Other events are
unchanged. All files are read and validated before the first event is sent.

`targets` lists servers or groups (`fermata worker --group main`). Without it, any server may run
the jobs. With `revision`, a stored event is replaced only if its revision matches.
`fermata apply` also takes quotas, categories and settings, and has a dry run.

Examples:
  fermata event apply -f salesforce.json
  fermata event apply -f events.toml -f more.json
  generate-events | fermata event apply -f -")]
    Apply {
        /// JSON, TOML or YAML file, a directory of them, or `-` for stdin; may be repeated
        #[arg(short, long = "file", value_name = "FILE", required = true)]
        file: Vec<PathBuf>,
    },
    /// Convert events from another system into a file for `fermata apply`
    Import(ImportArgs),
    /// List events
    List(ListArgs),
    /// Show one event
    #[command(visible_alias = "get")]
    Show {
        /// Event id
        #[arg(value_parser = id)]
        id: String,
    },
    /// Accept new jobs of events
    Enable {
        /// Event ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
    /// Reject new jobs of events; their queued and running jobs continue
    Disable {
        /// Event ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
    /// Delete events; their queued jobs are aborted when they reach the head of the queue
    Delete {
        /// Event ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
}

pub(crate) fn run(args: &EventArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            EventAction::Apply { file } => apply(&client, file, printer).await,
            EventAction::Import(args) => import::run(args, printer),
            EventAction::List(list) => show_list(&client, list, printer).await,
            EventAction::Show { id } => {
                let event = client.get_event(id).await?;
                printer.show(&event, |printer| details(&event, printer))
            }
            EventAction::Enable { id } => set_enabled(&client, id, true, printer).await,
            EventAction::Disable { id } => set_enabled(&client, id, false, printer).await,
            EventAction::Delete { id } => {
                for_each(id, printer.format, async |id| {
                    let deleted = client.delete_event(id).await;
                    deleted.map_err(|error| CommandError::for_item("event", id, error))?;
                    let response = serde_json::json!({ "deleted": id });
                    printer.show_next(&response, |_| format!("{id} deleted\n"))
                })
                .await
            }
        }
    })
}

async fn apply(client: &Client, files: &[PathBuf], printer: Printer) -> Result<(), CommandError> {
    let entries = definitions::load(files, printer.format)?;
    let mut events = Vec::new();
    for Entry { definition, origin } in &entries {
        let name = definition.name();
        let Definition::Event(event) = definition else {
            let detail = format!("{name} is not an event; use `fermata apply`");
            return Err(origin.invalid(ProblemDetails::new(ErrorCode::InvalidRequest, detail)));
        };
        events.push((name.id.unwrap_or_default(), event));
    }
    warn_about(client, &entries, printer.format).await?;
    // Of several events with one id, the last must win.
    let ids: BTreeSet<_> = events.iter().map(|(id, _)| id).collect();
    let writes_max = if ids.len() == events.len() {
        WRITES_MAX
    } else {
        1
    };
    let mut writes = stream::iter(&events)
        .map(|(id, event)| async move { (id, put(client, id, (*event).clone()).await) })
        .buffered(writes_max)
        .enumerate();
    let mut exit_codes = Vec::new();
    while let Some((index, (id, stored))) = writes.next().await {
        let stored = stored.map_err(|error| CommandError::for_item("event", id, error));
        let shown = stored.and_then(|event| {
            printer.show_next(&event, |printer| {
                let revision = event.revision.unwrap_or_default();
                let applied = printer.paint(Tone::Good, "applied");
                format!("{id} {applied}, revision {revision}\n")
            })
        });
        match shown {
            Err(error) if events.len() == 1 => return Err(error),
            // A closed stdout has exit code 0 and is not a failure.
            Err(error) if error.exit_code() != 0 => {
                exit_codes.push(error.exit_code());
                // The summary is the last error.
                if exit_codes.len() < ERRORS_MAX {
                    error.print(printer.format);
                }
            }
            _ => {}
        }
        progress(index + 1, events.len(), printer);
    }
    CommandError::some_failed(&exit_codes, events.len())
}

/// Creates a missing event even if it has a revision, which then comes from another cluster.
async fn put(
    client: &Client,
    id: &str,
    mut event: EventDefinition,
) -> Result<EventDefinition, ClientError> {
    if event.revision.is_some() && found(client.get_event(id).await)?.is_none() {
        event.revision = Some(0);
    }
    client.save_event(id, &event).await
}

async fn set_enabled(
    client: &Client,
    ids: &[String],
    enabled: bool,
    printer: Printer,
) -> Result<(), CommandError> {
    let state = if enabled { "enabled" } else { "disabled" };
    for_each(ids, printer.format, async |id| {
        let failed = |error| CommandError::for_item("event", id, error);
        let mut event = client.get_event(id).await.map_err(failed)?;
        if event.enabled != enabled {
            // The revision that was read protects a concurrent edit.
            event.enabled = enabled;
            event = client.save_event(id, &event).await.map_err(failed)?;
        }
        printer.show_next(&event, |_| format!("{id} {state}\n"))
    })
    .await
}

async fn show_list(client: &Client, list: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_events(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = ["EVENT", "ENABLED", "LIMITS", "TARGETS", "CATEGORY", "TITLE"];
        table(printer, heading, &rows)
    })
}

fn row(event: &EventDefinition) -> [Cell; 6] {
    [
        maybe(event.id.as_ref()),
        enabled(event.enabled),
        cell(with_quota(event.quota.as_deref(), &event.limits)),
        cell(event.targets.join(",")),
        maybe(event.category.as_ref()),
        maybe(event.title.as_ref()),
    ]
}

fn with_quota(quota: Option<&str>, own: &[Limit]) -> String {
    match quota {
        None => limits(own),
        Some(name) if own.is_empty() => format!("quota {name}"),
        Some(name) => format!("quota {name}; {}", limits(own)),
    }
}

fn details(event: &EventDefinition, printer: Printer) -> String {
    let one = [
        ("event", Some(maybe(event.id.as_ref()))),
        ("title", event.title.as_ref().map(cell)),
        ("type", Some(cell(json_name(&event.r#type)))),
        ("enabled", Some(enabled(event.enabled))),
        ("revision", event.revision.map(cell)),
        ("category", event.category.as_ref().map(cell)),
        ("quota", event.quota.as_ref().map(cell)),
        (
            "queue timeout",
            event.queue_timeout_s.map(|s| cell(format!("{s} s"))),
        ),
        ("priority", Some(cell(event.priority.get()))),
        ("targets", Some(cell(event.targets.join(", ")))),
        ("algo", Some(cell(json_name(&event.algo)))),
        (
            "resolve_limits",
            Some(cell(json_name(&event.resolve_limits))),
        ),
        ("inherit_rates", event.inherit_rates.map(enabled)),
        (
            "params",
            event.params.as_ref().map(|p| cell(p.as_json().to_owned())),
        ),
        (
            "on_start",
            event.on_start.as_ref().map(|action| {
                let StartAction { url, timeout_s, .. } = action;
                let failing = json_name(&action.on_failure);
                cell(format!(
                    "{url} (timeout {timeout_s} s, on failure: {failing})"
                ))
            }),
        ),
    ];
    let limit_rows = event.limits.iter().map(|l| ("limit", Some(cell(limit(l)))));
    let nodes = event.nodes.iter().map(|node| {
        let text = format!(
            "{}: {} {}",
            node.id,
            node.event.as_deref().unwrap_or_default(),
            with_quota(node.quota.as_deref(), &node.limits)
        );
        ("node", Some(cell(text)))
    });
    fields(printer, one.into_iter().chain(limit_rows).chain(nodes))
}
