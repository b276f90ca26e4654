//! The filter flags of `job list`, `job rerun` and `job cancel`.

use clap::ValueEnum;
use fermata_api::jobs::{AbortReason, JobResult, JobSearch};
use fermata_api::time::Timestamp;
use fermata_client::{Client, ClientError};
use serde_json::Value;

use crate::commands::impact::Impact;
use crate::commands::names::event_is_missing;
use crate::config::arguments::key;
use crate::config::time::past;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer};

#[derive(Debug, clap::Args)]
pub(super) struct CommonFilters {
    /// Only jobs of this tenant
    #[arg(long, value_parser = key)]
    pub(super) tenant: Option<String>,
    /// Only jobs that ended since this time, such as 12h, yesterday or an RFC 3339 timestamp. For an
    /// unfinished job, its submission counts
    #[arg(long, value_name = "TIME", value_parser = past)]
    pub(super) since: Option<Timestamp>,
    /// Likewise, only jobs before this time
    #[arg(long, value_name = "TIME", value_parser = past)]
    pub(super) until: Option<Timestamp>,
}

#[derive(Debug, clap::Args)]
pub(super) struct ResultFilters {
    /// Only jobs that failed; short for --result failed
    #[arg(long, conflicts_with = "result")]
    failed: bool,
    /// Only jobs that ended like this
    #[arg(long, value_enum)]
    result: Option<ResultArg>,
    /// Only jobs that were aborted for this reason, such as server_lost or time_limit
    #[arg(long, value_parser = reason)]
    pub(super) reason: Option<AbortReason>,
    /// Only the failures of this group, as `job failures` lists it
    #[arg(long, value_name = "ID", conflicts_with = "result")]
    pub(super) group: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ResultArg {
    /// Exited with code 0
    Succeeded,
    /// Exited with another code, or was aborted after it was admitted
    Failed,
    /// Was cancelled
    Cancelled,
    /// Was refused by a limit, and never queued or started
    Rejected,
}

impl ResultFilters {
    pub(super) fn result(&self) -> Option<JobResult> {
        Some(
            match self
                .result
                .or((self.failed || self.group.is_some()).then_some(ResultArg::Failed))?
            {
                ResultArg::Succeeded => JobResult::Succeeded,
                ResultArg::Failed => JobResult::Failed,
                ResultArg::Cancelled => JobResult::Cancelled,
                ResultArg::Rejected => JobResult::Rejected,
            },
        )
    }
}

fn reason(text: &str) -> Result<AbortReason, String> {
    serde_json::from_value(Value::String(text.replace('-', "_"))).map_err(|error| {
        let error = error.to_string();
        error
            .rfind("expected one of")
            .map_or(&*error, |at| &error[at..])
            .replace('`', "")
    })
}

/// Warns if a list or bulk action matched nothing because the pool or event is misspelled.
pub(super) async fn warn_of_unknown(
    client: &Client,
    pool: Option<&str>,
    event: Option<&str>,
    printer: Printer,
) -> Result<(), ClientError> {
    if let Some(bucket) = pool.filter(|id| fermata_ids::prefix(id) == Some(fermata_ids::RATE)) {
        let message = format!(
            "{bucket} is a rate bucket, and jobs belong to pools; filter by a pool or by --event"
        );
        warn(printer.format, &message);
    } else if let Some(pool) = pool {
        Impact::read(client, pool).await?.warn(printer);
    }
    if let Some(event) = event
        && event_is_missing(client, event).await
    {
        printer.aside(&format!(
            "warning: event {event:?} not found; see `fermata event list`\n"
        ));
    }
    Ok(())
}

/// Points out the rejected jobs that a search for failed ones leaves out.
pub(super) async fn hint_at_rejected(client: &Client, mut search: JobSearch, printer: Printer) {
    if search.result != Some(JobResult::Failed) || printer.format != Format::Text {
        return;
    }
    (search.result, search.limit) = (Some(JobResult::Rejected), Some(1));
    // A hint is no reason to fail the command.
    let page = client.list_jobs().search(search).send().await;
    if page.is_ok_and(|page| !page.items.is_empty()) {
        printer.aside(
            "note: jobs that a limit rejected are not included; select them with --result rejected\n",
        );
    }
}
