//! `fermata job logs`: prints a job's history and output, or the output of a run's steps.

use std::collections::HashSet;
use std::time::Duration;

use fermata_api::jobs::{Job, JobState, Wait};
use fermata_api::live::{JobOutput, OutputQuery};
use fermata_api::problem::ErrorCode;
use fermata_client::{Client, ClientError};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::transcript::Transcript;
use super::view;
use super::watch::{WaitTimeout, wait};
use crate::config::arguments::id;
use crate::error::CommandError;
use crate::output::printer::{Format, Printer};

/// How long the first request waits for the worker. A worker may never answer.
const FIRST_WAIT_MS: u64 = 3_000;
/// How often a run is read for steps that have got a job.
const RUN_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The job's history goes to stderr and its output to stdout. A running job shows its last 256 KiB. One
that has ended keeps its last 4 KiB, or 16 KiB if it failed. A workflow's run shows the output of
its steps, each under its name. A child is a job with its own output.

With --output json, one object is printed, and --follow only waits for the end first.",
    mut_arg("timeout", |timeout| timeout.requires("follow")))]
pub(super) struct LogsArgs {
    /// Job id
    #[arg(value_parser = id)]
    pub(super) id: String,
    /// Print the output as it comes, until the job has finished
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    wait_timeout: WaitTimeout,
}

/// A job whose output is printed, and its name if it is a step.
struct Source {
    job: String,
    step: Option<String>,
}

pub(super) async fn run(
    client: &Client,
    args: &LogsArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let since = Instant::now();
    let mut job = client.get_job(&args.id).await?;
    let show_history =
        |job: &Job| printer.aside(&view::history(job, Printer::errors(printer.format)));
    if printer.format == Format::Json {
        if args.follow {
            wait(client, &mut job, Wait::End, args.wait_timeout).await?;
        }
        return show_json(client, &job, printer).await;
    }
    let mut transcript = Transcript::new(printer);
    if args.follow && !job.state.is_final() {
        let following = follow(client, &mut job, &mut transcript);
        let followed = timeout(args.wait_timeout.left(since), following).await;
        transcript.end_line()?;
        followed.map_err(|_| args.wait_timeout.timed_out(&job))??;
        show_history(&job);
        return Ok(());
    }
    show_history(&job);
    for source in sources(&job) {
        let part = first_part(client, &job, &source).await?;
        transcript.print(source.step.as_deref(), &part)?;
    }
    transcript.end_line()?;
    if !job.state.is_final() {
        printer.aside("The job has not finished; --follow prints its output as it comes.\n");
    }
    Ok(())
}

async fn show_json(client: &Client, job: &Job, printer: Printer) -> Result<(), CommandError> {
    let mut logs = json!({
        "id": job.id, "state": job.state, "meta": job.meta, "description": job.description
    });
    for source in sources(job) {
        let text = first_part(client, job, &source).await?.text.into();
        match source.step {
            Some(step) => logs["steps"][step] = text,
            None if job.state == JobState::Active => logs["output"] = text,
            None => {}
        }
    }
    printer.show(&logs, |_| String::new())
}

/// The job itself, or those of a run's steps that have a job.
fn sources(job: &Job) -> Vec<Source> {
    if job.steps.is_empty() {
        let (job, step) = (job.id.clone(), None);
        return vec![Source { job, step }];
    }
    Vec::from_iter(job.steps.iter().filter_map(|step| {
        let (job, step) = (step.job.clone()?, Some(step.node.clone()));
        Some(Source { job, step })
    }))
}

async fn first_part(client: &Client, job: &Job, source: &Source) -> Result<JobOutput, ClientError> {
    if source.step.is_none() && job.state.is_final() {
        let mut part = JobOutput::default();
        part.text = job.description.clone().unwrap_or_default();
        return Ok(part);
    }
    let mut query = OutputQuery::default();
    query.wait_ms = Some(FIRST_WAIT_MS);
    read(client, source, query).await
}

/// A step's job may expire before its run does, which must not end the output of the other steps.
async fn read(
    client: &Client,
    source: &Source,
    query: OutputQuery,
) -> Result<JobOutput, ClientError> {
    match client.job_output(&source.job, query).await {
        Err(error) if source.step.is_some() && error.code() == Some(ErrorCode::UnknownJob) => {
            let mut part = JobOutput::default();
            (part.gap, part.ended) = (true, true);
            Ok(part)
        }
        result => result,
    }
}

/// Prints output until the job has ended, and leaves its last known state in `job`.
async fn follow(
    client: &Client,
    job: &mut Job,
    transcript: &mut Transcript,
) -> Result<(), CommandError> {
    let mut known = HashSet::new();
    let mut reads = JoinSet::new();
    let mut print = |reads: &mut JoinSet<_>, source: Source, part: JobOutput| {
        transcript.print(source.step.as_deref(), &part)?;
        if !part.ended {
            let client = client.clone();
            reads.spawn(async move { (read(&client, &source, part.next()).await, source) });
        }
        Ok::<_, CommandError>(())
    };
    loop {
        // In turn, so that the steps that have already ended appear in the run's order.
        for source in sources(job) {
            if known.insert(source.job.clone()) {
                let part = first_part(client, job, &source).await?;
                print(&mut reads, source, part)?;
            }
        }
        let may_get_steps = !job.steps.is_empty() && !job.state.is_final();
        let reread_at = Instant::now() + RUN_INTERVAL;
        loop {
            tokio::select! {
                Some(Ok((part, source))) = reads.join_next() => print(&mut reads, source, part?)?,
                () = sleep_until(reread_at), if may_get_steps => break,
                else => {
                    // A parent's output ends before its children do.
                    *job = client.wait_for_job(&job.id, Wait::End).send().await?;
                    return Ok(());
                }
            }
        }
        *job = client.get_job(&job.id).await?;
    }
}
