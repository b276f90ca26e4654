//! The released methods for permits.

use std::future::{Future, pending};

use fermata_api::extended::ExtendedLaunch;
use fermata_api::jobs::{JobView, LaunchRequest};

use super::{PermitError, reboxed, released, released_error};
use crate::endpoints::report::Report;
use crate::error::ClientError;
use crate::permit::{FinishBuilder, Finished, Permit, PermitOptions, RequeuedPermit};
use crate::transport::Client;

/// The result of [`Permit::complete_with_report`].
#[deprecated(since = "0.3.0", note = "use `Finished`")]
#[derive(Debug)]
#[must_use = "a requeued job that is dropped is cancelled"]
pub enum PermitOutcome {
    /// The job has ended.
    Ended(Box<JobView>),
    /// The job was throttled and waits for its next attempt.
    Requeued(RequeuedPermit),
}

/// Deprecated methods for permits.
impl Client {
    /// Acquires a permit.
    #[deprecated(since = "0.3.0", note = "use `submit(..).permit()`")]
    pub async fn permit(&self, launch: LaunchRequest) -> Result<Permit, PermitError> {
        self.permit_with(launch, PermitOptions::default()).await
    }

    /// Like [`Client::permit`], with options.
    #[deprecated(since = "0.3.0", note = "use `submit(..).permit()`")]
    pub async fn permit_with(
        &self,
        launch: LaunchRequest,
        options: PermitOptions,
    ) -> Result<Permit, PermitError> {
        self.permit_until(launch, options, pending()).await
    }

    /// Like [`Client::permit_with`], but stops waiting when `given_up` resolves.
    #[deprecated(since = "0.3.0", note = "use `submit(..).permit()`")]
    pub async fn permit_until(
        &self,
        launch: LaunchRequest,
        options: PermitOptions,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, PermitError> {
        self.permit_until_extended(launch.into(), options, given_up)
            .await
    }

    /// Like [`Client::permit_with`], with costs and a tenant.
    #[deprecated(since = "0.3.0", note = "use `submit(..).permit()`")]
    pub async fn permit_extended(
        &self,
        launch: ExtendedLaunch,
        options: PermitOptions,
    ) -> Result<Permit, PermitError> {
        self.permit_until_extended(launch, options, pending()).await
    }

    /// Like [`Client::permit_until`], with costs and a tenant.
    #[deprecated(since = "0.3.0", note = "use `submit(..).permit()`")]
    pub async fn permit_until_extended(
        &self,
        launch: ExtendedLaunch,
        options: PermitOptions,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, PermitError> {
        let request = self.submit_launch(launch.into()).permit().options(options);
        request
            .acquire_until(given_up)
            .await
            .map_err(PermitError::new)
    }
}

/// Deprecated methods.
impl Permit {
    /// Returns the job as of its start.
    #[deprecated(since = "0.3.0", note = "use `started_job`")]
    #[must_use]
    pub fn job(&self) -> &JobView {
        self.released_job
            .get_or_init(|| reboxed(self.started_job().clone()))
    }

    /// Completes the job with `code` and returns its final state.
    #[deprecated(since = "0.3.0", note = "use `finish`")]
    pub async fn complete(self, code: i32) -> Result<JobView, ClientError> {
        self.complete_with(code, None).await
    }

    /// Like [`Permit::complete`], with a description.
    #[deprecated(since = "0.3.0", note = "use `finish`")]
    pub async fn complete_with(
        self,
        code: i32,
        description: Option<String>,
    ) -> Result<JobView, ClientError> {
        released(self.finish_with(code, description).send().await)
    }

    /// Like [`Permit::complete_with`], with the attempt's actual cost or a throttle.
    #[deprecated(since = "0.3.0", note = "use `finish(..).send_or_requeue()`")]
    pub async fn complete_with_report(
        self,
        code: i32,
        description: Option<String>,
        report: Report,
    ) -> Result<PermitOutcome, ClientError> {
        let request = self.finish_with(code, description).report(report);
        Ok(
            match request.send_or_requeue().await.map_err(released_error)? {
                Finished::Ended(job) => PermitOutcome::Ended(reboxed(*job)),
                Finished::Requeued(requeued) => PermitOutcome::Requeued(requeued),
            },
        )
    }

    fn finish_with(self, code: i32, description: Option<String>) -> FinishBuilder {
        match description {
            Some(description) => self.finish(code).description(description),
            None => self.finish(code),
        }
    }
}

/// Deprecated methods.
impl RequeuedPermit {
    /// Waits for the job's next attempt and returns its permit.
    #[deprecated(since = "0.3.0", note = "use `acquire`")]
    pub async fn wait(self) -> Result<Permit, PermitError> {
        self.wait_until(pending()).await
    }

    /// Like [`RequeuedPermit::wait`], but cancels the job when `given_up` resolves.
    #[deprecated(since = "0.3.0", note = "use `acquire_until`")]
    pub async fn wait_until(
        self,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, PermitError> {
        self.acquire_until(given_up).await.map_err(PermitError::new)
    }
}
