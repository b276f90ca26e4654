//! `fermata job failures` and `job dismiss`: failed jobs by their error.

use fermata_api::failures::{DismissProgress, DismissRequest, FailureGroup, FailuresQuery};
use fermata_client::Client;
use fermata_ids::amount::plural;

use super::filters::{CommonFilters, warn_of_unknown};
use crate::commands::names::pool_filter;
use crate::config::arguments::{id, name_or_id};
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::{Cell, cell, table};

pub(super) const HELP: &str = "\
Lists the failures that were neither rerun nor dismissed. Errors that differ only in numbers and ids
form one group. Permits cannot be rerun.

Examples:
  fermata job failures --quota openai
  fermata job list --quota openai --group 5c1e09ab
  fermata job rerun --quota openai --group 5c1e09ab
  fermata job dismiss --quota openai --group 5c1e09ab";

#[derive(Debug, clap::Args)]
pub(super) struct Filters {
    /// Only jobs of this quota or pool
    #[arg(long = "quota", visible_alias = "pool", value_name = "NAME", value_parser = name_or_id)]
    pool: Option<String>,
    /// Only jobs of this event
    #[arg(long, value_parser = id)]
    event: Option<String>,
    #[command(flatten)]
    common: CommonFilters,
}

#[derive(Debug, clap::Args)]
pub(super) struct DismissArgs {
    /// The failures of this group, as `job failures` lists it
    #[arg(long, value_name = "ID", required_unless_present = "failed")]
    group: Option<String>,
    /// The failures of all groups
    #[arg(long)]
    failed: bool,
    #[command(flatten)]
    filters: Filters,
    /// Only count the failures
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn list(
    client: &Client,
    filters: &Filters,
    printer: Printer,
) -> Result<(), CommandError> {
    let Filters {
        pool: state,
        event,
        common,
    } = filters;
    let state = pool_filter(client, state.as_deref()).await?;
    let mut query = FailuresQuery::default();
    (query.pool, query.event, query.tenant) = (state.clone(), event.clone(), common.tenant.clone());
    (query.since, query.until) = (common.since, common.until);
    let failures = client.failures(&query).await?;
    printer.show(&failures, |printer| {
        let rows = Vec::from_iter(failures.groups.iter().map(row));
        table(
            printer,
            ["GROUP", "JOBS", "PERMITS", "LAST", "ERROR"],
            &rows,
        )
    })?;
    if failures.groups.is_empty() {
        warn_of_unknown(client, state.as_deref(), event.as_deref(), printer).await?;
    }
    if failures.other > 0 {
        printer.aside(&format!(
            "note: {} in smaller groups\n",
            plural(failures.other, "more failure")
        ));
    }
    if !failures.complete {
        printer.aside("note: only the newest failures are counted; use --until for older ones\n");
    }
    Ok(())
}

fn row(group: &FailureGroup) -> [Cell; 5] {
    [
        cell(&group.id),
        cell(group.jobs - group.permits),
        cell(group.permits),
        cell(group.last_at),
        cell(&group.error),
    ]
}

pub(super) async fn dismiss(
    client: &Client,
    args: &DismissArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let Filters {
        pool: state,
        event,
        common,
    } = &args.filters;
    let state = pool_filter(client, state.as_deref()).await?;
    let mut request = DismissRequest::default();
    (request.pool, request.event, request.tenant) =
        (state.clone(), event.clone(), common.tenant.clone());
    (request.since, request.until) = (common.since, common.until);
    (request.error_group, request.dry_run) = (args.group.clone(), args.dry_run);
    let mut total = DismissProgress::default();
    loop {
        let step = client.dismiss_failures(&request).await?;
        total.dismissed += step.dismissed;
        request.before = step.before;
        if step.before.is_none() {
            break;
        }
    }
    if total.dismissed == 0 {
        warn_of_unknown(client, state.as_deref(), event.as_deref(), printer).await?;
    }
    let verb = if args.dry_run {
        "would be dismissed"
    } else {
        "dismissed"
    };
    printer.show(&total, |_| {
        format!("{} {verb}\n", plural(total.dismissed, "failure"))
    })
}
