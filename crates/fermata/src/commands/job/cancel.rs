//! `fermata job cancel`: cancels jobs by id or by filter.

use std::time::Instant;

use clap::ArgGroup;
use fermata_api::incidents::CancelRequest;
use fermata_api::jobs::JobState;
use fermata_client::{Client, ClientError};
use fermata_ids::amount::plural;

use super::filters::{CommonFilters, warn_of_unknown};
use super::{PROGRESS_INTERVAL, StateFilter, view};
use crate::commands::batch::for_each_job;
use crate::commands::names::pool_filter;
use crate::config::arguments::{id, name_or_id};
use crate::error::CommandError;
use crate::output::printer::{Format, Printer};

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("which").required(true).multiple(true).args(["id", "pool", "event", "tenant"]),
    override_usage = "fermata job cancel [OPTIONS] <ID>...
       fermata job cancel [OPTIONS] <--pool <POOL>|--event <EVENT>|--tenant <TENANT>>",
    after_help = "\
Filters cancel up to 1,000 jobs per step, newest first, and need the admin role. They cover
children that have no job yet. Other jobs submitted meanwhile are kept. With a filter or a long
list of ids, a queued job can start before the command reaches it, and is then stopped. To avoid
that, first use `fermata pause`. If the command is interrupted, run it again.

Examples:
  fermata job cancel import-7 import-8
  fermata job cancel --force import-9   # its holder is gone, but its lease is long
  fermata job cancel --pool cap:salesforce --state queued
  fermata job cancel --event stock --except stock-7
  fermata job cancel --tenant acme --dry-run"
)]
pub(super) struct CancelArgs {
    /// Job ids
    #[arg(value_parser = id, conflicts_with_all = ["pool", "event", "state", "tenant", "since", "until", "except", "dry_run"])]
    pub(super) id: Vec<String>,
    /// End running jobs and free their slots at once, although their work may go on; needs the admin
    /// role
    #[arg(long, requires = "id", conflicts_with_all = ["pool", "event", "tenant"])]
    force: bool,
    /// Cancel the jobs of this quota or pool
    #[arg(long, visible_alias = "quota", value_name = "NAME", value_parser = name_or_id)]
    pool: Option<String>,
    /// Cancel the jobs of this event
    #[arg(long, value_parser = id)]
    event: Option<String>,
    /// Only jobs that are delayed, queued, starting or active [default: delayed and queued]
    #[arg(long, value_enum, hide_possible_values = true)]
    state: Option<StateFilter>,
    #[command(flatten)]
    filters: CommonFilters,
    /// Leave these jobs alone, up to 100; may be repeated
    #[arg(long, value_name = "ID,…", value_delimiter = ',', value_parser = id)]
    pub(super) except: Vec<String>,
    /// Only count the jobs that would be cancelled
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &CancelArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    if args.id.is_empty() {
        return cancel_matching(client, args, printer).await;
    }
    let send = async |ids: &[String]| client.cancel_jobs(ids, args.force).await;
    for_each_job(&args.id, printer.format, send, |id, job| {
        let job = job.map_err(|error| CommandError::for_item("job", id, error))?;
        printer.show_next(&job, |printer| view::line(&job, printer))
    })
    .await
}

async fn cancel_matching(
    client: &Client,
    args: &CancelArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut request = CancelRequest::default();
    let state = pool_filter(client, args.pool.as_deref()).await?;
    request.pool.clone_from(&state);
    request.event.clone_from(&args.event);
    request.state = args.state.map(Into::into);
    request.tenant.clone_from(&args.filters.tenant);
    (request.since, request.until) = (args.filters.since, args.filters.until);
    request.except.clone_from(&args.except);
    request.dry_run = args.dry_run;
    let verb = if args.dry_run {
        "would be cancelled"
    } else {
        "cancelled"
    };
    let report = |jobs| printer.aside(&format!("{} {verb} so far\n", plural(jobs, "job")));
    let cancelled = cancel_all(client, request.clone(), report).await?;
    if cancelled == 0 {
        warn_of_unknown(client, state.as_deref(), args.event.as_deref(), printer).await?;
    }
    if args.state.is_none() {
        hint_at_running(client, request, printer).await;
    }
    let response = serde_json::json!({ "cancelled": cancelled });
    printer.show(&response, |_| {
        format!("{} {verb}\n", plural(cancelled, "job"))
    })
}

/// Sends every step of a request, and returns the number of jobs. `report` gets the number so far.
pub(crate) async fn cancel_all(
    client: &Client,
    mut request: CancelRequest,
    report: impl Fn(u64),
) -> Result<u64, ClientError> {
    let (mut cancelled, mut next_report) = (0, Instant::now());
    loop {
        let step = client.cancel_matching(&request).await;
        if step.is_err() && cancelled > 0 {
            report(cancelled);
        }
        let step = step?;
        cancelled += step.cancelled;
        request.before = step.before;
        if step.before.is_none() {
            return Ok(cancelled);
        }
        if Instant::now() >= next_report {
            report(cancelled);
            next_report = Instant::now() + PROGRESS_INTERVAL;
        }
    }
}

/// Points out the running jobs, which a cancellation without --state leaves alone.
async fn hint_at_running(client: &Client, mut request: CancelRequest, printer: Printer) {
    if printer.format != Format::Text {
        return;
    }
    (request.state, request.dry_run) = (Some(JobState::Active), true);
    // A hint is no reason to fail the command.
    if client
        .cancel_matching(&request)
        .await
        .is_ok_and(|step| step.cancelled > 0)
    {
        printer.aside("note: running jobs continue; cancel them with --state active\n");
    }
}
