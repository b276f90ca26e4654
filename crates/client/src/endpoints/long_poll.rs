//! Waits for a job with a series of short long polls, called slices.
//!
//! A failed node costs at most the rest of one slice. Each slice has its own deadline, so even an
//! hour-long wait fails soon after the cluster becomes unreachable.
//!
//! Only the first few waiters send their own slices. The others use the client's shared watch, and
//! a slice settles whatever that leaves open.

use std::time::Duration;

use fermata_api::bounds::{DURATION_S_MAX, WAIT_S_MAX};
use fermata_api::jobs::{Job, Launch, Wait};
use fermata_api::problem::ErrorCode;
use fermata_api::routes;
use http::Method;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use super::query_string;
use super::repeats::Submission;
use super::submit::log_warnings;
use crate::error::{Cause, ClientError};
use crate::ids::{has_generated_id, with_id};
use crate::transport::job_watch::Reported;
use crate::transport::request::{ApiRequest, rounded_seconds, seconds_rounded_up};
use crate::transport::{ApiResponse, Client};

/// The maximum duration of one long poll.
const SLICE_MAX: Duration = Duration::from_secs(10);
const _: () = assert!(SLICE_MAX.as_secs() <= WAIT_S_MAX);
/// The duration when other requests are waiting for a long-poll slot.
const SLICE_CONTENDED: Duration = Duration::from_secs(1);
/// The delay between slices, since a node that is shutting down responds immediately.
const PAUSE: Duration = Duration::from_millis(100);

/// A wait for a job, from [`Client::wait_for_job`] or
/// [`SubmitBuilder::wait`](crate::SubmitBuilder::wait).
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct WaitBuilder {
    client: Client,
    subject: Subject,
    until: Wait,
    timeout: Duration,
}

#[derive(Clone, Debug)]
pub(super) enum Subject {
    /// A job to submit first.
    Launch(Box<Launch>),
    /// The id of an existing job.
    Job(String),
}

impl WaitBuilder {
    pub(super) fn new(client: Client, subject: Subject, until: Wait) -> Self {
        Self {
            client,
            subject,
            until,
            timeout: Duration::MAX,
        }
    }

    /// Limits the wait, after which the job is returned in its current state. Rounded up to
    /// seconds. The default and maximum is 366 days.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Waits and returns the job. If this request submits the job, and its retention ends before
    /// its result is read, the job is returned as it was submitted.
    ///
    /// # Errors
    /// For an existing job, codes include `unknown_job`.
    ///
    /// A submission fails like [`SubmitBuilder::send`](crate::SubmitBuilder::send). It returns
    /// [`ClientError::Unknown`] if no node responds for the client's deadline plus one long poll
    /// (20 s by default). To keep waiting, repeat the submission with the id from the error.
    pub async fn send(self) -> Result<Job, ClientError> {
        let (client, until) = (self.client, self.until);
        let timeout_s = seconds_rounded_up(self.timeout).min(DURATION_S_MAX);
        let ends = Instant::now() + Duration::from_secs(timeout_s);
        match self.subject {
            Subject::Launch(launch) => client.launch_and_poll(*launch, until, ends).await,
            Subject::Job(id) => {
                let job = client.poll_job(&id, until, ends).await?;
                client.wait_on(job, until, ends).await
            }
        }
    }
}

impl Client {
    /// Prepares to wait until a job starts or ends.
    pub fn wait_for_job(&self, id: impl Into<String>, until: Wait) -> WaitBuilder {
        WaitBuilder::new(self.clone(), Subject::Job(id.into()), until)
    }

