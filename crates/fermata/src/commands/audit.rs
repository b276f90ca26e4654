//! `fermata audit`: shows the audit log.

use fermata_api::audit::{AuditAction, AuditEntry, FieldValues};

use super::pagination::{ListArgs, show_page};
use super::quota::overrides::subject;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;
use crate::text::printable;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The audit log records every change to a quota, event, category, worker or setting, and every
override, credit, assignment, pause, backoff, reset, promoted or replaced job and membership change.
The newest come first. The cluster keeps the last 10000 records, and as many again each of
assignments, credits and backoffs.

Examples:
  fermata audit
  fermata audit --values
  fermata audit --limit 1000 --output json")]
pub(crate) struct AuditArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(flatten)]
    list: ListArgs,
    /// Show the old and new value of each changed field
    #[arg(long)]
    values: bool,
}

pub(crate) fn run(args: &AuditArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    if args.values {
        let pages = async |query| client.audit_values(&query).await;
        let page = block_on(args.list.fetch_unfiltered(pages))?;
        return show_page(printer, &page, |_| {
            page.items.iter().map(with_values).collect::<String>()
        });
    }
    let page = block_on(
        args.list
            .fetch_unfiltered(async |query| client.audit_entries(&query).await),
    )?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = ["TIME", "ACTOR", "ACTION", "TARGET", "REVISION", "CHANGE"];
        table(printer, heading, &rows)
    })
}

fn target(entry: &AuditEntry) -> Option<String> {
    let quota = entry
        .quota
        .as_ref()
        .map(|quota| subject(quota, entry.tenant.as_deref()));
    quota.or_else(|| entry.record.target.clone())
}

fn row(entry: &AuditEntry) -> [Cell; 6] {
    let record = &entry.record;
    [
        cell(record.at),
        maybe(record.actor.as_ref()),
        cell(action(entry)),
        maybe(target(entry)),
        maybe(record.revision),
        maybe(entry.description.as_ref().or(record.change.as_ref())),
    ]
}

/// The API reports several operations under one action.
fn action(entry: &AuditEntry) -> &'static str {
    match (entry.operation.as_deref(), entry.record.action) {
        (Some("retry_jobs"), _) => "jobs rerun",
        (Some("cancel_jobs"), _) => "jobs cancelled",
        (Some("dismiss_jobs"), _) => "failures dismissed",
        (Some("assign_plan"), _) => "plan assigned",
        (Some("put_quota"), _) => "quota put",
        (Some("delete_quota"), _) => "quota deleted",
        (Some("credit_quota"), _) => "credit added",
        (Some("clear_credits"), _) => "credits cleared",
        (Some("back_off"), _) => "backoff set",
        (Some("clear_backoff"), _) => "backoff cleared",
        (Some("pause"), _) => "paused",
        (Some("resume"), _) => "resumed",
        (Some("promote_job"), _) => "job promoted",
        (Some("replace_job"), _) => "job replaced",
        (_, AuditAction::ResetWindow) if entry.quota.is_some() => "quota reset",
        (_, action) => action.words(),
    }
}

/// A heading for the record, then one line for each field.
fn with_values(entry: &AuditEntry) -> String {
    let record = &entry.record;
    let mut lines = vec![format!(
        "{}  {}  {}  {}",
        record.at,
        record.actor.as_deref().unwrap_or("-"),
        action(entry),
        target(entry).unwrap_or_default()
    )];
    match entry.before.as_ref().or(entry.after.as_ref()) {
        Some(fields) => lines.extend(fields.keys().map(|name| {
            let before = value(entry.before.as_ref(), name);
            let after = value(entry.after.as_ref(), name);
            format!("    {name}: {before} -> {after}")
        })),
        None => lines.extend(record.change.iter().map(|change| format!("    {change}"))),
    }
    lines.extend(
        entry
            .omitted
            .iter()
            .map(|name| format!("    {name}: (too large to record)")),
    );
    lines
        .iter()
        .map(|line| printable(line.trim_end()).into_owned() + "\n")
        .collect()
}

fn value<'a>(fields: Option<&'a FieldValues>, name: &str) -> &'a str {
    let json = fields.and_then(|fields| fields.get(name));
    json.map_or("null", |json| json.get())
}
