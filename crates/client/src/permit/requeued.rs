//! Completes a permit with a report, and waits for the next attempt after a throttle (S67).

use std::future::{Future, pending, ready};

use fermata_api::jobs::{JobState, JobView};

use super::completion::{cancel_next_attempt, completion, send};
use super::task::{PendingPermit, PermitTask};
use super::{CODE_WITHDRAWN, Permit, PermitError};
use crate::endpoints::report::Report;
use crate::error::ClientError;

/// The result of [`Permit::complete_with_report`].
#[derive(Debug)]
#[must_use = "a requeued job that is dropped is cancelled"]
pub enum PermitOutcome {
    /// The job has ended. So does a throttled job that was told to stop or was already requeued 10
    /// times; it never succeeds.
    Ended(Box<JobView>),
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
    /// Like [`Permit::complete_with`], with the attempt's actual cost or a throttle.
    ///
    /// ```no_run
    /// use fermata_client::{Permit, PermitOutcome, Report};
    ///
    /// # async fn call_vendor() -> Report { Report::default() }
    /// # async fn example(mut permit: Permit) -> Result<(), Box<dyn std::error::Error>> {
    /// let job = loop {
    ///     let report = call_vendor().await;
    ///     match permit.complete_with_report(0, None, report).await? {
    ///         PermitOutcome::Ended(job) => break job,
    ///         PermitOutcome::Requeued(requeued) => permit = requeued.wait().await?,
    ///     }
    /// };
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Permit::complete`]. A rejected report is no error: the completion is sent again without
    /// its costs and window, and if necessary without its throttle.
    pub async fn complete_with_report(
        mut self,
        code: i32,
        description: Option<String>,
        report: Report,
    ) -> Result<PermitOutcome, ClientError> {
        let is_throttled = report.throttled.is_some();
        let completed = completion(&self.job, code, description, report);
        // If this future is dropped, the background task reports the result.
        self.ending = Some(completed.clone());
        let outcome = match send(&self.client, &self.job, completed).await {
            Ok(job)
                if is_throttled && matches!(job.state, JobState::Queued | JobState::Starting) =>
            {
                let renewed = self.status.borrow().sent;
                let task = PermitTask::resume(self.client.clone(), job, renewed, self.options);
                let requeued = RequeuedPermit(PendingPermit::spawn(task));
                Ok(PermitOutcome::Requeued(requeued))
            }
            Ok(job) => {
                let ended = cancel_next_attempt(&self.client, job).await;
                ended.map(|job| PermitOutcome::Ended(Box::new(job)))
            }
            Err(error) => Err(error),
        };
        self.release = None;
        outcome
    }
}

impl RequeuedPermit {
    /// Waits for the job's next attempt and returns its permit.
    ///
    /// # Errors
    /// See [`PermitError`]. The job is then cancelled. It is not relaunched if its lease expires.
    pub async fn wait(self) -> Result<Permit, PermitError> {
        self.wait_until(pending()).await
    }

    /// Like [`RequeuedPermit::wait`], but cancels the job when `given_up` resolves.
    ///
    /// # Errors
    /// As [`RequeuedPermit::wait`].
    pub async fn wait_until(
        self,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, PermitError> {
        self.0.wait(given_up).await
    }

    /// Cancels the job and waits for the response. If that fails, the job's lease expires.
    pub async fn cancel(self) {
        if let Ok(permit) = self.wait_until(ready(())).await {
            let _ = permit.complete(CODE_WITHDRAWN).await;
        }
    }
}
