//! Waits for a job with a series of short long polls, called slices.
//!
//! A failed node costs at most the rest of one slice. Each slice has its own deadline, so even an
//! hour-long wait fails soon after the cluster becomes unreachable.

use std::time::Duration;

use fermata_api::bounds::{DURATION_S_MAX, WAIT_S_MAX};
use fermata_api::extended::{ExtendedJob, ExtendedLaunch};
use fermata_api::jobs::{JobView, LaunchRequest, Wait};
use fermata_api::problem::ErrorCode;
use fermata_api::routes;
use http::Method;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::query_string;
use crate::batches::with_id;
use crate::error::{Cause, ClientError};
use crate::transport::Client;
use crate::transport::request::{ApiRequest, rounded_seconds};

/// The maximum duration of one long poll.
const SLICE_MAX: Duration = Duration::from_secs(10);
const _: () = assert!(SLICE_MAX.as_secs() <= WAIT_S_MAX);
/// The duration when other requests are waiting for a long-poll slot.
const SLICE_CONTENDED: Duration = Duration::from_secs(1);
/// The delay between slices, since a node that is shutting down responds immediately.
const PAUSE: Duration = Duration::from_millis(100);

impl Client {
    /// Launches one job and waits until it reaches `wait`. After `hold`, returns the job in its
    /// current state.
    ///
    /// `hold` is rounded up to seconds and capped at 366 days. If the job's retention ends before
    /// its result is read, the job is returned as it was launched.
    ///
    /// # Errors
    /// See [`Client::launch`]. Returns [`ClientError::Unknown`] if no node responds for the
    /// client's deadline plus one long poll (20 s by default). To keep waiting, repeat the launch
    /// with the id from the error.
    pub async fn launch_and_wait(
        &self,
        launch: LaunchRequest,
        wait: Wait,
        hold: Duration,
    ) -> Result<JobView, ClientError> {
        let job = self.launch_and_wait_extended(launch.into(), wait, hold);
        job.await.map(ExtendedJob::into_base)
    }

    /// Like [`Client::launch_and_wait`], with costs and a tenant.
    ///
    /// # Errors
    /// As [`Client::launch_and_wait`].
    pub async fn launch_and_wait_extended(
        &self,
        launch: ExtendedLaunch,
        wait: Wait,
        hold: Duration,
    ) -> Result<ExtendedJob, ClientError> {
        let ends = end_of(hold);
        let launch = with_id(launch);
        let call = ApiRequest::new(Method::POST, routes::JOBS).json(&launch)?;
        let waited = async {
            let job = self.slice(call, wait, ends).await?;
            match self.wait_on(job.clone(), wait, ends).await {
                // The launch succeeded, so the error must not claim that nothing happened.
                Err(ClientError::Unavailable { waited, cause }) => Err(ClientError::Unknown {
                    launched: Vec::new(),
                    waited,
                    cause,
                }),
                Err(error) if error.code() == Some(ErrorCode::UnknownJob) => Ok(job),
                waited => waited,
            }
        };
        match waited.await {
            // Report a job that was rejected after waiting like one that was rejected immediately.
            Ok(mut job) => {
                job.base = job.base.launched().map_err(ClientError::Refused)?;
                Ok(job)
            }
            Err(error) => Err(error.of_launch(launch.base.id)),
        }
    }

    /// Returns a job once it reaches `wait` or `hold` has elapsed. `hold` is rounded up to seconds
    /// and capped at 366 days.
    ///
    /// # Errors
    /// Codes include `unknown_job`.
    pub async fn job_and_wait(
        &self,
        id: &str,
        wait: Wait,
        hold: Duration,
    ) -> Result<JobView, ClientError> {
        let job = self.job_and_wait_extended(id, wait, hold);
        job.await.map(ExtendedJob::into_base)
    }

    /// Like [`Client::job_and_wait`], with the job's costs and tenant.
    ///
    /// # Errors
    /// As [`Client::job_and_wait`].
    pub async fn job_and_wait_extended(
        &self,
        id: &str,
        wait: Wait,
        hold: Duration,
    ) -> Result<ExtendedJob, ClientError> {
        let ends = end_of(hold);
        let job = self.slice(get_job(id), wait, ends).await?;
        self.wait_on(job, wait, ends).await
    }

    async fn wait_on(
        &self,
        mut job: ExtendedJob,
        wait: Wait,
        ends: Instant,
    ) -> Result<ExtendedJob, ClientError> {
        while !job.state.has_come(wait) && rounded_seconds(left(ends)) > 0 {
            sleep(PAUSE).await;
            job = self.slice(get_job(&job.id), wait, ends).await?;
        }
        Ok(job)
    }

    /// Sends one long poll.
    async fn slice(
        &self,
        mut call: ApiRequest,
        wait: Wait,
        ends: Instant,
    ) -> Result<ExtendedJob, ClientError> {
        #[derive(Serialize)]
        struct WaitsFor {
            wait: Wait,
        }

        let query = query_string(&WaitsFor { wait })?;
        call.waits_for = Some(query.trim_start_matches('?').to_owned());
        loop {
            let hold = Duration::from_secs(rounded_seconds(left(ends)));
            let slice = match self.long_polls_saturated() {
                true => SLICE_CONTENDED,
                false => SLICE_MAX,
            };
            call = call.long_poll(hold.min(slice));
            match self.send(&call).await {
                // No slot was free. Keep trying while there is time left.
                Err(ClientError::Unavailable {
                    cause: Cause::Busy, ..
                }) if !left(ends).is_zero() => {}
                sent => return sent?.value(),
            }
        }
    }
}

fn get_job(id: &str) -> ApiRequest {
    ApiRequest::new(Method::GET, routes::path(routes::JOB, id))
}

fn end_of(hold: Duration) -> Instant {
    let hold_s = hold.as_secs().min(DURATION_S_MAX) + u64::from(hold.subsec_nanos() != 0);
    Instant::now() + Duration::from_secs(hold_s)
}

fn left(ends: Instant) -> Duration {
    ends.saturating_duration_since(Instant::now())
}
