//! Confirming, renewing and completing an attempt that the caller executes.

use std::time::Duration;

use fermata_api::jobs::{
    AttemptAnswer, CompletionReport, HeartbeatRequest, Job, StartedRequest, WithdrawRequest,
};
use fermata_api::quotas::Throttled;
use fermata_api::routes;
use fermata_api::vendor::VendorReading;
use http::Method;

use super::submit::log_warnings;
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// The result of an attempt, from [`Client::complete_job`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct CompleteBuilder {
    client: Client,
    id: String,
    completion: CompletionReport,
}

/// Attempts. A [permit](crate::permit) sends these requests for you.
impl Client {
    /// Confirms an attempt (S13). Execute it only after this succeeds.
    ///
    /// # Errors
    /// Codes include `unknown_job`, `stale_attempt` and `final`.
    pub async fn confirm_job(&self, id: &str, attempt: u32) -> Result<AttemptAnswer, ClientError> {
        let target = routes::path(routes::JOB_STARTED, id);
        self.post(target, &StartedRequest { attempt }).await
    }

    /// Renews the caller's lease, which counts from before this call (S41).
    ///
    /// # Errors
    /// Codes include `unknown_job`, `stale_attempt` and `final`.
    pub async fn renew_lease(
        &self,
        id: &str,
        attempt: Option<u32>,
    ) -> Result<AttemptAnswer, ClientError> {
        let target = routes::path(routes::JOB_HEARTBEAT, id);
        self.post_combinable(target, &HeartbeatRequest { attempt })
            .await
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
            .renewal()
            .combinable();
        self.send_once(&call, answer_timeout).await?.value()
    }

    /// Prepares to report an attempt's exit code, where 0 is success.
    pub fn complete_job(&self, id: impl Into<String>, attempt: u32, code: i32) -> CompleteBuilder {
        CompleteBuilder {
            client: self.clone(),
            id: id.into(),
            completion: CompletionReport::new(attempt, code),
        }
    }

    pub(crate) async fn send_completion(
        &self,
        id: &str,
        completion: &CompletionReport,
    ) -> Result<Job, ClientError> {
        let target = routes::path(routes::JOB_COMPLETED, id);
        self.post_combinable(target, completion)
            .await
            .inspect(log_warnings)
    }

    /// Ends a permit whose current attempt no one executes, and returns its cost.
    pub(crate) async fn withdraw_job(
        &self,
        id: &str,
        quota: Option<String>,
    ) -> Result<Job, ClientError> {
        let mut request = WithdrawRequest::default();
        request.quota = quota;
        self.post_combinable(routes::path(routes::JOB_WITHDRAW, id), &request)
            .await
    }
}

impl CompleteBuilder {
    /// Describes the result in at most [`fermata_api::bounds::DESCRIPTION_BYTES_MAX`] bytes.
    pub fn description(mut self, description: impl Into<String>) -> Self {
        self.completion.description = Some(description.into());
        self
    }

    /// Sets the actual cost for a quota's unit, or a window such as `rate:KEY` (S65).
    pub fn cost(mut self, window: impl Into<String>, units: u64) -> Self {
        self.completion.cost.insert(window.into(), units);
        self
    }

    /// Reports that the attempt was throttled, which requeues the job (S67).
    pub fn throttled(mut self, throttled: Throttled) -> Self {
        self.completion.throttled = Some(throttled);
        self
    }

    /// Ends the job with this attempt, even if it has retries left or was throttled (S188).
    pub fn without_retry(mut self) -> Self {
        self.completion.retry = Some(false);
        self
    }

    /// Adds a limit from the vendor's response, for a quota with `follow_vendor`.
    pub fn vendor(mut self, reading: VendorReading) -> Self {
        self.completion.vendor.push(reading);
        self
    }

    /// Reports the result and returns the job.
    ///
    /// # Errors
    /// Codes include `unknown_job`, `stale_attempt` and `not_active`. After `invalid_request`, for
    /// example for a window that the job does not use, the attempt is still active. A throttled
    /// completion that is retried after a lost response gets `stale_attempt`.
    pub async fn send(self) -> Result<Job, ClientError> {
        self.client
            .send_completion(&self.id, &self.completion)
            .await
    }
}
