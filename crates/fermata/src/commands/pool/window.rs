//! `fermata pool show` for a rate bucket or a quota's window.

use fermata_api::pauses::PauseView;
use fermata_api::pools::{Gate, Override, Window};
use fermata_api::query::PageQuery;
use fermata_api::time::Timestamp;
use fermata_client::{Client, ClientError};
use serde::Serialize;

use super::view::next_at;
use crate::commands::holds::{all_backoffs, pause_of};
use crate::commands::impact::unless_refused;
use crate::error::CommandError;
use crate::output::flow;
use crate::output::limits::{counted, length};
use crate::output::pauses::job_status;
use crate::output::printer::{Format, Printer};
use crate::output::table::{Cell, cell, fields};
use crate::text::json_name;

/// The waiting pools that are named.
const POOLS_SHOWN: usize = 10;

/// A rate without an open window. The fields are those of a [`Window`].
#[derive(Serialize)]
struct Closed<'a> {
    id: &'a str,
    r#override: Option<Override>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff_until: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<PauseView>,
}

pub(super) async fn show(client: &Client, id: &str, printer: Printer) -> Result<(), CommandError> {
    let window = client.get_window(id).await;
    let waiting = match printer.format {
        Format::Text => waiting_pools(client, id).await?,
        _ => None,
    };
    let pause = pause_of(client, id).await?;
    let status = pause.as_ref().map(|it| cell(job_status(it)));
    let error = match window {
        Ok(window) => {
            return printer.show(&window, |printer| {
                details(&window, status, waiting, printer)
            });
        }
        Err(error) if error.is_refused() => error,
        Err(error) => return Err(error.into()),
    };
    let closed = closed(client, id, pause).await?.ok_or(error)?;
    printer.show(&closed, |printer| {
        let lines = [
            ("rate", Some(cell(id))),
            ("status", status),
            ("count", Some(cell("no open window"))),
            ("override", closed.r#override.as_ref().map(cell)),
            ("backoff until", closed.backoff_until.map(cell)),
            ("waiting pools", waiting),
        ];
        fields(printer, lines)
    })
}

/// `None` if nothing uses the rate.
async fn closed<'a>(
    client: &Client,
    id: &'a str,
    pause: Option<PauseView>,
) -> Result<Option<Closed<'a>>, ClientError> {
    let is_used = unless_refused(client.impact(id).await)?.is_some_and(|it| it.in_use);
    let set = unless_refused(client.override_of(id).await)?;
    let backoffs = unless_refused(all_backoffs(client).await)?;
    let backoff = backoffs.into_iter().flatten().find(|it| it.id == id);
    let exists = is_used || set.is_some() || backoff.is_some() || pause.is_some();
    Ok(exists.then(|| Closed {
        id,
        r#override: set.map(|it| it.r#override),
        backoff_until: backoff.map(|it| it.until),
        pause,
    }))
}

/// Reads only the first page of pools, which has those in trouble.
async fn waiting_pools(client: &Client, id: &str) -> Result<Option<Cell>, ClientError> {
    let page = unless_refused(client.list_pools_by_status(&PageQuery::default()).await)?;
    let gate = Some(Gate::Rate { id: id.to_owned() });
    let pools = page.iter().flat_map(|page| &page.items);
    let pools = pools.filter(|pool| pool.waits_for == gate);
    let mut names = pools.map(|pool| format!("{} ({} queued)", pool.id, pool.waiting));
    let shown = Vec::from_iter(names.by_ref().take(POOLS_SHOWN)).join(", ");
    let more = names.next().map_or("", |_| " and more");
    Ok((!shown.is_empty()).then(|| cell(format!("{shown}{more}"))))
}

fn details(
    window: &Window,
    pause: Option<Cell>,
    waiting: Option<Cell>,
    printer: Printer,
) -> String {
    let count = counted(window, "/", "starts");
    let lines = [
        ("rate", Some(cell(&window.id))),
        (
            "status",
            pause.or_else(|| Some(flow::status(window.condition.as_ref()))),
        ),
        ("quota", window.quota.as_ref().map(cell)),
        ("tenant", window.tenant.as_ref().map(cell)),
        ("count", Some(cell(count))),
        ("window", Some(cell(length(window.window_s, window.period)))),
        ("style", Some(cell(json_name(&window.style)))),
        ("override", window.r#override.as_ref().map(cell)),
        ("backoff until", window.backoff_until.map(cell)),
        ("expires at", window.expires_at.map(cell)),
        ("next at", next_at(window).map(cell)),
        ("waiting pools", waiting),
    ];
    fields(printer, lines)
}
