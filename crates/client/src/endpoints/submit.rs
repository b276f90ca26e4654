//! Builds and sends one submission. Waits, dry runs and permits start from the same builder, so a new
//! submission field needs only a setter here.

use std::time::Duration;

use fermata_api::jobs::{Executor, Job, Launch, Priority, Wait, WorkflowNode};
use fermata_api::limits::Limit;
use fermata_api::params::Params;
use fermata_api::routes;
use fermata_api::why::Explanation;
use http::Method;
use tracing::warn;

use super::long_poll::{Subject, WaitBuilder};
use super::repeats::Submission;
use crate::error::ClientError;
use crate::ids::{has_generated_id, with_id};
use crate::transport::Client;
use crate::transport::request::{ApiRequest, seconds_rounded_up};

/// A job to submit, from [`Client::submit`].
///
/// Set its fields, then call [`send`](Self::send), [`wait`](Self::wait),
/// [`dry_run`](Self::dry_run) or [`permit`](Self::permit).
///
/// ```no_run
/// # async fn example(client: fermata_client::Client) -> Result<(), fermata_client::ClientError> {
/// let launch = client.submit("summarize").tenant("acme").cost("rate:llm-tokens", 1_200);
/// match launch.send().await {
///     Ok(job) => println!("{} is {:?}", job.id, job.state),
///     Err(error) if error.is_refused() => println!("{error}; retry in {:?}", error.retry_after()),
///     Err(error) => return Err(error),
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct SubmitBuilder {
    pub(crate) client: Client,
    pub(crate) launch: Launch,
}

/// Submitting jobs.
impl Client {
    /// Prepares to submit a job of an event.
    pub fn submit(&self, event: impl Into<String>) -> SubmitBuilder {
        let mut builder = self.submit_ad_hoc();
        builder.launch.event = Some(event.into());
        builder
    }

    /// Prepares to submit a job without an event. It gets its own pool unless a limit has a
    /// `cap_key` (S9).
    pub fn submit_ad_hoc(&self) -> SubmitBuilder {
        self.submit_launch(Launch::default())
    }

    /// Prepares to send an existing submission, such as one parsed from JSON.
    pub fn submit_launch(&self, launch: Launch) -> SubmitBuilder {
        SubmitBuilder {
            client: self.clone(),
            launch,
        }
    }
}

