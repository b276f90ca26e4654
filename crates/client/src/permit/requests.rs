//! Builds and sends the requests of one permit.

use std::pin::Pin;
use std::time::Duration;

use fermata_api::bounds::LIMITS_MAX;
use fermata_api::jobs::{AttemptAnswer, CompletionReport, Executor, Job, Launch, Wait};
use fermata_api::limits::{Limit, RetryLimit};
use fermata_api::problem::ErrorCode;
use fermata_api::why::Explanation;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::events::{Problem, ProblemKind, ends_attempt};
use super::orders::Order;
use crate::error::ClientError;
use crate::ids::new_id;
use crate::transport::backoff::{jitter, next_backoff};
use crate::transport::combine::alignment::Alignment;
use crate::transport::denial::Denials;
use crate::transport::{Client, RESPONSE_TIMEOUT_MIN};

/// The duration of each long poll for the start.
const HOLD: Duration = Duration::from_secs(10);
/// The timeout for asking why the job is blocked.
const WHY_MAX: Duration = Duration::from_millis(250);
/// Renewing early leaves time for several failures.
const RENEWALS_PER_LEASE: u32 = 3;

/// A request that is sent when it is polled.
pub(super) type Request = Pin<Box<dyn Future<Output = Result<Reply, ClientError>> + Send>>;

pub(super) enum Reply {
    Job(Box<Job>),
    /// The response to a confirmation or heartbeat, and when that was sent.
    Attempt(AttemptAnswer, Instant),
    /// A withdrawal was not needed.
    NoJob,
}

/// What is known of the latest submission.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Submission {
    NotApplied,
    Unknown,
    Accepted,
}

pub(super) struct PermitRequests {
    /// Pinned to the cluster that may have the job.
    pub(super) client: Client,
    pub(super) id: String,
    /// Whether the caller chose the ID.
    pub(super) has_own_id: bool,
    pub(super) submission: Submission,
    pub(super) lease: Duration,
    launch: Launch,
    alignment: Alignment,
}

impl From<Job> for Reply {
    fn from(job: Job) -> Self {
        Self::Job(Box::new(job))
    }
}

