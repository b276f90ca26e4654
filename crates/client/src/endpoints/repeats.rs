//! Tells a caller's repeat of a submission from the client's own retry.
//!
//! The cluster marks both as `repeated` (S40). Only the caller's repeat keeps the mark.

use std::time::{Duration, UNIX_EPOCH};

use fermata_api::jobs::Job;
use fermata_api::problem::ProblemDetails;
use tracing::warn;

use crate::error::ClientError;
use crate::transport::ApiResponse;

/// How far this machine's clock may be ahead of the leader's.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(1);

/// One call that submits jobs, with all its attempts.
#[derive(Clone, Copy)]
pub(super) struct Submission {
    /// No job that the call creates has an earlier timestamp.
    earliest_unix_ms: i64,
    has_generated_ids: bool,
}

impl Submission {
    pub(super) fn begin(has_generated_ids: bool) -> Self {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let earliest = now.saturating_sub(CLOCK_SKEW_MAX).as_millis();
        Self {
            earliest_unix_ms: i64::try_from(earliest).unwrap_or(i64::MAX),
            has_generated_ids,
        }
    }

    /// Decodes the response to the submission of one job.
    pub(super) fn job(self, response: &ApiResponse) -> Result<Job, ClientError> {
        let mut result = response.value();
        match &mut result {
            Ok(job) => self.check(job, response),
            Err(ClientError::Refused(problem)) => self.check_rejected(problem, response),
            Err(_) => {}
        }
        result
    }

    /// Clears a mark that the client's own retry caused, and warns about a repeat that runs nothing.
    pub(super) fn check(self, job: &mut Job, response: &ApiResponse) {
        let is_own_retry =
            response.is_copy_unknown && (self.has_generated_ids || !self.follows(job));
        job.repeated &= !is_own_retry;
        if job.is_repeated_failure() {
            warn!(
                job = job.id,
                "this id was submitted before and its job did not succeed, so nothing new runs; \
                 rerun the job, or use a new id"
            );
        }
    }

    pub(super) fn check_rejected(self, problem: &mut ProblemDetails, response: &ApiResponse) {
        if let Some(job) = &mut problem.job {
            self.check(job, response);
        }
    }

    /// Whether the call began too late to have created or joined the job.
    fn follows(self, job: &Job) -> bool {
        // A submission joins a job that is older than itself, but never one that has ended.
        let latest = if job.deduplicated {
            job.ended_at
        } else {
            Some(job.launched_at)
        };
        latest.is_some_and(|at| at.unix_ms() < self.earliest_unix_ms)
    }
}