impl SubmitBuilder {
    /// Sets the job's id, which makes it safe to repeat the submission after a crash (S40), for 20
    /// hours (S220). Defaults to a new UUID.
    ///
    /// A repeat runs nothing new. It returns the earlier job, marked as `repeated`, and logs a warning
    /// if that job did not succeed. [`Client::retry_job`] runs such a job again.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.launch.id = Some(id.into());
        self
    }

    /// Sets the priority. Defaults to the event's.
    pub fn priority(mut self, priority: Priority) -> Self {
        self.launch.priority = Some(priority);
        self
    }

    /// Sets the parameters. Defaults to the event's.
    pub fn params(mut self, params: Params) -> Self {
        self.launch.params = Some(params);
        self
    }

    /// Adds a limit, which replaces the event's limits of the same type (S7).
    pub fn limit(mut self, limit: impl Into<Limit>) -> Self {
        self.launch.limits.push(limit.into());
        self
    }

    /// Adds a worker or group. These replace the event's targets (S18).
    pub fn target(mut self, target: impl Into<String>) -> Self {
        self.launch.targets.push(target.into());
        self
    }

    /// Delays the job. Rounded up to seconds.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.launch.delay_s = Some(seconds_rounded_up(delay));
        self
    }

    /// Submits the job from a node of a workflow job (S9).
    pub fn workflow(mut self, job: impl Into<String>, node: impl Into<String>) -> Self {
        let (job, node) = (job.into(), node.into());
        self.launch.workflow = Some(WorkflowNode { job, node });
        self
    }

    /// Sets who executes the job. Defaults to a worker.
    pub fn executor(mut self, executor: Executor) -> Self {
        self.launch.executor = Some(executor);
        self
    }

    /// Sets the lease of a job that the caller executes (S46). Rounded up to seconds.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.launch.lease_s = Some(seconds_rounded_up(lease));
        self
    }

    /// Runs the job under a named quota (S79).
    pub fn quota(mut self, name: impl Into<String>) -> Self {
        self.launch.quota = Some(name.into());
        self
    }

    /// Sets whether the cluster confirms each start of a caller's job by itself (S87). By default a
    /// [permit](Self::permit) lets it confirm only a start that needed no wait (S221).
    pub fn confirm(mut self, confirm: bool) -> Self {
        self.launch.confirm = Some(confirm);
        self
    }

    /// Aborts the job if it has not started after this time, so zero means now or never (S88).
    /// Rounded up to seconds.
    pub fn queue_timeout(mut self, timeout: Duration) -> Self {
        self.launch.queue_timeout_s = Some(seconds_rounded_up(timeout));
        self
    }

    /// Sets what a start costs, for a quota's unit such as `tokens` or a window such as `rate:KEY`.
    /// Defaults to 1 (S62, S81).
    pub fn cost(mut self, window: impl Into<String>, units: u64) -> Self {
        self.launch.cost.insert(window.into(), units);
        self
    }

    /// Sets the tenant. Tenants take turns within a priority (S69).
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.launch.tenant = Some(tenant.into());
        self
    }

    /// Names the innermost permit that encloses this one, whose slots it may borrow (S142).
    pub fn borrows(mut self, permit: impl Into<String>) -> Self {
        self.launch.borrows = Some(permit.into());
        self
    }

    /// Names the worker's job, and its running attempt, whose slots this permit may borrow (S196).
    pub fn borrows_from_job(mut self, job: impl Into<String>, attempt: u32) -> Self {
        self.launch.borrows_attempt = Some(attempt);
        self.borrows(job)
    }

    /// While a job of the event with this key is waiting, the submission returns that job, marked as
    /// `deduplicated`, instead of creating one (S101). If that job has another tenant or other
    /// parameters, its `warnings` say so, and they are logged.
    pub fn dedup_key(mut self, key: impl Into<String>) -> Self {
        self.launch.dedup_key = Some(key.into());
        self
    }

    /// Cancels the waiting jobs with the same [key](Self::dedup_key), event, owner and tenant instead
    /// of joining one. Running ones continue, but are not retried (S186).
    pub fn replace(mut self, replace: bool) -> Self {
        self.launch.replace = replace;
        self
    }

    /// Shortens the [delay](Self::delay) of a [replacement](Self::replace), so that the job is due at most
    /// this long after the first submission that it succeeds (S190). Rounded up to seconds.
    pub fn delay_max(mut self, delay_max: Duration) -> Self {
        self.launch.delay_max_s = Some(seconds_rounded_up(delay_max));
        self
    }

    /// If false, drops the `rate` limits of the event and all later sources (S73).
    pub fn inherit_rates(mut self, inherit: bool) -> Self {
        self.launch.inherit_rates = Some(inherit);
        self
    }

    /// Returns the submission without sending it, for example for [`Client::submit_batch`].
    #[must_use]
    pub fn into_launch(self) -> Launch {
        self.launch
    }

    /// Makes the request wait until the job starts or ends.
    pub fn wait(self, until: Wait) -> WaitBuilder {
        WaitBuilder::new(self.client, Subject::Launch(Box::new(self.launch)), until)
    }

    /// Submits the job.
    ///
    /// # Errors
    /// Codes include `rate_limited`, `concurrency_limited`, `queue_full` and `no_server` if the job
    /// was aborted immediately. [`ClientError::job`] then returns it.
    pub async fn send(self) -> Result<Job, ClientError> {
        let launch = with_id(self.launch);
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&launch)?;
        let is_generated = has_generated_id(&launch);
        let (call, submission) = (call.with_ids(is_generated), Submission::begin(is_generated));
        let sent = self.client.send(&call.combinable()).await;
        let response = sent.map_err(|error| error.of_launch(launch.id))?;
        submission.job(&response).inspect(log_warnings)
    }

    /// Repeats a submission whose response has arrived, to learn the job's state. Nothing is logged again.
    pub(crate) async fn repeat(self) -> Result<Job, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&self.launch)?;
        let call = call.with_ids(has_generated_id(&self.launch)).combinable();
        let mut job: Job = self.client.send(&call).await?.value()?;
        job.repeated = false;
        Ok(job)
    }

    /// Predicts the outcome of the submission without consuming capacity or an id.
    ///
    /// # Errors
    /// The error that would reject the submission, such as `event_missing`. A predicted abort is a
    /// successful result.
    pub async fn dry_run(self) -> Result<Explanation, ClientError> {
        self.client.predict(&with_id(self.launch)).await
    }
}

/// A submission that joined a different job looks like a success, although its own work never runs.
pub(super) fn log_warnings(job: &Job) {
    for warning in &job.warnings {
        warn!(job = job.id, "{warning}");
    }
}
