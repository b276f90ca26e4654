//! Dry runs: predicts the outcome of a launch without proposing anything.
//!
//! A dry run is a `POST`, but it is routed like a read and has the same consistency.

use axum::response::Response;
use fermata_api::extended::ExtendedDryRunAnswer;
use fermata_api::problem::{ErrorCode, Problem};
use http::StatusCode;

use super::launch::in_batch;
use super::ownership::Launcher;
use crate::convert::quotas::NewJob;
use crate::convert::{rejections, why};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

impl AppState {
    pub(crate) async fn dry_run_one(&self, job: &NewJob) -> Result<Response, ApiError> {
        self.require_format(format_of(job)).await?;
        let at = self.replica.now();
        let found = self.replica.read(|pool| {
            let calendar = self.calendar();
            pool.would_with(&job.launch, &job.options, at, &calendar)
                .map(|found| why::of_dry_run(pool, job, &found, (at, &calendar)))
        });
        Ok(json(StatusCode::OK, &found.map_err(rejections::refusal)?))
    }

    /// Predicts a batch. Each item sees the capacity that earlier items would use.
    pub(crate) async fn dry_run_all(
        &self,
        jobs: Vec<Result<NewJob, Problem>>,
    ) -> Result<Response, ApiError> {
        if let Some(format) = jobs.iter().flatten().map(format_of).max() {
            self.require_format(format).await?;
        }
        let at = self.replica.now();
        let calendar = self.calendar();
        let wanted = Vec::from_iter(jobs.iter().flatten().map(|it| (&*it.launch, &it.options)));
        let rehearsal = self
            .replica
            .read(|pool| pool.rehearse_with(&wanted, at, &calendar));
        let mut rehearsal = rehearsal.map_err(|error| {
            let detail = format!("{error}; send one job or a smaller batch");
            Problem::new(ErrorCode::InvalidRequest, detail).with_field("dry_run")
        })?;
        let results = jobs.into_iter().enumerate().map(|(place, job)| {
            let job = job?;
            let found = rehearsal.would_with(&job.launch, &job.options);
            let found = found.map_err(|refusal| in_batch(rejections::refusal(refusal), place))?;
            let view = why::of_dry_run(rehearsal.pool(), &job, &found, (at, &calendar));
            rehearsal.launch_with(&job.launch, &job.options);
            Ok(view)
        });
        Ok(json(
            StatusCode::OK,
            &ExtendedDryRunAnswer::from_iter(results),
        ))
    }
}

/// The format that the real launch would need.
fn format_of(job: &NewJob) -> u32 {
    Launcher::default().command(job.clone()).format()
}
