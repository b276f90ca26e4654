//! `fermata job`: submits, lists, watches, promotes, cancels and reruns jobs.

mod cancel;
mod children;
mod failures;
mod filters;
mod logs;
mod repeats;
mod rerun;
mod short_ids;
mod steps;
mod submit;
mod transcript;
mod view;
mod watch;
mod why;

use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use fermata_api::jobs::{JobSearch, JobState, Priority};
use fermata_client::Client;

pub(super) use self::cancel::cancel_all;
use self::filters::{CommonFilters, ResultFilters, hint_at_rejected, warn_of_unknown};
use super::pagination::{ListArgs, show_page};
use crate::commands::names::pool_filter;
use crate::config::arguments::{id, priority};
use crate::config::remote::RemoteArgs;
use crate::config::trace::with_inherited_trace;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::table;
use crate::process::runtime::block_on;

/// How often a bulk action reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct JobArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: JobAction,
}

const WHY_HELP: &str = "\
A job starts when all its gates are open: its event's max and pause, a slot in its pool, the pool's
rate, each of its rate buckets, and a worker with free capacity. The head of a queue waits on one
gate at a time, the first blocked one, but all gates are shown. To check in advance, use
`fermata job submit --dry-run`.

The earliest start assumes that nothing else changes. It is exact if the job only has to wait for
time to pass, including the expiry of an override. \"not before\" marks a lower bound: other jobs are
ahead in the queue or at a bucket, or the job's limits are not resolved yet.

For a job that waits for its children, it shows their progress and explains the first that waits.

Example:
  fermata job why import-2026-03-02";

const PROMOTE_HELP: &str = "\
The job moves ahead of its tenant's other jobs in its pool, and its delay or retry backoff ends. All
limits, pauses and the turns of other tenants still apply. A running job is unchanged.

Examples:
  fermata job promote import-7
  fermata job promote import-7 --priority 10";

#[derive(Debug, Subcommand)]
enum JobAction {
    /// Submit one job or several identical jobs
    Submit(submit::SubmitArgs),
    /// List jobs
    List(JobListArgs),
    /// Show a job with its value, children, limits and log
    #[command(visible_alias = "get")]
    Show {
        /// Job id
        #[arg(value_parser = id)]
        id: String,
    },
    /// Print a job's history and the tail of its output
    Logs(logs::LogsArgs),
    /// Explain why a job is waiting and when it can start
    #[command(after_help = WHY_HELP)]
    Why {
        /// Job id
        #[arg(value_parser = id)]
        id: String,
    },
    /// Follow a job until it finishes; exit with 1 if it fails
    Watch(watch::WatchArgs),
    /// Move a waiting job to the front of its queue
    #[command(after_help = PROMOTE_HELP)]
    Promote {
        /// Job id
        #[arg(value_parser = id)]
        id: String,
        /// New priority, at least the job's own [default: that of the first job, if higher]
        #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = priority)]
        priority: Option<Priority>,
    },
    /// Cancel jobs; running jobs are stopped by their workers
    Cancel(cancel::CancelArgs),
    /// Count failed jobs by their error
    #[command(after_help = failures::HELP)]
    Failures(failures::Filters),
    /// Rerun jobs that failed or were aborted
    #[command(visible_alias = "retry")]
    Rerun(rerun::RerunArgs),
    /// Stop counting failures in the status, without rerunning them
    Dismiss(failures::DismissArgs),
}

impl JobAction {
    /// The arguments that name existing jobs.
    fn job_ids(&mut self) -> Vec<&mut String> {
        match self {
            Self::Show { id } | Self::Why { id } | Self::Promote { id, .. } => vec![id],
            Self::Logs(logs) => vec![&mut logs.id],
            Self::Watch(watch) => vec![&mut watch.id],
            Self::List(list) => list.parent.iter_mut().collect(),
            Self::Rerun(rerun) => rerun.id.iter_mut().collect(),
            Self::Cancel(cancel) => cancel.id.iter_mut().chain(&mut cancel.except).collect(),
            _ => Vec::new(),
        }
    }
}

