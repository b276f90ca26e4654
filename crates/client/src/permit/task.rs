//! The background task that acquires a permit.
//!
//! ```text
//! launch ──► wait ──► confirm ──► held ──► ended
//!    ▲         │ the lease lapsed   │ lost
//!    └─────────┘                    └──► stop renewing, report the completion
//! ```
//!
//! With `confirm_immediate` (S221), the cluster confirms a start that needed no wait. The lease still counts
//! from when the submission or the last renewal was sent, and a start that no one will use must be completed.
//!
//! After a throttle, a new task takes the job over and begins at `wait`.

use std::time::Duration;

use fermata_api::bounds::{DURATION_S_MAX, LIMITS_MAX};
use fermata_api::jobs::{AbortReason, Executor, Job, JobState, Launch, Wait};
use fermata_api::limits::{Limit, RetryLimit};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::why::Explanation;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info, warn};

use super::completion::withdraw;
use super::held::{Grant, HeldPermit};
use super::renewal::Renewal;
use super::{AcquireError, PermitOptions};
use crate::error::{Cause, ClientError};
use crate::ids::new_id;
use crate::transport::Client;
use crate::transport::request::seconds_rounded_up;

/// The duration of each long poll for the start.
const HOLD: Duration = Duration::from_secs(10);
/// The timeout for withdrawing a job.
const WITHDRAW_MAX: Duration = Duration::from_secs(2);
/// How long withdrawal may delay a timed-out caller. It then continues in the background.
const WITHDRAW_LATE_MAX: Duration = Duration::from_millis(250);
/// The timeout for asking why the job was blocked.
const WHY_MAX: Duration = Duration::from_millis(250);
const LEASE_MIN: Duration = Duration::from_secs(1);
/// The longest lease (S3).
const LEASE_MAX: Duration = Duration::from_secs(DURATION_S_MAX);
/// The stop margin is at most the lease divided by this.
const STOP_SHARE: u32 = 3;

/// Acquires a permit.
pub(super) struct PermitTask {
    /// Pinned to the cluster that may have the job.
    client: Client,
    launch: Launch,
    /// A job to wait for instead of submitting one, and when its last renewal was sent.
    requeued: Option<(Job, Instant)>,
    /// Whether the caller chose the id, in which case it must not be replaced.
    has_own_id: bool,
    options: PermitOptions,
    lease: Duration,
    begun: Instant,
    /// The id of a job that may exist in the cluster.
    pending: Option<String>,
    /// The submission in flight, if any. A cancellation must wait for it, or it would find no job.
    launching: JoinSet<Result<Job, ClientError>>,
    /// Whether any node has responded.
    has_responded: bool,
    /// The error of the last request, if it failed.
    failure: Option<ClientError>,
}

/// The result of waiting for a start.
enum WaitOutcome {
    Confirmed(Job),
    Ended(Job),
    /// The job no longer exists.
    Forgotten,
}

impl PermitTask {
    pub(super) fn new(client: Client, mut launch: Launch, options: PermitOptions) -> Self {
        let lease = options.lease.clamp(LEASE_MIN, LEASE_MAX);
        let lease_s = seconds_rounded_up(lease);
        // Disable inherited retries: no one would execute another attempt.
        let limits = &mut launch.limits;
        limits.retain(|limit| !matches!(limit, Limit::Retry(_)));
        if limits.len() < LIMITS_MAX {
            limits.push(RetryLimit::new(0, 0).into());
        }
        launch.executor = Some(Executor::Caller);
        launch.lease_s = Some(lease_s);
        launch.confirm_immediate = launch.confirm.is_none();
        Self {
            client,
            has_own_id: launch.id.is_some(),
            launch,
            requeued: None,
            options,
            lease: Duration::from_secs(lease_s),
            begun: Instant::now(),
            pending: None,
            launching: JoinSet::new(),
            has_responded: false,
            failure: None,
        }
    }

