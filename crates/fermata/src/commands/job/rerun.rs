//! `fermata job rerun`: reruns jobs by id or by filter.

use std::time::{Duration, Instant};

use clap::ArgGroup;
use fermata_api::incidents::{RetryProgress, RetryRequest};
use fermata_api::jobs::JobSearch;
use fermata_api::problem::ErrorCode;
use fermata_client::{Client, ClientError};
use fermata_ids::amount::plural;
use tokio::time::sleep;

use super::filters::{CommonFilters, ResultFilters, hint_at_rejected, warn_of_unknown};
use super::{PROGRESS_INTERVAL, view};
use crate::commands::batch::for_each_job;
use crate::commands::names::pool_filter;
use crate::config::arguments::{id, name_or_id};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::text::printable;

/// How long `--wait` pauses while there is no room.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("which").required(true).multiple(true).args(["id", "failed", "result", "reason", "group"]),
    override_usage = "fermata job rerun [OPTIONS] <ID>...
       fermata job rerun [OPTIONS] <--failed|--group <ID>|--result <RESULT>|--reason <REASON>>",
    after_help = "\
A rerun is a new job with the same params, tenant, cost, priority and owner, and it obeys all
limits. Each job is rerun at most once, so the command is safe to repeat. A submitter reruns only
its owner's jobs. For a workflow with `run: cluster`, or one of its failed steps, the rerun repeats
the steps that did not succeed. For a job with children, or one of its failed children, it repeats
only the children that did not succeed.

If a full queue or a rate leaves no room for some reruns, the exit code is 4. Run the command again
later, or use --wait with a filter. It is also 4 if every match is a step that a script submitted
to a workflow that has ended, since those cannot be rerun.

Examples:
  fermata job rerun import-7
  fermata job rerun --quota openai --group 5c1e09ab
  fermata job rerun --event sync --failed --since 12h --dry-run
  fermata job rerun --event sync --failed --since 12h --wait"
)]
pub(super) struct RerunArgs {
    /// Job ids
    #[arg(value_parser = id, conflicts_with_all = [
        "pool", "event", "tenant", "since", "until", "failed", "result", "reason", "group", "again", "dry_run", "wait",
    ])]
    pub(super) id: Vec<String>,
    #[command(flatten)]
    ended: ResultFilters,
    /// Only jobs of this quota or pool
    #[arg(long, visible_alias = "quota", value_name = "NAME", value_parser = name_or_id)]
    pool: Option<String>,
    /// Only jobs of this event
    #[arg(long, value_parser = id)]
    event: Option<String>,
    #[command(flatten)]
    filters: CommonFilters,
    /// Include reruns that failed too
    #[arg(long)]
    again: bool,
    /// Only count the jobs that would be rerun
    #[arg(long)]
    dry_run: bool,
    /// Keep trying until there has been room for every rerun
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &RerunArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    if args.id.is_empty() {
        return retry_matching(client, args, printer).await;
    }
    let send = async |ids: &[String]| client.retry_jobs(ids).await;
    for_each_job(&args.id, printer.format, send, |id, job| {
        let job = job.map_err(|error| match error.code() {
            Some(ErrorCode::Final) => CommandError::RerunGone {
                source: Box::new(error),
            },
            _ => CommandError::for_item("job", id, error),
        })?;
        for warning in &job.warnings {
            warn(printer.format, warning);
        }
        if let Some(whole) = job.retry_of.as_ref().filter(|original| *original != id) {
            printer.aside(&format!(
                "note: {id} is part of {whole}, whose rerun repeats only what did not succeed\n"
            ));
        }
        if job.state.is_final() && !job.has_succeeded() {
            printer.aside(&format!(
                "note: this rerun has ended; to try again, rerun {}\n",
                job.id
            ));
        }
        printer.show_next(&job, |printer| view::line(&job, printer))
    })
    .await
}

