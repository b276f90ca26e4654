//! `fermata event`: manages event definitions.

mod delete;
mod quotas;
mod schedule;
mod set;
mod view;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Subcommand;
use fermata_api::events::EventDefinition;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::{Client, ClientError};
use futures_util::{StreamExt, stream};

use super::apply::{EventWriter, WRITES_MAX, found, progress, warn_about};
use super::batch::for_each;
use super::import::{self, ImportArgs};
use super::pagination::ListArgs;
use crate::config::arguments::id;
use crate::config::definitions::{self, Definition, ERRORS_MAX, Entry};
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::{Printer, Tone};
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  fermata event set stock --quota vendor --max 1 --retries 2
  fermata worker --event stock -- ./stock.sh
  fermata job submit stock
  fermata event show stock")]
pub(crate) struct EventArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: EventAction,
}

#[derive(Debug, Subcommand)]
enum EventAction {
    /// Create an event, or change the given values of an existing one
    Set(Box<set::SetArgs>),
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

Each event replaces the stored one entirely, so omitted fields get their defaults, except that one
without `enabled` stays enabled or disabled. Other events are unchanged. All files are read and
validated before the first event is sent.

`targets` lists workers or groups (`fermata worker --group main`). Without it, any worker may run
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
    /// List events with their status, backlog, last results and next runs
    List(ListArgs),
    /// Show an event and its last 20 results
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
    /// Let workers without --event run the jobs of dedicated events again
    ///
    /// An event is dedicated once a worker has named it with --event. Workers without --event then get
    /// its jobs only through targets. A release lasts until a worker that names the event starts.
    Release {
        /// Event ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
    /// Delete events and abort their waiting jobs; running jobs continue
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
            EventAction::Set(args) => set::run(&client, args, printer).await,
            EventAction::Apply { file } => apply(&client, file, printer).await,
            EventAction::Import(args) => import::run(args, printer),
            EventAction::List(list) => view::list(&client, list, printer).await,
            EventAction::Show { id } => view::show(&client, id, printer).await,
            EventAction::Enable { id } => set_enabled(&client, id, true, printer).await,
            EventAction::Disable { id } => set_enabled(&client, id, false, printer).await,
            EventAction::Release { id } => release(&client, id, printer).await,
            EventAction::Delete { id } => {
                for_each(id, printer.format, async |id| {
                    delete::run(&client, id, printer).await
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
        events.push((
            name.id.unwrap_or_default(),
            event.as_ref(),
            origin.omits("enabled"),
        ));
    }
    warn_about(client, &entries, printer.format).await?;
    let writer = &EventWriter::new(client, printer.format);
    // Of several events with one id, the last must win.
    let ids: BTreeSet<_> = events.iter().map(|(id, ..)| id).collect();
    let writes_max = if ids.len() == events.len() {
        WRITES_MAX
    } else {
        1
    };
    let mut writes = stream::iter(&events)
        .map(|(id, event, keeps_enabled)| async move {
            let stored = put(client, writer, id, (*event).clone(), *keeps_enabled).await;
            (id, stored)
        })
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
    writer.finish().await?;
    CommandError::some_failed(&exit_codes, events.len())
}

/// Creates a missing event even if it has a revision, which then comes from another cluster.
async fn put(
    client: &Client,
    writer: &EventWriter<'_>,
    id: &str,
    mut event: EventDefinition,
    keeps_enabled: bool,
) -> Result<EventDefinition, ClientError> {
    if event.revision.is_some() && found(client.get_event(id).await)?.is_none() {
        event.revision = Some(0);
    }
    writer.replace(id, event, keeps_enabled).await
}

async fn release(client: &Client, ids: &[String], printer: Printer) -> Result<(), CommandError> {
    for_each(ids, printer.format, async |id| {
        let released = client.release_event(id).await;
        released.map_err(|error| CommandError::for_item("event", id, error))?;
        let response = serde_json::json!({ "released": id });
        printer.show_next(&response, |_| format!("{id} released\n"))
    })
    .await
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
