//! Dry runs and explanations of why a job waits. These are read-only and safe to retry.

use fermata_api::extended::{ExtendedBatch, ExtendedDryRunAnswer, ExtendedLaunch, ExtendedWhy};
use fermata_api::jobs::{LaunchQuery, LaunchRequest};
use fermata_api::routes;
use fermata_api::why::{DryRunAnswer, WhyView};
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::query_string;
use crate::batches::with_id;
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

impl Client {
    /// Predicts the outcome of a launch without consuming capacity or an id.
    ///
    /// # Errors
    /// The error that would reject the launch, such as `event_missing`. A predicted abort is a
    /// successful result.
    pub async fn dry_run(&self, launch: LaunchRequest) -> Result<WhyView, ClientError> {
        self.predict(&with_id(launch)).await
    }

    /// Like [`Client::dry_run`], with costs and a tenant.
    ///
    /// # Errors
    /// As [`Client::dry_run`].
    pub async fn dry_run_extended(
        &self,
        launch: ExtendedLaunch,
    ) -> Result<ExtendedWhy, ClientError> {
        self.predict(&with_id(launch)).await
    }

    /// Predicts the outcome of a batch of up to [`fermata_api::bounds::BATCH_JOBS_MAX`] launches.
    /// Each sees the capacity that earlier ones would use.
    ///
    /// # Errors
    /// See [`ClientError`]. Errors of individual jobs are in their results.
    pub async fn dry_run_batch(
        &self,
        launches: Vec<LaunchRequest>,
    ) -> Result<DryRunAnswer, ClientError> {
        let batch: ExtendedBatch = launches.into_iter().map(with_id).collect();
        self.predict(&batch).await
    }

    /// Like [`Client::dry_run_batch`], with costs and tenants.
    ///
    /// # Errors
    /// As [`Client::dry_run_batch`].
    pub async fn dry_run_batch_extended(
        &self,
        launches: Vec<ExtendedLaunch>,
    ) -> Result<ExtendedDryRunAnswer, ClientError> {
        let batch: ExtendedBatch = launches.into_iter().map(with_id).collect();
        self.predict(&batch).await
    }

    /// Explains why a job is waiting, with the state of each gate.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn why(&self, id: &str) -> Result<WhyView, ClientError> {
        self.get(routes::path(routes::JOB_WHY, id)).await
    }

    /// Like [`Client::why`], with the tenant and each rate's cost, backoff and reservation.
    ///
    /// # Errors
    /// As [`Client::why`].
    pub async fn why_extended(&self, id: &str) -> Result<ExtendedWhy, ClientError> {
        self.get(routes::path(routes::JOB_WHY, id)).await
    }

    async fn predict<T: DeserializeOwned>(&self, body: &impl Serialize) -> Result<T, ClientError> {
        let call = ApiRequest::new(Method::POST, dry_run()?)
            .read_only()
            .json(body)?;
        self.send(&call).await?.value()
    }
}

fn dry_run() -> Result<String, ClientError> {
    let query = LaunchQuery {
        dry_run: Some(true),
        ..LaunchQuery::default()
    };
    Ok(format!("{}{}", routes::JOBS, query_string(&query)?))
}
