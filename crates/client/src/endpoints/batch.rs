//! Sends several submissions in one request.

use fermata_api::jobs::{Batch, BatchResponse, Launch};
use fermata_api::routes;
use fermata_api::why::DryRunResponse;
use http::Method;

use super::repeats::Submission;
use crate::error::ClientError;
use crate::ids::{has_generated_id, with_id};
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Jobs to submit together, from [`Client::submit_batch`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct BatchBuilder {
    client: Client,
    launches: Vec<Launch>,
    has_generated_ids: bool,
}

impl Client {
    /// Prepares to submit jobs in order. Those without an `id` get one when they are sent.
    ///
    /// A batch is limited to [`fermata_api::bounds::BATCH_JOBS_MAX`] jobs and
    /// [`fermata_api::bounds::BODY_BYTES_MAX`] bytes. Use [`crate::split_batches`] for more.
    pub fn submit_batch(&self, launches: Vec<Launch>) -> BatchBuilder {
        BatchBuilder {
            client: self.clone(),
            launches,
            has_generated_ids: false,
        }
    }
}

impl BatchBuilder {
    /// Says that the caller generated all ids, only to make its retries safe (S220).
    #[doc(hidden)]
    pub fn generated_ids(mut self, are_generated: bool) -> Self {
        self.has_generated_ids = are_generated;
        self
    }

    /// Submits the jobs.
    ///
    /// # Errors
    /// See [`ClientError`]. Errors of individual jobs are in their results.
    pub async fn send(self) -> Result<BatchResponse, ClientError> {
        let batch: Batch = self.launches.into_iter().map(with_id).collect();
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&batch)?;
        let are_generated = self.has_generated_ids || batch.jobs.iter().all(has_generated_id);
        let (call, submission) = (
            call.with_ids(are_generated),
            Submission::begin(are_generated),
        );
        let sent = self.client.send(&call).await;
        let ids = batch.jobs.into_iter().filter_map(|launch| launch.id);
        let response = sent.map_err(|error| error.of_launch(ids))?;
        let mut batch: BatchResponse = response.value()?;
        for result in &mut batch.results {
            if let Some(job) = &mut result.job {
                submission.check(job, &response);
            }
            if let Some(problem) = &mut result.problem {
                submission.check_rejected(problem, &response);
            }
        }
        Ok(batch)
    }

    /// Predicts the outcome of each submission, given the capacity that earlier ones would use.
    ///
    /// # Errors
    /// See [`ClientError`]. Errors of individual jobs are in their results.
    pub async fn dry_run(self) -> Result<DryRunResponse, ClientError> {
        let batch: Batch = self.launches.into_iter().map(with_id).collect();
        self.client.predict(&batch).await
    }
}