    /// Waits for the next attempt of a requeued job, whose last renewal was sent at `renewed`.
    pub(super) fn resume(
        client: Client,
        job: Job,
        renewed: Instant,
        options: PermitOptions,
    ) -> Self {
        Self {
            // A resubmission would restart the count of throttles.
            has_own_id: true,
            has_responded: true,
            pending: Some(job.id.clone()),
            requeued: Some((job, renewed)),
            ..Self::new(client, Launch::default(), options)
        }
    }

    pub(super) async fn run(mut self, mut grant: Grant, given_up: oneshot::Receiver<()>) {
        let got = tokio::select! {
            got = self.get() => got,
            Ok(()) = given_up => Err(AcquireError::GivenUp),
            () = grant.closed() => Err(AcquireError::ShutDown),
        };
        match got {
            Ok(held) => held.run(grant).await,
            Err(error) => {
                // Do not make a timed-out caller wait for unresponsive nodes.
                let is_late = matches!(
                    error,
                    AcquireError::TimedOut { .. } | AcquireError::Unreachable { .. }
                );
                let time = if is_late {
                    WITHDRAW_LATE_MAX
                } else {
                    WITHDRAW_MAX
                };
                let mut withdrawing = std::pin::pin!(self.withdraw());
                let withdrawn = timeout(time, &mut withdrawing).await;
                // The caller may be gone.
                let _ = grant.send(Err(error));
                if withdrawn.is_err() {
                    withdrawing.await;
                }
            }
        }
    }

    async fn get(&mut self) -> Result<HeldPermit, AcquireError> {
        let Some(wait) = self.options.wait else {
            return self.acquire().await;
        };
        // A wait that overflows the clock is unlimited.
        let Some(ends) = self.begun.checked_add(wait) else {
            return self.acquire().await;
        };
        match timeout_at(ends, self.acquire()).await {
            Ok(got) => got,
            Err(_) if self.has_responded && self.failure.is_none() => {
                let why = self.why().await.map(Box::new);
                Err(AcquireError::TimedOut { wait, why })
            }
            Err(_) => Err(self.unreachable()),
        }
    }

    /// Asks why the job is blocked, with a short timeout.
    async fn why(&self) -> Option<Explanation> {
        let why = self.client.explain_job(self.pending.as_ref()?);
        timeout(WHY_MAX, why).await.ok()?.ok()
    }

    async fn acquire(&mut self) -> Result<HeldPermit, AcquireError> {
        loop {
            let (job, sent) = match self.requeued.take() {
                Some(requeued) => requeued,
                None => self.launched().await?,
            };
            let renewal = Renewal::new(self.client.clone(), job.id.clone(), self.lease, sent);
            let waited = tokio::select! {
                waited = self.confirmed(job, &renewal) => waited,
                error = renewal.run(None) => match error.into_problem() {
                    Ok(problem) => match problem.job {
                        Some(job) => Ok(WaitOutcome::Ended(*job)),
                        None => Ok(WaitOutcome::Forgotten),
                    },
                    Err(denial) => return Err(AcquireError::Client(denial)),
                },
            };
            if self.client.is_orphaned() {
                self.relaunch()?;
                continue;
            }
            match waited? {
                WaitOutcome::Confirmed(job) => {
                    return Ok(HeldPermit {
                        client: self.client.clone(),
                        job,
                        renewal,
                        options: self.options,
                        lease: self.lease,
                        stop_margin: self.stop_margin(),
                    });
                }
                WaitOutcome::Ended(job) => self.relaunch_after(job)?,
                WaitOutcome::Forgotten => self.relaunch()?,
            }
        }
    }

