//! `fermata job watch`, and the wait behind `job submit --wait`.

use std::time::Duration;

use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::jobs::{Job, JobState, Wait};
use fermata_api::live::OutputQuery;
use fermata_client::Client;
use tokio::time::{Instant, timeout};

use super::view;
use crate::config::arguments::id;
use crate::config::duration::seconds;
use crate::error::CommandError;
use crate::output::printer::Printer;

/// The long poll returns only when the job finishes, so other changes are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(super) struct WatchArgs {
    /// Job id
    #[arg(value_parser = id)]
    pub(super) id: String,
    #[command(flatten)]
    wait_timeout: WaitTimeout,
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct WaitTimeout {
    /// Stop waiting after this time and exit with 7 [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = seconds(1..=DURATION_S_MAX))]
    timeout: Option<u64>,
}

impl WaitTimeout {
    pub(super) fn left(self, since: Instant) -> Duration {
        self.timeout.map_or(Duration::MAX, |timeout_s| {
            Duration::from_secs(timeout_s).saturating_sub(since.elapsed())
        })
    }

    pub(super) fn timed_out(self, job: &Job) -> CommandError {
        CommandError::WaitTimedOut {
            id: job.id.clone(),
            state: job.state,
            timeout_s: self.timeout.unwrap_or_default(),
        }
    }
}

pub(super) async fn run(
    client: &Client,
    args: &WatchArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let since = Instant::now();
    let mut job = client.get_job(&args.id).await?;
    loop {
        printer.show_next(&job, |printer| view::line(&job, printer))?;
        if job.state.is_final() {
            return succeeded(job);
        }
        job = loop {
            let left = args.wait_timeout.left(since);
            if left.is_zero() {
                return Err(args.wait_timeout.timed_out(&job));
            }
            if job.state == JobState::Active && job.server.is_some() {
                request_frequent_progress(client, &job).await;
            }
            let hold = left.min(POLL_INTERVAL);
            let now = client
                .wait_for_job(&args.id, Wait::End)
                .timeout(hold)
                .send()
                .await?;
            if view::line(&now, printer) != view::line(&job, printer) {
                break now;
            }
        };
    }
}

/// A worker sends progress every second while someone reads the output, and otherwise with its heartbeat.
async fn request_frequent_progress(client: &Client, job: &Job) {
    let mut query = OutputQuery::default();
    (query.attempt, query.offset, query.wait_ms) = (Some(job.attempt), Some(u64::MAX), Some(0));
    // If this fails, the progress is only older.
    let _ = timeout(POLL_INTERVAL, client.job_output(&job.id, query)).await;
}

/// Waits for the job to start or finish, and leaves its last known state in `job`.
pub(super) async fn wait(
    client: &Client,
    job: &mut Job,
    wait: Wait,
    wait_timeout: WaitTimeout,
) -> Result<(), CommandError> {
    if !job.state.has_come(wait) {
        let hold = wait_timeout.left(Instant::now());
        *job = client
            .wait_for_job(&job.id, wait)
            .timeout(hold)
            .send()
            .await?;
    }
    match job.state.has_come(wait) {
        true => Ok(()),
        false => Err(wait_timeout.timed_out(job)),
    }
}

/// Fails if the job has finished unsuccessfully.
pub(super) fn succeeded(job: Job) -> Result<(), CommandError> {
    if job.state.is_final() && !job.has_succeeded() {
        return Err(CommandError::JobFailed { job: Box::new(job) });
    }
    Ok(())
}
