//! The children of a job, and the results of a workflow's steps (S240–S245).

use fermata_api::children::{ChildrenQuery, SpawnRequest, StepResults};
use fermata_api::jobs::Job;
use fermata_api::query::Page;
use fermata_api::routes;
use http::Method;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Children and steps.
impl Client {
    /// Adds children to an active attempt of a worker. It is safe to repeat. An executor uses
    /// [`Run::spawn`](crate::worker::Run::spawn), which also counts them for the completion.
    ///
    /// # Errors
    /// Codes include `stale_attempt`, `event_missing` and `cluster_full`.
    pub async fn spawn_children(&self, id: &str, part: &SpawnRequest) -> Result<(), ClientError> {
        let call = ApiRequest::new(Method::POST, routes::path(routes::JOB_CHILDREN, id));
        self.send(&call.json(part)?).await?.accepted()
    }

    /// Returns a page of a job's children with their params and values, in the order of spawning.
    ///
    /// # Errors
    /// The job is unknown, or its children are no longer retained.
    pub async fn list_children(
        &self,
        id: &str,
        query: &ChildrenQuery,
    ) -> Result<Page<Job>, ClientError> {
        self.page(&routes::path(routes::JOB_CHILDREN, id), query)
            .await
    }

    /// Returns the results of a run's steps, or of the steps that a step comes after.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn step_results(&self, id: &str) -> Result<StepResults, ClientError> {
        self.get(routes::path(routes::JOB_STEPS, id)).await
    }
}