async fn retry_matching(
    client: &Client,
    args: &RerunArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut request = RetryRequest::default();
    let state = pool_filter(client, args.pool.as_deref()).await?;
    request.pool.clone_from(&state);
    request.event.clone_from(&args.event);
    request.tenant.clone_from(&args.filters.tenant);
    (request.result, request.reason) = (args.ended.result(), args.ended.reason);
    request.error_group.clone_from(&args.ended.group);
    (request.since, request.until) = (args.filters.since, args.filters.until);
    (request.again, request.dry_run) = (args.again, true);
    let mut bulk = BulkRetry {
        client,
        request,
        printer,
        waits: args.wait,
        planned: 0,
        done: 0,
        may_time_out: 0,
        next_report: Instant::now(),
    };
    // The preview also records the newest job, so that later passes skip the reruns that they
    // create.
    let mut total = bulk.pass(None).await?;
    if !args.dry_run && total.retried > 0 {
        (bulk.planned, bulk.request.dry_run) = (total.retried, false);
        let ran = bulk.run().await;
        total = ran.inspect_err(|_| bulk.report())?;
    }
    let matched = total.retried
        + total.already_retried
        + total.failed_again
        + total.rejected
        + total.not_retryable;
    if matched == 0 {
        warn_of_unknown(client, state.as_deref(), args.event.as_deref(), printer).await?;
    }
    printer.show(&total, |_| summary(&total, args.dry_run))?;
    if total.may_time_out > 0 {
        printer.aside(&format!(
            "warning: a queue timeout may abort {}; if so, run this command again\n",
            plural(total.may_time_out, "rerun")
        ));
    }
    hint_at_rejected(client, not_yet_rerun(&bulk.request), printer).await;
    match total.rejected {
        0 if total.script_steps > 0 && total.script_steps + total.script_workflows == matched => {
            Err(CommandError::OnlyScriptSteps)
        }
        0 => Ok(()),
        jobs => Err(CommandError::RerunsRejected { jobs }),
    }
}

fn not_yet_rerun(request: &RetryRequest) -> JobSearch {
    let mut search = JobSearch::from(request);
    search.retried = Some(false);
    search
}

struct BulkRetry<'a> {
    client: &'a Client,
    request: RetryRequest,
    printer: Printer,
    waits: bool,
    /// How many jobs the preview counted, and how many were rerun.
    planned: u64,
    done: u64,
    may_time_out: u64,
    next_report: Instant,
}

impl BulkRetry<'_> {
    async fn run(&mut self) -> Result<RetryProgress, ClientError> {
        let mut total = self.pass(None).await?;
        while self.waits && total.rejected > 0 {
            // A cursor keeps the later passes in the first one's audit record.
            let mut after = Some(0);
            while after.is_some() {
                let step = self.step(after).await?;
                match step.rejected {
                    0 => after = step.after,
                    _ => sleep(PAUSE).await,
                }
            }
            let earlier = self.done;
            total = self.pass(Some(0)).await?;
            total.already_retried = total.already_retried.saturating_sub(earlier);
            (total.retried, total.may_time_out) = (self.done, self.may_time_out);
        }
        Ok(total)
    }

    /// Tries each matching job once.
    async fn pass(&mut self, after: Option<u64>) -> Result<RetryProgress, ClientError> {
        let mut total = self.step(after).await?;
        while total.after.is_some() {
            let step = self.step(total.after).await?;
            total.add_step(step);
        }
        Ok(total)
    }

    async fn step(&mut self, after: Option<u64>) -> Result<RetryProgress, ClientError> {
        self.request.after = after;
        let step = self.client.retry_matching(&self.request).await?;
        self.request.through = Some(step.through);
        if !self.request.dry_run {
            self.done += step.retried;
            self.may_time_out += step.may_time_out;
            let has_more = step.after.is_some() || self.waits;
            if has_more && self.done < self.planned && Instant::now() >= self.next_report {
                self.report();
                self.next_report = Instant::now() + PROGRESS_INTERVAL;
            }
        }
        Ok(step)
    }

    fn report(&self) {
        let planned = plural(self.planned, "job");
        self.printer
            .aside(&format!("{} of {planned} rerun so far\n", self.done));
    }
}

fn summary(total: &RetryProgress, is_preview: bool) -> String {
    let verb = if is_preview {
        "would be rerun"
    } else {
        "rerun"
    };
    let mut text = format!("{} {verb}\n", plural(total.retried, "job"));
    let others = [
        (
            total.already_retried,
            "job",
            "skipped, because a rerun already exists",
        ),
        (
            total.failed_again,
            "rerun",
            "failed too; add --again to include such jobs",
        ),
        (total.rejected, "job", "not rerun for lack of room"),
        (
            total.superseded,
            "job",
            "skipped, because a later submission replaced the dedup key; clear with `fermata job dismiss`",
        ),
        (
            total.not_retryable.saturating_sub(total.superseded),
            "job",
            "cannot be rerun",
        ),
    ];
    for (number, noun, what) in others.into_iter().filter(|it| it.0 > 0) {
        text.push_str(&format!("{} {what}\n", plural(number, noun)));
    }
    for problem in &total.problems {
        let (job, detail) = (printable(&problem.job), printable(&problem.detail));
        text.push_str(&format!("  for example {job}: {detail}\n"));
    }
    text
}
