//! Writes changes concurrently, in dependency order.

use std::cell::Cell;
use std::future::ready;

use fermata_client::{Client, ClientError};
use futures_util::{StreamExt, stream};

use super::events::EventWriter;
use super::plan::{Change, Outcome, stage};
use super::warnings::Warnings;
use crate::commands::quota::assign;
use crate::config::definitions::{Definition, ERRORS_MAX};
use crate::error::CommandError;
use crate::output::printer::Printer;

/// Concurrent writes share a round of replication and an fsync.
pub(crate) const WRITES_MAX: usize = 32;
const PROGRESS_INTERVAL: usize = 500;

/// Reports progress on stderr, unless there is little to do.
pub(crate) fn progress(done: usize, all: usize, printer: Printer) {
    if done.is_multiple_of(PROGRESS_INTERVAL) {
        printer.aside(&format!("{done} of {all} definitions done\n"));
    }
}

/// Such a quota waits for all earlier writes, which include its parents.
fn has_parents(definition: &Definition) -> bool {
    matches!(definition, Definition::Quota(quota) if !quota.parents.is_empty())
}

/// Calls `on_done` for each change that is stored, in order. After a failure it starts no more
/// writes, but waits for those in flight, so that all of them are reported.
pub(super) async fn write_all(
    client: &Client,
    changes: &[Change],
    warnings: &Warnings,
    printer: Printer,
    mut on_done: impl FnMut(&Change),
) -> Result<(), CommandError> {
    let events = &EventWriter::new(client, printer.format);
    let has_failed = &Cell::new(false);
    let (mut done, mut errors) = (0, Vec::new());
    for group in
        changes.chunk_by(|one, two| stage(&one.new) == stage(&two.new) && !has_parents(&two.new))
    {
        let mut writes = stream::iter(group)
            .take_while(|_| ready(!has_failed.get()))
            .map(|change| async move {
                let written = write(client, change, warnings, events).await;
                (change, written.inspect_err(|_| has_failed.set(true)))
            })
            .buffered(WRITES_MAX);
        while let Some((change, written)) = writes.next().await {
            match written {
                Ok(()) => {
                    on_done(change);
                    done += 1;
                    progress(done, changes.len(), printer);
                }
                Err(error) => {
                    let name = change.new.name().to_string();
                    errors.push(CommandError::for_item("cannot apply", &name, error));
                }
            }
        }
    }
    // An unknown outcome decides the exit code.
    errors.sort_by_key(CommandError::exit_code);
    let last = errors.pop();
    for error in errors.iter().take(ERRORS_MAX - 1) {
        error.print(printer.format);
    }
    last.map_or(Ok(()), Err)?;
    events.finish().await?;
    for change in changes
        .iter()
        .filter(|change| !change.outgoing_plans.is_empty())
    {
        let name = change.new.name().id.unwrap_or_default();
        let removed = remove_outgoing_plans(client, &name, change).await;
        removed.map_err(|error| {
            CommandError::for_item("cannot remove the old plans of quota", &name, error)
        })?;
    }
    Ok(())
}

/// Reads the quota again, so that an edit during the assignments is kept.
async fn remove_outgoing_plans(
    client: &Client,
    name: &str,
    change: &Change,
) -> Result<(), ClientError> {
    let mut quota = client.get_quota(name).await?;
    quota.usage = None;
    quota
        .plans
        .retain(|plan, _| !change.outgoing_plans.contains_key(plan));
    client.put_quota(name, &quota).await.map(drop)
}

async fn write(
    client: &Client,
    change: &Change,
    warnings: &Warnings,
    events: &EventWriter<'_>,
) -> Result<(), ClientError> {
    if change.outcome == Outcome::Unchanged {
        return Ok(());
    }
    let mut new = change.with_outgoing_plans();
    new.replace_revision(change.if_revision);
    let id = new.name().id.unwrap_or_default();
    match &new {
        Definition::Settings(settings) => client.put_settings(settings).await.map(drop),
        Definition::Memory(memory) => client
            .set_memory_budget(memory.budget_bytes)
            .await
            .map(drop),
        Definition::Retention(retention) => client.put_retention(retention).await.map(drop),
        Definition::Quota(quota) => {
            let stored = client.put_quota(&id, quota).await;
            stored.map(|it| warnings.print_for_quota(&id, &it.usage.unwrap_or_default().warnings))
        }
        Definition::Assignment(assignment) => {
            assign::replace(client, &id, &assignment.tenant, &assignment.assigned())
                .await
                .map(|usage| warnings.print_for_assignment(&id, usage.warnings))
        }
        Definition::Category(category) => client.put_category(&id, category).await.map(drop),
        Definition::Event(event) => events
            .replace(&id, *event.clone(), change.keeps_enabled)
            .await
            .map(drop),
    }
}
