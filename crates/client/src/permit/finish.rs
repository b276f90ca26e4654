//! Finishes a permit, and waits for the next attempt after a throttle (S67).

use std::future::{Future, pending, ready};
use std::time::Duration;

use fermata_api::bounds::DESCRIPTION_BYTES_MAX;
use fermata_api::description::tail;
use fermata_api::jobs::{CompletionReport, Job};
use fermata_api::quotas::Throttled;
use tokio::sync::oneshot;

use super::caller::{Completed, PendingPermit, Release};
use super::{AcquireError, CODE_WITHDRAWN, Permit};
use crate::endpoints::report::Report;
use crate::error::ClientError;

/// The result of a permit's work, from [`Permit::finish`]. Dropping it drops the permit.
///
/// An invalid cost or throttle is no error: the cluster ignores or repairs it, and its warning is logged.
#[derive(Debug)]
#[must_use = "the job fails unless the result is sent"]
pub struct FinishBuilder {
    permit: Permit,
    code: i32,
    description: Option<String>,
    report: Report,
}

/// The result of [`FinishBuilder::send_or_requeue`]. It is exhaustive because a caller must handle
/// every case.
#[derive(Debug)]
#[must_use = "a requeued job that is dropped is cancelled"]
pub enum Finished {
    /// The job has ended. So does a throttled job that was told to stop or was already requeued 10
    /// times; it never succeeds.
    Ended(Box<Job>),
    /// The job was throttled and waits for its next attempt.
    Requeued(RequeuedPermit),
}

/// A throttled job that is back in its queue. Its lease is renewed in the background.
///
/// The permit's [options](super::PermitOptions) apply to this wait again. Dropping it cancels the
/// job in the background.
#[derive(Debug)]
#[must_use = "a requeued job that is dropped is cancelled"]
pub struct RequeuedPermit(PendingPermit);

impl Permit {
    /// Prepares to complete the job with `code`, where 0 is success.
    pub fn finish(self, code: i32) -> FinishBuilder {
        FinishBuilder {
            permit: self,
            code,
            description: None,
            report: Report::default(),
        }
    }
}

impl FinishBuilder {
    /// Describes the result. Beyond [`fermata_api::bounds::DESCRIPTION_BYTES_MAX`] bytes, a mark
    /// replaces the beginning.
    pub fn description(mut self, description: impl Into<String>) -> Self {
        self.description = Some(description.into());
        self
    }

    /// Sets the actual cost for a quota's unit, or a window such as `rate:KEY` (S65).
    pub fn cost(self, window: impl Into<String>, units: u64) -> Self {
        self.report(Report::default().with_cost(window, units))
    }

    /// Reports that the attempt was throttled (S67). To try again, use
    /// [`send_or_requeue`](Self::send_or_requeue).
    pub fn throttled(self, throttled: Throttled) -> Self {
        self.report(Report::default().with_throttle(throttled))
    }

    /// Like [`throttled`](Self::throttled), for all of the job's windows. Rounded up to seconds.
    pub fn throttled_for(self, pause: Duration) -> Self {
        self.report(Report::default().with_throttle_for(pause))
    }

    /// Ends the job with this attempt, even if it has retries left or was throttled (S188).
    pub fn without_retry(self) -> Self {
        self.report(Report::default().without_retry())
    }

    /// [Merges](Report::merge) a report into the result.
    pub fn report(mut self, report: Report) -> Self {
        self.report.merge(report);
        self
    }

    /// Completes the job and returns its final state, which also shows whether the permit was lost.
    /// Cancels the job if it was requeued. Retries until the client's deadline.
    ///
    /// # Errors
    /// Codes include `stale_attempt` and `unknown_job` if the permit was lost. If the cluster is
    /// unreachable, the slot is freed when the lease expires.
    pub async fn send(self) -> Result<Job, ClientError> {
        Ok(*self.complete(false).await?.job)
    }

    /// Like [`send`](Self::send), but keeps a job that a throttle has requeued.
    ///
    /// ```no_run
    /// use fermata_client::{Finished, Permit, Report};
    ///
    /// # async fn call_vendor() -> Report { Report::default() }
    /// # async fn example(mut permit: Permit) -> Result<(), Box<dyn std::error::Error>> {
    /// let job = loop {
    ///     let report = call_vendor().await;
    ///     match permit.finish(0).report(report).send_or_requeue().await? {
    ///         Finished::Ended(job) => break job,
    ///         Finished::Requeued(requeued) => permit = requeued.acquire().await?,
    ///     }
    /// };
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`send`](Self::send).
    pub async fn send_or_requeue(self) -> Result<Finished, ClientError> {
        let Completed { job, next } = self.complete(true).await?;
        Ok(match next {
            Some(next) => Finished::Requeued(RequeuedPermit(next)),
            None => Finished::Ended(job),
        })
    }

    /// The background task sends the completion, so it goes on if this future is dropped.
    async fn complete(self, may_requeue: bool) -> Result<Completed, ClientError> {
        let mut permit = self.permit;
        let given = self.report.sanitized(&permit.job.id, self.code);
        let mut report = Box::new(CompletionReport::new(permit.job.attempt, self.code));
        report.description = self
            .description
            .map(|text| tail(text, DESCRIPTION_BYTES_MAX));
        // An invalid detail must not keep the slot taken.
        report.lenient = !given.cost.is_empty() || given.throttled.is_some();
        (report.cost, report.throttled, report.retry) = (given.cost, given.throttled, given.retry);
        (report.value, report.value_error) = (given.value, given.value_error);
        let (reply, replied) = oneshot::channel();
        let release = Release {
            report: report.clone(),
            may_requeue,
            reply: Some(reply),
        };
        if let Some(driver) = permit.release.take()
            && driver.send(release).is_ok()
            && let Ok(result) = replied.await
        {
            return result;
        }
        // The runtime that acquired the permit has shut down.
        let job = permit
            .client
            .send_completion(&permit.job.id, &report)
            .await?;
        Ok(Completed {
            job: Box::new(job),
            next: None,
        })
    }
}

impl RequeuedPermit {
    /// Waits for the job's next attempt and returns its permit.
    ///
    /// # Errors
    /// See [`AcquireError`]. The job is then cancelled. It is not resubmitted if its lease expires.
    pub async fn acquire(self) -> Result<Permit, AcquireError> {
        self.acquire_until(pending()).await
    }

    /// Like [`RequeuedPermit::acquire`], but cancels the job when `cancelled` resolves.
    ///
    /// # Errors
    /// As [`RequeuedPermit::acquire`].
    pub async fn acquire_until(
        self,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Permit, AcquireError> {
        self.0.wait(cancelled).await
    }

    /// Cancels the job and waits for the response. If that fails, the job's lease expires.
    pub async fn cancel(self) {
        if let Ok(permit) = self.acquire_until(ready(())).await {
            let _ = permit.finish(CODE_WITHDRAWN).send().await;
        }
    }
}
