//! `fermata apply`: creates and updates quotas, events, categories and settings from files.

mod assignments;
mod events;
mod parents;
mod plan;
mod stored;
mod warnings;
mod write;

use std::path::PathBuf;

use diffy::DiffOptions;
use fermata_api::events::StartAction;
use fermata_ids::amount::MONEY;
use fermata_ids::amount::plural;
use serde::Serialize;

use self::plan::Change;
use self::warnings::{Warnings, warn_about_reassignments};

pub(super) use self::events::EventWriter;
pub(super) use self::plan::{Outcome, found};
pub(super) use self::stored::{KnownTargets, warn_about};
pub(super) use self::write::{WRITES_MAX, progress};
use super::export::REDACTED;
use crate::config::count::format_money;
use crate::config::definitions::{self, Definition, Name, Syntax};
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;
use crate::text::{json_name, printable_lines};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A file has one event, a list of events, or any of the sections `quotas`, `assignments`, `events`,
`categories`, `settings`, `memory` and `retention`, as `fermata export` writes them. An assignment
is a plan's name, or an object with `plan`, `starts_on` or both. A rate may be written as for
`fermata quota set`, such as tokens=90k/1m or 500usd/month.

Everything but time zones and the nodes' --start-action-hosts is checked before the first change.
Each definition replaces the stored one, so omitted fields get their defaults, except that an
event without `enabled` stays enabled or disabled. Other definitions are kept.

Examples:
  fermata apply -f cluster.yaml --dry-run
  fermata apply -f cluster.yaml --check
  fermata apply -f definitions/")]
pub(crate) struct ApplyArgs {
    /// JSON, TOML or YAML file, a directory of them, or `-` for stdin; may be repeated
    #[arg(short, long, value_name = "PATH", required = true, num_args = 1..)]
    file: Vec<PathBuf>,
    /// Print the differences and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, and exit with 1 if the cluster differs from the files
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    name: Name,
    result: Outcome,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changed_fields: Vec<String>,
    dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    diff: Option<String>,
}

impl Report {
    fn new(change: &Change, dry_run: bool) -> Self {
        Self {
            name: change.new.name(),
            result: change.outcome,
            changed_fields: change.fields.clone(),
            dry_run,
            diff: None,
        }
    }

    fn print(&self, printer: Printer) -> Result<(), CommandError> {
        printer.show_next(self, |_| {
            let (name, mut result) = (&self.name, json_name(&self.result));
            if !self.changed_fields.is_empty() {
                result += &format!(": {}", self.changed_fields.join(", "));
            }
            match &self.diff {
                Some(diff) => format!("{name} would be {result}\n{}", printable_lines(diff)),
                None => format!("{name} {result}\n"),
            }
        })
    }
}

pub(crate) fn run(args: &ApplyArgs, printer: Printer) -> Result<(), CommandError> {
    let entries = definitions::load(&args.file, printer.format)?;
    let client = args.remote.client()?;
    block_on(async {
        let changes = plan::plan(&client, entries, printer.format).await?;
        warn_about_reassignments(&changes, printer);
        let is_dry_run = args.dry_run || args.check;
        let warnings = Warnings::predict(&client, &changes, is_dry_run, printer.format).await?;
        if is_dry_run {
            let differing = changes
                .iter()
                .filter(|it| it.outcome != Outcome::Unchanged)
                .count();
            let printed = print_differences(changes, printer);
            // A closed stdout must not hide the drift.
            if args.check && differing > 0 {
                let message = format!(
                    "the cluster differs from the files in {}",
                    plural(differing as u64, "definition")
                );
                return Err(CommandError::Failed(message.into()));
            }
            return printed;
        }
        // A closed stdout must not leave the files half applied.
        let mut printed = Ok(());
        write::write_all(&client, &changes, &warnings, printer, |change| {
            if printed.is_ok() {
                printed = Report::new(change, false).print(printer);
            }
        })
        .await?;
        printed
    })
}

fn print_differences(changes: Vec<Change>, printer: Printer) -> Result<(), CommandError> {
    changes.into_iter().try_for_each(|change| {
        let mut report = Report::new(&change, true);
        if change.outcome != Outcome::Unchanged {
            report.diff = Some(diff(change)?);
        }
        report.print(printer)
    })
}

/// A unified diff in YAML. Secrets are hidden, because dry runs end up in CI logs.
fn diff(mut change: Change) -> Result<String, CommandError> {
    let stored = change.old.as_mut().and_then(action);
    let known = stored.as_deref().cloned();
    for action in stored.into_iter().chain(action(&mut change.new)) {
        hide_secrets(action, known.as_ref());
    }
    let old = change.old.as_ref().map(render).transpose()?;
    let (old, new) = (old.unwrap_or_default(), render(&change.new)?);
    let patch = DiffOptions::new()
        .set_original_filename("cluster")
        .set_modified_filename("file")
        .create_patch(&old, &new);
    Ok(patch.to_string())
}

/// A quota's money is in dollars, as a file may have it.
fn render(definition: &Definition) -> Result<String, CommandError> {
    let yaml = Syntax::Yaml.render(definition)?;
    let (unit, mut previous) = (format!(" unit: {MONEY}"), "");
    let lines = yaml.lines().map(|line| {
        let is_money = std::mem::replace(&mut previous, line).ends_with(&unit)
            && matches!(definition, Definition::Quota(_));
        match line
            .split_once("count: ")
            .map(|(indent, count)| (indent, count.parse()))
        {
            Some((indent, Ok(count))) if is_money => {
                format!("{indent}count: {}\n", format_money(count))
            }
            _ => format!("{line}\n"),
        }
    });
    Ok(lines.collect())
}

fn action(definition: &mut Definition) -> Option<&mut StartAction> {
    match definition {
        Definition::Event(event) => event.on_start.as_mut(),
        _ => None,
    }
}

/// Replaces the query and header values, showing only whether they differ from the stored ones.
fn hide_secrets(action: &mut StartAction, stored: Option<&StartAction>) {
    let mask = |is_same| if is_same { REDACTED } else { "<new value>" };
    for (name, value) in &mut action.headers {
        let old = stored.and_then(|stored| stored.headers.get(name));
        *value = mask(old == Some(&*value)).to_owned();
    }
    if let Some((base, query)) = action.url.split_once('?') {
        let old = stored.and_then(|stored| Some(stored.url.split_once('?')?.1));
        action.url = format!("{base}?{}", mask(old == Some(query)));
    }
}
