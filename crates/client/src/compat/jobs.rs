//! The released methods for jobs.

use std::time::Duration;

use fermata_api::extended::{
    ExtendedBatchAnswer, ExtendedCompletedRequest, ExtendedDryRunAnswer, ExtendedJob,
    ExtendedLaunch, ExtendedWhy,
};
use fermata_api::jobs::{
    AttemptAnswer, BatchAnswer, CompletedRequest, JobView, JobsQuery, LaunchRequest, Wait,
};
use fermata_api::query::Page;
use fermata_api::servers::{PollAnswer, PollRequest};
use fermata_api::why::{DryRunAnswer, WhyView};

use super::{convert, released, released_page};
use crate::batches::split_batches;
use crate::error::ClientError;
use crate::transport::Client;

/// Splits launches into batches that fit the API's limits.
#[deprecated(since = "0.3.0", note = "use `split_batches`")]
pub fn batches(
    launches: impl IntoIterator<Item = LaunchRequest>,
) -> impl Iterator<Item = Vec<LaunchRequest>> {
    split_batches(launches.into_iter().map(Into::into)).map(convert)
}

/// Splits launches into batches that fit the API's limits.
#[deprecated(since = "0.3.0", note = "use `split_batches`")]
pub fn batches_extended(
    launches: impl IntoIterator<Item = ExtendedLaunch>,
) -> impl Iterator<Item = Vec<ExtendedLaunch>> {
    split_batches(launches.into_iter().map(Into::into)).map(convert)
}

/// Deprecated methods for jobs.
impl Client {
    /// Launches one job.
    #[deprecated(since = "0.3.0", note = "use `submit` or `submit_launch`")]
    pub async fn launch(&self, launch: LaunchRequest) -> Result<JobView, ClientError> {
        released(self.submit_launch(launch.into()).send().await)
    }

    /// Like [`Client::launch`], with its costs and tenant.
    #[deprecated(since = "0.3.0", note = "use `submit` or `submit_launch`")]
    pub async fn launch_extended(
        &self,
        launch: ExtendedLaunch,
    ) -> Result<ExtendedJob, ClientError> {
        released(self.submit_launch(launch.into()).send().await)
    }

    /// Launches one job and waits until it reaches `wait`, for at most `hold`.
    #[deprecated(since = "0.3.0", note = "use `submit(..).wait(..)`")]
    pub async fn launch_and_wait(
        &self,
        launch: LaunchRequest,
        wait: Wait,
        hold: Duration,
    ) -> Result<JobView, ClientError> {
        let wait = self.submit_launch(launch.into()).wait(wait);
        released(wait.timeout(hold).send().await)
    }

    /// Like [`Client::launch_and_wait`], with its costs and tenant.
    #[deprecated(since = "0.3.0", note = "use `submit(..).wait(..)`")]
    pub async fn launch_and_wait_extended(
        &self,
        launch: ExtendedLaunch,
        wait: Wait,
        hold: Duration,
    ) -> Result<ExtendedJob, ClientError> {
        let wait = self.submit_launch(launch.into()).wait(wait);
        released(wait.timeout(hold).send().await)
    }

    /// Launches jobs in order.
    #[deprecated(since = "0.3.0", note = "use `submit_batch`")]
    pub async fn launch_batch(
        &self,
        launches: Vec<LaunchRequest>,
    ) -> Result<BatchAnswer, ClientError> {
        released(self.submit_batch(convert(launches)).send().await)
    }

    /// Like [`Client::launch_batch`], with costs and tenants.
    #[deprecated(since = "0.3.0", note = "use `submit_batch`")]
    pub async fn launch_batch_extended(
        &self,
        launches: Vec<ExtendedLaunch>,
    ) -> Result<ExtendedBatchAnswer, ClientError> {
        released(self.submit_batch(convert(launches)).send().await)
    }

    /// Predicts the outcome of a launch.
    #[deprecated(since = "0.3.0", note = "use `submit(..).dry_run()`")]
    pub async fn dry_run(&self, launch: LaunchRequest) -> Result<WhyView, ClientError> {
        released(self.submit_launch(launch.into()).dry_run().await)
    }

    /// Like [`Client::dry_run`], with its costs and tenant.
    #[deprecated(since = "0.3.0", note = "use `submit(..).dry_run()`")]
    pub async fn dry_run_extended(
        &self,
        launch: ExtendedLaunch,
    ) -> Result<ExtendedWhy, ClientError> {
        released(self.submit_launch(launch.into()).dry_run().await)
    }

    /// Predicts the outcome of a batch.
    #[deprecated(since = "0.3.0", note = "use `submit_batch(..).dry_run()`")]
    pub async fn dry_run_batch(
        &self,
        launches: Vec<LaunchRequest>,
    ) -> Result<DryRunAnswer, ClientError> {
        released(self.submit_batch(convert(launches)).dry_run().await)
    }