    /// Submits the job, retrying with the same id. Also returns when the first attempt was sent,
    /// because retries do not renew the lease.
    async fn launched(&mut self) -> Result<(Job, Instant), AcquireError> {
        let sent = Instant::now();
        let mut is_unknown = false;
        loop {
            if is_unknown && self.client.is_orphaned() {
                self.relaunch()?;
                is_unknown = false;
            }
            if !is_unknown {
                self.client = self.client.pinned();
            }
            self.pending = Some(self.launch.id.get_or_insert_with(new_id).clone());
            let launch = self.client.submit_launch(self.launch.clone());
            self.launching.spawn(launch.send());
            let Some(Ok(launched)) = self.launching.join_next().await else {
                return Err(AcquireError::ShutDown);
            };
            match launched {
                Ok(job) => {
                    self.on_response();
                    return Ok((job, sent));
                }
                Err(error)
                    if error.code() == Some(ErrorCode::WrongCluster)
                        && self.client.is_orphaned() => {}
                Err(error) if self.drops_confirm(&error) => self.on_response(),
                Err(error) => {
                    is_unknown |= matches!(error, ClientError::Unknown { .. });
                    if !is_unknown {
                        self.pending = None;
                    }
                    self.failed(error)?;
                }
            }
        }
    }

    /// Removes `confirm_immediate` if it may have caused the rejection, which did not use up the id.
    fn drops_confirm(&mut self, error: &ClientError) -> bool {
        // The event has a start action.
        let is_invalid = error
            .problem()
            .is_some_and(|it| it.field.as_deref() == Some("confirm"));
        is_invalid && std::mem::take(&mut self.launch.confirm_immediate)
    }

    /// Waits for the start, confirms it, and waits until more than the stop margin is left of the
    /// lease.
    async fn confirmed(
        &mut self,
        mut job: Job,
        renewal: &Renewal,
    ) -> Result<WaitOutcome, AcquireError> {
        loop {
            job = match job.state {
                JobState::Complete | JobState::Aborted => return Ok(WaitOutcome::Ended(job)),
                JobState::Queued | JobState::Delayed if self.options.gives_up_queued => {
                    return Err(AcquireError::Queued(self.why().await.map(Box::new)));
                }
                // It was cancelled after the cluster confirmed it.
                JobState::Active if job.confirm && job.cancel => {
                    match withdraw(&self.client, &job.id).await {
                        Ok(job) => job,
                        Err(error) => self.failed(error).map(|()| job)?,
                    }
                }
                JobState::Starting | JobState::Active
                    if (job.confirm && job.state == JobState::Active)
                        || self.confirm(&job.id, job.attempt).await? =>
                {
                    let mut status = renewal.status();
                    let least = self.stop_margin();
                    // The sender is borrowed, so the channel cannot close.
                    let _ = status
                        .wait_for(|status| status.sent.elapsed() + least < self.lease)
                        .await;
                    job.state = JobState::Active;
                    return Ok(WaitOutcome::Confirmed(job));
                }
                _ => match self.wait_for_start(&job.id).await? {
                    Some(job) => job,
                    None => return Ok(WaitOutcome::Forgotten),
                },
            }
        }
    }

    /// Long-polls for the start. Returns `None` if the job no longer exists.
    async fn wait_for_start(&mut self, id: &str) -> Result<Option<Job>, AcquireError> {
        loop {
            let waited = if self.failure.is_none() {
                self.client.poll_start(id, HOLD).await
            } else {
                // Only a wait that times out shows that the cluster is reachable again.
                let wait = self.client.wait_for_job(id, Wait::Start);
                wait.timeout(HOLD).send().await
            };
            match waited {
                Ok(job) => {
                    self.on_response();
                    return Ok(Some(job));
                }
                Err(error) if error.code() == Some(ErrorCode::UnknownJob) => return Ok(None),
                Err(error) => self.failed(error)?,
            }
        }
    }