/// A job must match all given filters.
#[derive(Debug, clap::Args)]
struct JobListArgs {
    /// Only jobs in this state
    #[arg(long, value_enum)]
    state: Option<StateFilter>,
    /// Only jobs of this quota or pool
    #[arg(long, visible_alias = "quota", value_name = "NAME")]
    pool: Option<String>,
    /// Only jobs of this event
    #[arg(long)]
    event: Option<String>,
    /// Only jobs whose current attempt is on this worker
    #[arg(long, value_name = "WORKER")]
    server: Option<String>,
    /// Only jobs that the API keys of this owner submitted
    #[arg(long, value_parser = id)]
    owner: Option<String>,
    /// Only the children of this job, or the steps of this run
    #[arg(long, value_name = "JOB", value_parser = id)]
    parent: Option<String>,
    #[command(flatten)]
    ended: ResultFilters,
    #[command(flatten)]
    common: CommonFilters,
    /// Only jobs that were not rerun
    #[arg(long)]
    not_retried: bool,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum StateFilter {
    /// Not due yet
    Delayed,
    /// Waiting for a slot, a rate limit or a worker
    Queued,
    /// Assigned to a worker, but not yet confirmed
    Starting,
    /// Running
    Active,
    /// Finished with an exit code
    Complete,
    /// Aborted with a reason
    Aborted,
}

impl From<StateFilter> for JobState {
    fn from(filter: StateFilter) -> Self {
        match filter {
            StateFilter::Delayed => Self::Delayed,
            StateFilter::Queued => Self::Queued,
            StateFilter::Starting => Self::Starting,
            StateFilter::Active => Self::Active,
            StateFilter::Complete => Self::Complete,
            StateFilter::Aborted => Self::Aborted,
        }
    }
}

pub(crate) fn run(mut args: JobArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client().map(with_inherited_trace)?;
    block_on(async {
        short_ids::expand(&client, args.action.job_ids()).await?;
        match &args.action {
            JobAction::Submit(submit) => submit::run(&client, submit, printer).await,
            JobAction::List(list) => show_list(&client, list, printer).await,
            JobAction::Show { id } => {
                let job = client.get_job(id).await?;
                printer.show(&job, |printer| view::details(&job, printer))
            }
            JobAction::Logs(logs) => logs::run(&client, logs, printer).await,
            JobAction::Why { id } => why::show(&client, id, printer).await,
            JobAction::Watch(watch) => watch::run(&client, watch, printer).await,
            JobAction::Promote { id, priority } => {
                let job = client.promote_job(id, *priority).await?;
                printer.show(&job, |printer| view::line(&job, printer))
            }
            JobAction::Failures(filters) => failures::list(&client, filters, printer).await,
            JobAction::Dismiss(dismiss) => failures::dismiss(&client, dismiss, printer).await,
            JobAction::Rerun(rerun) => rerun::run(&client, rerun, printer).await,
            JobAction::Cancel(cancel) => cancel::run(&client, cancel, printer).await,
        }
    })
}

async fn show_list(
    client: &Client,
    filters: &JobListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut search = JobSearch::default();
    search.state = filters.state.map(JobState::from);
    search.pool = pool_filter(client, filters.pool.as_deref()).await?;
    search.event.clone_from(&filters.event);
    search.server.clone_from(&filters.server);
    search.owner.clone_from(&filters.owner);
    search.parent.clone_from(&filters.parent);
    search.tenant.clone_from(&filters.common.tenant);
    (search.result, search.reason) = (filters.ended.result(), filters.ended.reason);
    (search.since, search.until) = (filters.common.since, filters.common.until);
    search.error_group.clone_from(&filters.ended.group);
    search.retried = filters.not_retried.then_some(false);
    let page = filters
        .list
        .fetch(async |limit, after| {
            let mut search = search.clone();
            (search.limit, search.after) = (Some(limit), after);
            client.list_jobs().search(search).send().await
        })
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(view::row).collect();
        table(printer, view::HEADING, &rows)
    })?;
    if page.items.is_empty() {
        let (state, event) = (search.pool.as_deref(), filters.event.as_deref());
        warn_of_unknown(client, state, event, printer).await?;
    }
    hint_at_rejected(client, search, printer).await;
    Ok(())
}
