//! Launching, reading and completing jobs.

use std::time::Duration;

use fermata_api::extended::{
    ExtendedBatch, ExtendedBatchAnswer, ExtendedCompletedRequest, ExtendedJob, ExtendedLaunch,
};
use fermata_api::jobs::{
    AbortReason, AttemptAnswer, BatchAnswer, CompletedRequest, HeartbeatRequest, JobView,
    JobsQuery, LaunchRequest, StartedRequest,
};
use fermata_api::query::Page;
use fermata_api::routes;
use http::Method;
use serde::de::DeserializeOwned;

use crate::batches::with_id;
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Jobs.
impl Client {
    /// Launches one job. Assigns an `id` if there is none, so that retries are safe.
    ///
    /// # Errors
    /// Codes include `rate_limited`, `concurrency_limited`, `queue_full` and `no_server` if the job
    /// was aborted immediately. The problem then contains the job.
    pub async fn launch(&self, launch: LaunchRequest) -> Result<JobView, ClientError> {
        let job = self.launch_extended(launch.into()).await?;
        Ok(job.into_base())
    }

    /// Like [`Client::launch`], with costs and a tenant.
    ///
    /// # Errors
    /// As [`Client::launch`].
    pub async fn launch_extended(
        &self,
        launch: ExtendedLaunch,
    ) -> Result<ExtendedJob, ClientError> {
        let launch = with_id(launch);
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&launch)?;
        let sent = self.send(&call).await;
        sent.map_err(|error| error.of_launch(launch.base.id))?
            .value()
    }

    /// Launches jobs in order, assigning an `id` to those without one.
    ///
    /// A batch is limited to [`fermata_api::bounds::BATCH_JOBS_MAX`] jobs and
    /// [`fermata_api::bounds::BODY_BYTES_MAX`] bytes. Use [`crate::batches()`] to split larger
    /// ones.
    ///
    /// # Errors
    /// See [`ClientError`]. Errors of individual jobs are in their results.
    pub async fn launch_batch(
        &self,
        launches: Vec<LaunchRequest>,
    ) -> Result<BatchAnswer, ClientError> {
        self.send_batch(launches.into_iter().map(with_id).collect())
            .await
    }

    /// Like [`Client::launch_batch`], with costs and tenants. Use [`crate::batches_extended`] to
    /// split larger batches.
    ///
    /// # Errors
    /// As [`Client::launch_batch`].
    pub async fn launch_batch_extended(
        &self,
        launches: Vec<ExtendedLaunch>,
    ) -> Result<ExtendedBatchAnswer, ClientError> {
        self.send_batch(launches.into_iter().map(with_id).collect())
            .await
    }

    async fn send_batch<T: DeserializeOwned>(
        &self,
        batch: ExtendedBatch,
    ) -> Result<T, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&batch)?;
        let sent = self.send(&call).await;
        let ids = batch.jobs.into_iter().filter_map(|launch| launch.base.id);
        sent.map_err(|error| error.of_launch(ids))?.value()
    }

    /// Returns a job.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn job(&self, id: &str) -> Result<JobView, ClientError> {
        self.get(routes::path(routes::JOB, id)).await
    }

    /// Like [`Client::job`], with the job's costs and tenant.
    ///
    /// # Errors
    /// As [`Client::job`].
    pub async fn job_extended(&self, id: &str) -> Result<ExtendedJob, ClientError> {
        self.get(routes::path(routes::JOB, id)).await
    }

    /// Returns a page of matching jobs.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn jobs(&self, query: &JobsQuery) -> Result<Page<JobView>, ClientError> {
        self.page(routes::JOBS, query).await
    }

    /// Like [`Client::jobs`], with each job's costs and tenant.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn jobs_extended(&self, query: &JobsQuery) -> Result<Page<ExtendedJob>, ClientError> {
        self.page(routes::JOBS, query).await
    }

    /// Cancels a job. Also succeeds if the job was already cancelled, since an earlier response may
    /// have been lost.
    ///
    /// # Errors
    /// Codes include `unknown_job`, and `final` if the job ended in another way.
    pub async fn cancel(&self, id: &str) -> Result<JobView, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::path(routes::JOB_CANCEL, id));
        let answer = self.send(&call).await?;
        let refused = match answer.value() {
            Err(ClientError::Refused(problem)) => problem,
            cancelled => return cancelled,
        };
        let cancelled = |job: &JobView| job.reason == Some(AbortReason::Cancelled);
        match &refused.job {
            Some(job) if cancelled(job) => Ok(JobView::clone(job)),
            _ => Err(ClientError::Refused(refused)),
        }
    }

    /// Confirms an attempt (S13). Execute it only after this succeeds.
    ///
    /// # Errors
    /// Codes include `unknown_job`, `stale_attempt` and `final`.
    pub async fn started(&self, id: &str, attempt: u32) -> Result<AttemptAnswer, ClientError> {
        let target = routes::path(routes::JOB_STARTED, id);
        self.post(target, &StartedRequest { attempt }).await
    }

    /// Renews the caller's lease, which counts from before this call (S41).
    ///
    /// # Errors
    /// Codes include `unknown_job`, `stale_attempt` and `final`.
    pub async fn heartbeat(
        &self,
        id: &str,
        attempt: Option<u32>,
    ) -> Result<AttemptAnswer, ClientError> {
        let target = routes::path(routes::JOB_HEARTBEAT, id);
        self.post(target, &HeartbeatRequest { attempt }).await
    }

    /// Sends one heartbeat without retries, so that the caller knows when the renewal was sent.
    pub(crate) async fn heartbeat_once(
        &self,
        id: &str,
        attempt: Option<u32>,
        answer_timeout: Duration,
    ) -> Result<AttemptAnswer, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::path(routes::JOB_HEARTBEAT, id))
            .json(&HeartbeatRequest { attempt })?
            .renewal();
        self.send_once(&call, answer_timeout).await?.value()
    }

    /// Reports the result of an attempt.
    ///
    /// # Errors
    /// Codes include `unknown_job`, `stale_attempt` and `not_active`.
    pub async fn completed(
        &self,
        id: &str,
        completed: &CompletedRequest,
    ) -> Result<JobView, ClientError> {
        self.post(routes::path(routes::JOB_COMPLETED, id), completed)
            .await
    }

    /// Like [`Client::completed`], with the actual cost or a throttle (S65, S67).
    ///
    /// # Errors
    /// As [`Client::completed`]. After `invalid_request`, for example for a window that the job
    /// does not use, the attempt is still active. A throttled completion that is retried after a
    /// lost response gets `stale_attempt`.
    pub async fn completed_extended(
        &self,
        id: &str,
        completed: &ExtendedCompletedRequest,
    ) -> Result<ExtendedJob, ClientError> {
        self.post(routes::path(routes::JOB_COMPLETED, id), completed)
            .await
    }
}