impl PermitRequests {
    pub(super) fn new(client: Client, mut launch: Launch, lease_s: u64) -> Self {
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
            alignment: client.alignment(),
            client,
            id: launch.id.clone().unwrap_or_default(),
            has_own_id: launch.id.is_some(),
            submission: Submission::NotApplied,
            lease: Duration::from_secs(lease_s),
            launch,
        }
    }

    /// Makes the next submission that of a new job, in the client's current cluster.
    pub(super) fn begin_job(&mut self) {
        if !self.has_own_id {
            self.id = new_id();
            self.launch.id = Some(self.id.clone());
        }
        (self.client, self.submission) = (self.client.pinned(), Submission::NotApplied);
    }

    pub(super) fn submit(&self) -> Request {
        let submit = self.client.submit_launch(self.launch.clone());
        if self.submission == Submission::Accepted {
            return Box::pin(async move { submit.repeat().await.map(Reply::from) });
        }
        Box::pin(async move { submit.send().await.map(Reply::from) })
    }

    pub(super) fn note_submission(&mut self, result: &Result<Reply, ClientError>) {
        match result {
            Ok(Reply::Job(job)) => {
                self.id.clone_from(&job.id);
                self.submission = Submission::Accepted;
            }
            Err(ClientError::Unknown { .. } | ClientError::Unexpected { .. })
                if self.submission == Submission::NotApplied =>
            {
                self.submission = Submission::Unknown;
            }
            _ => {}
        }
    }

    /// Removes `confirm_immediate` if the event has a start action. That rejection does not use up the ID.
    pub(super) fn drops_confirm(&mut self, error: &ClientError) -> bool {
        let is_invalid = error
            .problem()
            .is_some_and(|it| it.field.as_deref() == Some("confirm"));
        is_invalid && std::mem::take(&mut self.launch.confirm_immediate)
    }

    /// One long poll, after which the job may still be waiting.
    pub(super) fn watch(&self, is_failing: bool) -> Request {
        let (client, id) = (self.client.clone(), self.id.clone());
        Box::pin(async move {
            let waited = if is_failing {
                // Only a wait that times out shows that the cluster is reachable again.
                client
                    .wait_for_job(id, Wait::Start)
                    .timeout(HOLD)
                    .send()
                    .await
            } else {
                client.poll_start(&id, HOLD).await
            };
            waited.map(Reply::from)
        })
    }

    /// Also renews the lease meanwhile, because the event's start action may outlast it.
    pub(super) fn confirm(&self, attempt: u32, renewed_at: Instant, sent_at: Instant) -> Request {
        let (client, id, lease) = (self.client.clone(), self.id.clone(), self.lease);
        Box::pin(async move {
            let renew = async {
                let mut last = renewed_at;
                loop {
                    sleep_until(last + lease / RENEWALS_PER_LEASE).await;
                    last = Instant::now();
                    // The confirmation reports any failure.
                    let _ = heartbeat(&client, &id, None, lease).await;
                }
            };
            tokio::select! {
                answer = client.confirm_job(&id, attempt) => Ok(Reply::Attempt(answer?, sent_at)),
                never = renew => never,
            }
        })
    }

    pub(super) fn renewal_time(&self, since: Instant) -> Instant {
        let interval = self.lease / RENEWALS_PER_LEASE;
        self.alignment.next(&self.client, since, interval)
    }

    pub(super) fn heartbeat(&self, attempt: Option<u32>, after: Duration) -> Request {
        let (client, id, lease) = (self.client.clone(), self.id.clone(), self.lease);
        Box::pin(async move {
            if !after.is_zero() {
                sleep(after).await;
            }
            heartbeat(&client, &id, attempt, lease).await
        })
    }

    pub(super) fn complete(&self, report: CompletionReport) -> Request {
        let (client, id) = (self.client.clone(), self.id.clone());
        Box::pin(async move { client.send_completion(&id, &report).await.map(Reply::from) })
    }

    /// `unanswered` is the submission, if it is still in flight.
    pub(super) fn withdraw(&self, unanswered: Option<Request>) -> Request {
        let (client, id, submission) = (self.client.clone(), self.id.clone(), self.submission);
        // With the quota, the leader also stops a submission that is still on its way.
        let quota = self.launch.quota.clone();
        let quota = quota.filter(|_| submission != Submission::Accepted);
        // Otherwise the withdrawal could find no job, or one of someone else with this ID.
        let may_overtake =
            submission == Submission::Accepted || (quota.is_some() && !self.has_own_id);
        let mut may_exist = submission != Submission::NotApplied;
        Box::pin(async move {
            match unanswered {
                Some(_) if may_overtake => may_exist = true,
                Some(submit) => match submit.await {
                    Err(ClientError::Refused(_)) => may_exist = false,
                    Err(ClientError::Unavailable { .. }) => {}
                    _ => may_exist = true,
                },
                None => {}
            }
            if !may_exist {
                return Ok(Reply::NoJob);
            }
            client.withdraw_job(&id, quota).await.map(Reply::from)
        })
    }

    /// Describes the failure of an order's request to the machine, without the job.
    pub(super) fn problem(&self, order: &Order, error: &ClientError) -> Problem {
        let is_submission = matches!(order, Order::Submit { .. } | Order::Resubmit);
        let has_ended = || error.job().is_some_and(|job| job.state.is_final());
        let kind = if self.client.is_orphaned() {
            ProblemKind::Replaced
        } else if error.cause().is_some() {
            ProblemKind::Unavailable
        } else if is_submission && (self.submission == Submission::NotApplied || has_ended()) {
            ProblemKind::Limited
        } else {
            ProblemKind::Rejected
        };
        Problem {
            status: error.code().map(ErrorCode::status),
            code: error.code(),
            ..Problem::new(kind)
        }
    }

    /// Asks why the job is blocked, with a short timeout.
    pub(super) async fn why(&self) -> Option<Box<Explanation>> {
        let why = timeout(WHY_MAX, self.client.explain_job(&self.id)).await;
        why.ok()?.ok().map(Box::new)
    }
}

/// Retries for half of the renewal interval. It does so itself, because the lease counts from the attempt that succeeds.
async fn heartbeat(
    client: &Client,
    id: &str,
    attempt: Option<u32>,
    lease: Duration,
) -> Result<Reply, ClientError> {
    let patience = lease / (2 * RENEWALS_PER_LEASE);
    let answer_timeout = client
        .options()
        .answer_timeout
        .min(patience)
        .max(RESPONSE_TIMEOUT_MIN);
    let (begun, mut pause, mut denials) = (Instant::now(), Duration::ZERO, Denials::default());
    loop {
        let sent_at = Instant::now();
        let error = match client.heartbeat_once(id, attempt, answer_timeout).await {
            Ok(answer) => return Ok(Reply::Attempt(answer, sent_at)),
            Err(error) => error,
        };
        let is_definite = error.code().is_some_and(ends_attempt) || client.is_orphaned();
        let is_late = !error.is_denial() && begun.elapsed() >= patience;
        if is_definite || is_late || denials.record(&error) {
            return Err(error);
        }
        pause = next_backoff(pause);
        sleep(jitter(pause)).await;
    }
}
