//! Dry runs: predicts the outcome of a submission without proposing anything.
//!
//! A dry run is a `POST`, but it is routed like a read and has the same consistency.

use std::collections::HashSet;

use axum::response::Response;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::why::DryRunResponse;
use fermata_pool::ClusterState;
use fermata_pool::command::Submission;
use fermata_pool::outcome::Refusal;
use http::StatusCode;

use super::list::in_batch;
use crate::convert::submission::NewJob;
use crate::convert::why;
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::state::rejections::Suggestions;

impl AppState {
    pub(super) async fn dry_run_one(
        &self,
        principal: &Principal,
        mut job: NewJob,
    ) -> Result<Response, ApiError> {
        self.require_format(format_of(&job)).await?;
        self.name_sender(principal, vec![&mut job]);
        let at = self.replica.now();
        let (job, visibility) = (&job.submission(), &principal.visibility());
        let found = self.replica.read(|state| {
            let calendar = self.calendar();
            if creates_job(state, job) {
                self.check_room(state, principal, adds_job(state, job).then_some(0))?;
            }
            state
                .dry_run(job, at, &calendar)
                .map(|found| why::of_dry_run(state, job, &found, at, &calendar))
                .map(|view| visibility.redact_why(state, view))
        });
        Ok(json(
            StatusCode::OK,
            &found.map_err(|it| self.rejection(it, visibility))?,
        ))
    }

    /// Predicts a list. Each item sees the capacity that earlier items would use.
    pub(super) async fn dry_run_list(
        &self,
        principal: &Principal,
        mut jobs: Vec<Result<NewJob, ProblemDetails>>,
    ) -> Result<Response, ApiError> {
        if let Some(format) = jobs.iter().flatten().map(format_of).max() {
            self.require_format(format).await?;
        }
        self.name_sender(principal, jobs.iter_mut().flatten().collect());
        let at = self.replica.now();
        let calendar = self.calendar();
        let wanted = Vec::from_iter(jobs.iter().flatten().map(NewJob::submission));
        let dry_run = self
            .replica
            .read(|state| state.dry_run_batch(&wanted, at, &calendar));
        let mut dry_run = dry_run.map_err(|error| {
            let detail = format!("{error}; send one job or a smaller batch");
            ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("dry_run")
        })?;
        let (visibility, mut earlier) = (&principal.visibility(), HashSet::new());
        let mut suggestions = Suggestions::ForFirst;
        let mut reject = |refusal| suggestions.rejection(self, refusal, visibility);
        let mut added = 0;
        let results = jobs.into_iter().enumerate().map(|(position, job)| {
            let job = job?;
            let job = job.submission();
            let is_new = creates_job(dry_run.pool(), &job);
            let is_added = is_new && adds_job(dry_run.pool(), &job);
            let room =
                |state: &ClusterState| self.check_room(state, principal, is_added.then_some(added));
            let room = if is_new {
                self.replica.read(room)
            } else {
                Ok(())
            };
            let found = room.and_then(|()| dry_run.predict(&job));
            let found = found.map_err(|refusal| in_batch(reject(refusal), position))?;
            let view = why::of_dry_run(dry_run.pool(), &job, &found, at, &calendar);
            added += u64::from(is_added && !found.status.is_final());
            dry_run.submit(&job);
            earlier.insert(view.id.clone());
            // The dry run's copy of the state has no owners, so redaction reads the real state.
            let redact = |state: &ClusterState| visibility.redact_why_except(state, view, &earlier);
            Ok(self.replica.read(redact))
        });
        Ok(json(StatusCode::OK, &DryRunResponse::from_iter(results)))
    }

    /// Checks the disks, and the key's `unfinished_max` for a job that follows `added` others of its batch.
    fn check_room(
        &self,
        state: &ClusterState,
        principal: &Principal,
        added: Option<u64>,
    ) -> Result<(), Refusal> {
        if self.replica.are_disks_full() {
            return Err(Refusal::ClusterFull);
        }
        let key = principal.restricted_key().zip(added);
        key.map_or(Ok(()), |(key, added)| state.check_owner_room(key, added))
    }

    /// Which job a submission would join depends on its owner (S101).
    fn name_sender(&self, principal: &Principal, jobs: Vec<&mut NewJob>) {
        if jobs.iter().any(|job| job.has_dedup_key()) {
            let key = principal.key_attribute();
            for job in jobs {
                job.attributes_mut().extend(key.clone());
            }
        }
    }
}

fn creates_job(state: &ClusterState, job: &Submission<'_>) -> bool {
    state.holder_of_id(&job.request.id).is_none() && state.duplicate_of(job).is_none()
}

/// Whether a new job leaves its owner with one more unfinished job (S191).
fn adds_job(state: &ClusterState, job: &Submission<'_>) -> bool {
    !state.replaces_waiting_job(job)
}

/// The oldest format that can express the submission.
fn format_of(job: &NewJob) -> u32 {
    job.clone().into_command(&[]).format()
}
