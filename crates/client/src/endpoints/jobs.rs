//! Reading, listing, promoting, cancelling and rerunning jobs.

use fermata_api::jobs::{
    AbortReason, CancelOptions, Job, JobResult, JobSearch, JobState, JobsQuery, Priority,
    PromoteOptions,
};
use fermata_api::query::{Consistency, Page};
use fermata_api::routes;
use fermata_api::time::Timestamp;
use fermata_api::why::Explanation;
use http::Method;

use super::submit::log_warnings;
use crate::error::ClientError;
use crate::transport::request::ApiRequest;
use crate::transport::{ApiResponse, Client};

/// A request for a page of jobs, from [`Client::list_jobs`]. A job must match all filters.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is sent"]
pub struct ListJobsBuilder {
    client: Client,
    query: JobSearch,
}

/// Jobs.
impl Client {
    /// Returns a job.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn get_job(&self, id: &str) -> Result<Job, ClientError> {
        self.get(routes::path(routes::JOB, id)).await
    }

    /// Prepares to list jobs.
    pub fn list_jobs(&self) -> ListJobsBuilder {
        ListJobsBuilder {
            client: self.clone(),
            query: JobSearch::default(),
        }
    }

    /// Explains why a job is waiting, with the state of each gate.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn explain_job(&self, id: &str) -> Result<Explanation, ClientError> {
        self.get(routes::path(routes::JOB_WHY, id)).await
    }

    /// Reruns a worker job that failed or was aborted, and returns the new job. A repeat returns the
    /// same one (S100).
    ///
    /// # Errors
    /// Codes include `unknown_job`, and `final` if an earlier rerun is no longer retained. After
    /// `queue_full`, `rate_limited` and the like, the job can be retried later.
    pub async fn retry_job(&self, id: &str) -> Result<Job, ClientError> {
        rerun_in(&self.send(&rerun_request(id)).await?)
    }

    /// Like [`Self::retry_job`] for up to [`fermata_api::batch::REQUESTS_MAX`] jobs, in their order and in one request.
    ///
    /// # Errors
    /// The cluster cannot be reached. Errors of individual jobs are in their results.
    pub async fn retry_jobs(
        &self,
        ids: &[String],
    ) -> Result<Vec<Result<Job, ClientError>>, ClientError> {
        let calls = Vec::from_iter(ids.iter().map(|id| rerun_request(id)));
        Ok(self
            .send_in_order(&calls)
            .await?
            .iter()
            .map(rerun_in)
            .collect())
    }

    /// Moves a waiting job to the front of its queue, and ends its delay (S187). Without `priority`,
    /// it gets that of the first job if that is higher. A running job is returned unchanged.
    ///
    /// # Errors
    /// Codes include `unknown_job`, `final` if the job has ended, `invalid_request` for a priority
    /// below the job's own.
    pub async fn promote_job(
        &self,
        id: &str,
        priority: Option<Priority>,
    ) -> Result<Job, ClientError> {
        let mut options = PromoteOptions::default();
        options.priority = priority;
        let target = routes::path(routes::JOB_PROMOTE, id);
        self.post(target, &options).await
    }

    /// Cancels a job. Also succeeds if the job was already cancelled, since an earlier response may
    /// have been lost.
    ///
    /// # Errors
    /// Codes include `unknown_job`, and `final` if the job ended in another way.
    pub async fn cancel_job(&self, id: &str) -> Result<Job, ClientError> {
        cancelled_in(&self.send(&cancel_request(id, false)?.combinable()).await?)
    }

    /// Like [`Self::cancel_job`], but ends an active job and frees its slot at once, although its
    /// work may still run (S117). Needs the admin role.
    ///
    /// # Errors
    /// As [`Self::cancel_job`].
    pub async fn force_cancel_job(&self, id: &str) -> Result<Job, ClientError> {
        cancelled_in(&self.send(&cancel_request(id, true)?).await?)
    }

    /// Like [`Self::cancel_job`], or with `force` [`Self::force_cancel_job`], for up to
    /// [`fermata_api::batch::REQUESTS_MAX`] jobs, in their order and in one request.
    ///
    /// # Errors
    /// The cluster cannot be reached. Errors of individual jobs are in their results.
    pub async fn cancel_jobs(
        &self,
        ids: &[String],
        force: bool,
    ) -> Result<Vec<Result<Job, ClientError>>, ClientError> {
        let calls = ids.iter().map(|id| cancel_request(id, force));
        let calls: Vec<_> = calls.collect::<Result<_, _>>()?;
        Ok(self
            .send_in_order(&calls)
            .await?
            .iter()
            .map(cancelled_in)
            .collect())
    }
}