    /// Confirms an attempt. Returns false if it must not run and the job needs to be read again.
    async fn confirm(&mut self, id: &str, attempt: u32) -> Result<bool, AcquireError> {
        loop {
            match self.client.confirm_job(id, attempt).await {
                Ok(answer) => {
                    self.on_response();
                    return Ok(answer.state == JobState::Active && answer.attempt == attempt);
                }
                Err(error) => match error.code() {
                    Some(ErrorCode::StaleAttempt | ErrorCode::Final | ErrorCode::UnknownJob) => {
                        return Ok(false);
                    }
                    // The cluster is reachable and still running the start action.
                    _ if error.cause().is_some_and(Cause::is_start_action_pending) => {
                        self.on_response();
                    }
                    _ => self.failed(error)?,
                },
            }
        }
    }

    /// Handles a job that ended while waiting. Resubmits it if this process was unresponsive for
    /// too long.
    fn relaunch_after(&mut self, job: Job) -> Result<(), AcquireError> {
        let was_absent = matches!(
            job.reason,
            Some(AbortReason::LeaseExpired | AbortReason::StartTimeout)
        );
        if was_absent && !self.has_own_id {
            return self.relaunch();
        }
        self.pending = None;
        // A queue timeout has the reason of the limit that blocked the job (S88), as does a deadlock.
        let ended = if job.queue_timeout_s.is_some() || job.deadlock.is_some() {
            job.launched().map_err(AcquireError::refused)?
        } else {
            job
        };
        Err(AcquireError::Ended(Box::new(ended)))
    }

    fn relaunch(&mut self) -> Result<(), AcquireError> {
        let lost = self.pending.take().or_else(|| self.launch.id.clone());
        let lost = lost.unwrap_or_default();
        if self.has_own_id {
            let detail = format!("job \"{lost}\" not found");
            let problem = ProblemDetails::new(ErrorCode::UnknownJob, detail);
            return Err(AcquireError::Refused(Box::new(problem)));
        }
        warn!(
            job = lost,
            "lease expired while waiting; relaunching the job"
        );
        self.launch.id = None;
        Ok(())
    }

    fn on_response(&mut self) {
        self.has_responded = true;
        if self.failure.take().is_some() {
            info!("the cluster is reachable again");
        }
    }

    /// Records a failed request. Returns `Ok` if it should be retried.
    fn failed(&mut self, error: ClientError) -> Result<(), AcquireError> {
        match error {
            // The client's own connections are busy, which is not a cluster failure.
            ClientError::Unavailable {
                cause: Cause::Busy, ..
            } => Ok(()),
            // A wrong CA is no outage: the caller must neither wait forever nor run unlimited.
            error if error.is_tls() && !self.has_responded => Err(AcquireError::Client(error)),
            error @ (ClientError::Unavailable { .. } | ClientError::Unknown { .. }) => {
                if self.failure.is_none() && !self.options.gives_up_unreachable {
                    warn!(%error, "cannot reach the cluster; retrying");
                }
                self.failure = Some(error);
                if self.options.gives_up_unreachable {
                    return Err(self.unreachable());
                }
                Ok(())
            }
            error => {
                let problem = error.into_problem().map_err(AcquireError::Client)?;
                self.pending = None;
                Err(AcquireError::refused(problem))
            }
        }
    }

    fn unreachable(&mut self) -> AcquireError {
        AcquireError::Unreachable {
            waited: self.begun.elapsed(),
            cause: self.failure.take(),
        }
    }

    fn stop_margin(&self) -> Duration {
        self.options.stop_margin.min(self.lease / STOP_SHARE)
    }

    /// Cancels the pending job. If that fails, its lease expires.
    async fn withdraw(&mut self) {
        let Some(id) = self.pending.take() else {
            return;
        };
        let withdrawn = async {
            if let Some(Ok(Err(error))) = self.launching.join_next().await
                && error.is_refused()
            {
                // Any job with this id belongs to someone else.
                return Err(error);
            }
            withdraw(&self.client, &id).await
        };
        if let Ok(Err(error)) = timeout(WITHDRAW_MAX, withdrawn).await {
            debug!(%error, job = id, "cannot withdraw the job");
        }
    }
}
