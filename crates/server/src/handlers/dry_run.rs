//! Dry runs: predicts the outcome of a launch without proposing anything.
//!
//! A dry run is a `POST`, but it is routed like a read and has the same consistency.

use std::collections::HashSet;

use axum::response::Response;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::why::DryRunResponse;
use fermata_pool::Pool;
use fermata_pool::outcome::Refusal;
use http::StatusCode;

use super::launch::in_batch;
use crate::convert::submission::NewJob;
use crate::convert::why;
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

impl AppState {
    pub(crate) async fn dry_run_one(
        &self,
        principal: &Principal,
        job: &NewJob,
    ) -> Result<Response, ApiError> {
        self.require_format(format_of(job)).await?;
        let at = self.replica.now();
        let (job, visibility) = (&job.submission(), &principal.visibility());
        let found = self.replica.read(|pool| {
            let calendar = self.calendar();
            check_owner_room(pool, principal, &job.launch.id, 0)?;
            pool.dry_run(job, at, &calendar)
                .map(|found| why::of_dry_run(pool, job, &found, (at, &calendar)))
                .map(|view| visibility.redact_why(pool, view))
        });
        Ok(json(
            StatusCode::OK,
            &found.map_err(|it| self.rejection(it, visibility))?,
        ))
    }

    /// Predicts a batch. Each item sees the capacity that earlier items would use.
    pub(crate) async fn dry_run_all(
        &self,
        principal: &Principal,
        jobs: Vec<Result<NewJob, ProblemDetails>>,
    ) -> Result<Response, ApiError> {
        if let Some(format) = jobs.iter().flatten().map(format_of).max() {
            self.require_format(format).await?;
        }
        let at = self.replica.now();
        let calendar = self.calendar();
        let wanted = Vec::from_iter(jobs.iter().flatten().map(NewJob::submission));
        let rehearsal = self
            .replica
            .read(|pool| pool.dry_run_batch(&wanted, at, &calendar));
        let mut rehearsal = rehearsal.map_err(|error| {
            let detail = format!("{error}; send one job or a smaller batch");
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("dry_run")
        })?;
        let (visibility, mut earlier) = (&principal.visibility(), HashSet::new());
        let mut reject = self.batch_rejections(visibility);
        let mut added = 0;
        let results = jobs.into_iter().enumerate().map(|(place, job)| {
            let job = job?;
            let job = job.submission();
            let is_new = rehearsal.pool().job(&job.launch.id).is_none();
            let room = |pool: &Pool| check_owner_room(pool, principal, &job.launch.id, added);
            let room = if is_new {
                self.replica.read(room)
            } else {
                Ok(())
            };
            let found = room.and_then(|()| rehearsal.predict(&job));
            let found = found.map_err(|refusal| in_batch(reject(refusal), place))?;
            let view = why::of_dry_run(rehearsal.pool(), &job, &found, (at, &calendar));
            added += u64::from(is_new && !found.standing.is_final());
            rehearsal.submit(&job);
            earlier.insert(view.id.clone());
            // The rehearsal's copy of the state has no owners.
            let redact = |pool: &Pool| visibility.redact_why_except(pool, view, &earlier);
            Ok(self.replica.read(redact))
        });
        Ok(json(StatusCode::OK, &DryRunResponse::from_iter(results)))
    }
}

/// Checks the key's `unfinished_max`, after `added` earlier jobs of the same batch.
fn check_owner_room(
    pool: &Pool,
    principal: &Principal,
    job: &str,
    added: u64,
) -> Result<(), Refusal> {
    match principal.restricted_key() {
        Some(key) if pool.job(job).is_none() => pool.check_owner_room(key, added),
        _ => Ok(()),
    }
}

/// The oldest format that can express the launch.
fn format_of(job: &NewJob) -> u32 {
    job.clone().into_command(&[]).format_min()
}