    /// Like [`Client::dry_run_batch`], with costs and tenants.
    #[deprecated(since = "0.3.0", note = "use `submit_batch(..).dry_run()`")]
    pub async fn dry_run_batch_extended(
        &self,
        launches: Vec<ExtendedLaunch>,
    ) -> Result<ExtendedDryRunAnswer, ClientError> {
        released(self.submit_batch(convert(launches)).dry_run().await)
    }

    /// Returns a job.
    #[deprecated(since = "0.3.0", note = "use `get_job`")]
    pub async fn job(&self, id: &str) -> Result<JobView, ClientError> {
        released(self.get_job(id).await)
    }

    /// Like [`Client::job`], with its costs and tenant.
    #[deprecated(since = "0.3.0", note = "use `get_job`")]
    pub async fn job_extended(&self, id: &str) -> Result<ExtendedJob, ClientError> {
        released(self.get_job(id).await)
    }

    /// Returns a job once it reaches `wait` or `hold` has elapsed.
    #[deprecated(since = "0.3.0", note = "use `wait_for_job`")]
    pub async fn job_and_wait(
        &self,
        id: &str,
        wait: Wait,
        hold: Duration,
    ) -> Result<JobView, ClientError> {
        released(self.wait_for_job(id, wait).timeout(hold).send().await)
    }

    /// Like [`Client::job_and_wait`], with its costs and tenant.
    #[deprecated(since = "0.3.0", note = "use `wait_for_job`")]
    pub async fn job_and_wait_extended(
        &self,
        id: &str,
        wait: Wait,
        hold: Duration,
    ) -> Result<ExtendedJob, ClientError> {
        released(self.wait_for_job(id, wait).timeout(hold).send().await)
    }

    /// Returns a page of matching jobs.
    #[deprecated(since = "0.3.0", note = "use `list_jobs`")]
    pub async fn jobs(&self, query: &JobsQuery) -> Result<Page<JobView>, ClientError> {
        released_page(self.list_jobs().query(query.clone()).send().await)
    }

    /// Like [`Client::jobs`], with costs and tenants.
    #[deprecated(since = "0.3.0", note = "use `list_jobs`")]
    pub async fn jobs_extended(&self, query: &JobsQuery) -> Result<Page<ExtendedJob>, ClientError> {
        released_page(self.list_jobs().query(query.clone()).send().await)
    }

    /// Explains why a job is waiting.
    #[deprecated(since = "0.3.0", note = "use `explain_job`")]
    pub async fn why(&self, id: &str) -> Result<WhyView, ClientError> {
        released(self.explain_job(id).await)
    }

    /// Like [`Client::why`], with its costs and tenant.
    #[deprecated(since = "0.3.0", note = "use `explain_job`")]
    pub async fn why_extended(&self, id: &str) -> Result<ExtendedWhy, ClientError> {
        released(self.explain_job(id).await)
    }

    /// Cancels a job.
    #[deprecated(since = "0.3.0", note = "use `cancel_job`")]
    pub async fn cancel(&self, id: &str) -> Result<JobView, ClientError> {
        released(self.cancel_job(id).await)
    }

    /// Confirms an attempt.
    #[deprecated(since = "0.3.0", note = "use `confirm_job`")]
    pub async fn started(&self, id: &str, attempt: u32) -> Result<AttemptAnswer, ClientError> {
        released(self.confirm_job(id, attempt).await)
    }

    /// Renews the caller's lease.
    #[deprecated(since = "0.3.0", note = "use `renew_lease`")]
    pub async fn heartbeat(
        &self,
        id: &str,
        attempt: Option<u32>,
    ) -> Result<AttemptAnswer, ClientError> {
        released(self.renew_lease(id, attempt).await)
    }

    /// Reports the result of an attempt.
    #[deprecated(since = "0.3.0", note = "use `complete_job`")]
    pub async fn completed(
        &self,
        id: &str,
        completed: &CompletedRequest,
    ) -> Result<JobView, ClientError> {
        released(self.send_completion(id, &completed.clone().into()).await)
    }

    /// Like [`Client::completed`], with the actual cost or a throttle.
    #[deprecated(since = "0.3.0", note = "use `complete_job`")]
    pub async fn completed_extended(
        &self,
        id: &str,
        completed: &ExtendedCompletedRequest,
    ) -> Result<ExtendedJob, ClientError> {
        released(self.send_completion(id, &completed.clone().into()).await)
    }

    /// Sends one poll without retries.
    #[deprecated(since = "0.3.0", note = "use `poll`")]
    pub async fn poll_once(
        &self,
        server: &str,
        poll: &PollRequest,
        answer_timeout: Duration,
    ) -> Result<PollAnswer, ClientError> {
        let poll = poll.clone().into();
        released(self.poll(server, &poll, answer_timeout).await)
    }
}