fn rerun_request(id: &str) -> ApiRequest {
    ApiRequest::new(Method::POST, routes::path(routes::JOB_RETRY, id))
}

fn rerun_in(response: &ApiResponse) -> Result<Job, ClientError> {
    response.value().inspect(log_warnings)
}

fn cancel_request(id: &str, force: bool) -> Result<ApiRequest, ClientError> {
    let call = ApiRequest::new(Method::POST, routes::path(routes::JOB_CANCEL, id));
    if !force {
        return Ok(call);
    }
    let mut options = CancelOptions::default();
    options.force = true;
    call.json(&options)
}

fn cancelled_in(response: &ApiResponse) -> Result<Job, ClientError> {
    response.value().or_else(|error| match error.job() {
        Some(job) if job.reason == Some(AbortReason::Cancelled) => Ok(job),
        _ => Err(error),
    })
}

impl ListJobsBuilder {
    /// Replaces all filters and paging options.
    pub fn query(self, query: JobsQuery) -> Self {
        self.search(query.into())
    }

    /// Like [`Self::query`], with all filters.
    pub fn search(mut self, search: JobSearch) -> Self {
        self.query = search;
        self
    }

    /// Selects jobs in this state.
    pub fn state(mut self, state: JobState) -> Self {
        self.query.state = Some(state);
        self
    }

    /// Selects jobs of this pool.
    pub fn pool(mut self, pool: impl Into<String>) -> Self {
        self.query.pool = Some(pool.into());
        self
    }

    /// Selects jobs of this event.
    pub fn event(mut self, event: impl Into<String>) -> Self {
        self.query.event = Some(event.into());
        self
    }

    /// Selects jobs whose current attempt is on this worker.
    pub fn server(mut self, server: impl Into<String>) -> Self {
        self.query.server = Some(server.into());
        self
    }

    /// Selects jobs of this tenant.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.query.tenant = Some(tenant.into());
        self
    }

    /// Selects the children of this job, or the steps of this run.
    pub fn parent(mut self, parent: impl Into<String>) -> Self {
        self.query.parent = Some(parent.into());
        self
    }

    /// Selects jobs that ended like this.
    pub fn result(mut self, result: JobResult) -> Self {
        self.query.result = Some(result);
        self
    }

    /// Selects jobs that were aborted for this reason.
    pub fn reason(mut self, reason: AbortReason) -> Self {
        self.query.reason = Some(reason);
        self
    }

    /// Selects jobs that were rerun, or were not.
    pub fn retried(mut self, retried: bool) -> Self {
        self.query.retried = Some(retried);
        self
    }

    /// Selects jobs that ended at this time or later. For an unfinished job, its submission counts.
    pub fn since(mut self, since: Timestamp) -> Self {
        self.query.since = Some(since);
        self
    }

    /// Like [`Self::since`], for jobs before this time.
    pub fn until(mut self, until: Timestamp) -> Self {
        self.query.until = Some(until);
        self
    }

    /// Sets the page size, 1 to [`fermata_api::bounds::PAGE_ITEMS_MAX`].
    pub fn limit(mut self, limit: u32) -> Self {
        self.query.limit = Some(limit);
        self
    }

    /// Continues from the cursor of the previous page.
    pub fn after(mut self, cursor: impl Into<String>) -> Self {
        self.query.after = Some(cursor.into());
        self
    }

    /// Sets the read consistency.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.query.consistency = Some(consistency);
        self
    }

    /// Returns the page.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn send(self) -> Result<Page<Job>, ClientError> {
        self.client.page(routes::JOBS, &self.query).await
    }
}