    async fn launch_and_poll(
        &self,
        launch: Launch,
        wait: Wait,
        ends: Instant,
    ) -> Result<Job, ClientError> {
        let launch = with_id(launch);
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&launch)?;
        let is_generated = has_generated_id(&launch);
        let (call, submission) = (call.with_ids(is_generated), Submission::begin(is_generated));
        let waited = async {
            let own_poll = self.own_poll();
            let is_watched = own_poll.is_none();
            let response = match own_poll {
                Some(_turn) => self.slice(call, wait, ends).await?,
                None => self.launch_without_waiting(call, ends).await?,
            };
            let job = submission.job(&response)?;
            log_warnings(&job);
            let rest = async {
                let mut job = job.clone();
                if is_watched && is_waiting(&job, wait, ends) {
                    job = self.watch_launched(&job, wait, ends).await?;
                }
                self.wait_on(job, wait, ends).await
            };
            match rest.await {
                // The submission succeeded, so the error must not claim that nothing happened.
                Err(ClientError::Unavailable { waited, cause }) => Err(ClientError::Unknown {
                    launched: Vec::new(),
                    waited,
                    cause,
                }),
                Err(error) if error.code() == Some(ErrorCode::UnknownJob) => Ok(job),
                waited => waited.map(|mut now| {
                    (now.repeated, now.warnings) = (job.repeated, job.warnings);
                    now
                }),
            }
        };
        match waited.await {
            // Report a job that was rejected after waiting like one that was rejected immediately.
            Ok(job) => Ok(job.launched()?),
            Err(error) => Err(error.of_launch(launch.id)),
        }
    }

    /// Submits the job without a long poll. The deadline is as long as with one, so that both ways
    /// survive the same outages.
    async fn launch_without_waiting(
        &self,
        call: ApiRequest,
        ends: Instant,
    ) -> Result<ApiResponse, ClientError> {
        let call = call.combinable();
        loop {
            let deadline = self.options().deadline + left(ends).min(SLICE_MAX);
            let sent = self.send_within(&call, deadline).await;
            if !is_worth_queueing_again(&sent, ends) {
                return sent;
            }
        }
    }

    /// Waits for a submitted job in the shared watch. A rejection gets its retry delay, as it would
    /// from the submission's own long poll.
    async fn watch_launched(
        &self,
        job: &Job,
        wait: Wait,
        ends: Instant,
    ) -> Result<Job, ClientError> {
        let mut now = match self.watch_until(&job.id, wait, ends).await? {
            Some(Reported {
                job,
                retry_after_ms,
            }) => job.launched().map_err(|mut problem| {
                problem.retry_after_ms = retry_after_ms;
                problem
            })?,
            None => self.slice(get_job(&job.id), wait, ends).await?.value()?,
        };
        now.deduplicated = job.deduplicated;
        Ok(now)
    }

    /// Like a wait with a timeout of `hold`, but stays in the shared watch until the job starts,
    /// which saves reading it again and again.
    pub(crate) async fn poll_start(&self, id: &str, hold: Duration) -> Result<Job, ClientError> {
        let own_poll = self.own_poll();
        if own_poll.is_none()
            && let Some(Reported { job, .. }) = self.watch_job(id, Wait::Start).await?
        {
            return Ok(job);
        }
        let ends = Instant::now() + hold;
        let job = self.slice(get_job(id), Wait::Start, ends).await?.value()?;
        drop(own_poll);
        self.wait_on(job, Wait::Start, ends).await
    }

    async fn wait_on(&self, mut job: Job, wait: Wait, ends: Instant) -> Result<Job, ClientError> {
        while is_waiting(&job, wait, ends) {
            sleep(PAUSE).await;
            let deduplicated = job.deduplicated;
            job = self.poll_job(&job.id, wait, ends).await?;
            job.deduplicated = deduplicated;
        }
        Ok(job)
    }

    /// Waits for one slice, or in the shared watch.
    async fn poll_job(&self, id: &str, wait: Wait, ends: Instant) -> Result<Job, ClientError> {
        let own_poll = self.own_poll();
        if own_poll.is_none()
            && rounded_seconds(left(ends)) > 0
            && let Some(Reported { job, .. }) = self.watch_until(id, wait, ends).await?
        {
            return Ok(job);
        }
        self.slice(get_job(id), wait, ends).await?.value()
    }

    async fn watch_until(
        &self,
        id: &str,
        wait: Wait,
        ends: Instant,
    ) -> Result<Option<Reported>, ClientError> {
        let watched = timeout_at(ends, self.watch_job(id, wait)).await;
        watched.unwrap_or(Ok(None))
    }

    /// Sends one long poll.
    async fn slice(
        &self,
        mut call: ApiRequest,
        wait: Wait,
        ends: Instant,
    ) -> Result<ApiResponse, ClientError> {
        #[derive(Serialize)]
        struct WaitsFor {
            wait: Wait,
        }

        let query = query_string(&WaitsFor { wait })?;
        call.waits_for = Some(query.trim_start_matches('?').to_owned());
        loop {
            let hold = Duration::from_secs(rounded_seconds(left(ends)));
            let slice = match self.long_polls_saturated() {
                true => SLICE_CONTENDED,
                false => SLICE_MAX,
            };
            call = call.long_poll(hold.min(slice));
            let sent = self.send(&call).await;
            if !is_worth_queueing_again(&sent, ends) {
                return sent;
            }
        }
    }
}

/// Whether no connection was free, and there is time left.
fn is_worth_queueing_again<T>(sent: &Result<T, ClientError>, ends: Instant) -> bool {
    let is_busy = matches!(
        sent,
        Err(ClientError::Unavailable {
            cause: Cause::Busy,
            ..
        })
    );
    is_busy && !left(ends).is_zero()
}

fn is_waiting(job: &Job, wait: Wait, ends: Instant) -> bool {
    !job.state.has_come(wait) && rounded_seconds(left(ends)) > 0
}

fn get_job(id: &str) -> ApiRequest {
    ApiRequest::new(Method::GET, routes::path(routes::JOB, id))
}

fn left(ends: Instant) -> Duration {
    ends.saturating_duration_since(Instant::now())
}
