//! `fermata event delete`: deletes an event with its backlog, and says what else that breaks.

use fermata_api::events::EventDefinition;
use fermata_api::incidents::CancelRequest;
use fermata_client::{Client, ClientError};
use fermata_ids::amount::plural;

use crate::commands::export::for_each_item;
use crate::commands::job::cancel_all;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer};

pub(super) async fn run(client: &Client, id: &str, printer: Printer) -> Result<(), CommandError> {
    let failed = |error| CommandError::for_item("event", id, error);
    let mut backlog = CancelRequest::default();
    (backlog.event, backlog.dry_run) = (Some(id.to_owned()), true);
    // The deletion itself aborts the jobs that could start, so they are counted first.
    let waiting = cancel_all(client, backlog.clone(), |_| {})
        .await
        .map_err(failed)?;
    client.delete_event(id).await.map_err(failed)?;
    // The others would stay in their queues until their turn comes.
    backlog.dry_run = false;
    let aborted = waiting.max(cancel_all(client, backlog, |_| {}).await.map_err(failed)?);
    // The event is deleted, so a failed lookup must not fail the command.
    let _ = warn_about_dependents(client, id, printer.format).await;
    let response = serde_json::json!({ "deleted": id, "aborted": aborted });
    printer.show_next(&response, |_| match aborted {
        0 => format!("{id} deleted\n"),
        _ => format!(
            "{id} deleted, and {} aborted\n",
            plural(aborted, "waiting job")
        ),
    })
}

async fn warn_about_dependents(
    client: &Client,
    id: &str,
    format: Format,
) -> Result<(), ClientError> {
    let check = |event: EventDefinition| {
        let name = event.id.unwrap_or_default();
        if event.nodes.iter().any(|it| it.event.as_deref() == Some(id)) {
            let warning =
                format!("workflow {name:?} has a step of event {id:?}, which will now fail");
            warn(format, &warning);
        }
        if event.notify.flatten().as_deref() == Some(id) {
            let warning =
                format!("event {name:?} notifies {id:?}, so its failures are no longer reported");
            warn(format, &warning);
        }
    };
    for_each_item(async |page| client.list_events(&page).await, check).await
}
