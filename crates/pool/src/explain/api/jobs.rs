//! Why a job waits, and what a submission or a reset would do.

use crate::engine::ClusterState;
use crate::explain::batch_dry_run::{BatchDryRun, BatchDryRunError};
use crate::explain::dry_run::DryRunner;
use crate::explain::prediction::Predictor;
use crate::explain::report::Why;
use crate::model::outcome::Refusal;
use crate::model::quota_controls::QuotaReset;
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant};

impl ClusterState {
    /// Explains a job's status as of `at`, or the state's timestamp if that is later.
    #[must_use]
    pub fn why(&self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Why<'_>> {
        Predictor::new(self.query_view()).why(id, at, calendar)
    }

    /// Predicts the result of a submission at `at`. For a duplicate submission, returns [`ClusterState::why`] of
    /// the existing job (S40, S101).
    ///
    /// # Errors
    /// Returns the rejection that the submission would get.
    pub fn dry_run(
        &self,
        submission: &Submission<'_>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Why<'_>, Refusal> {
        DryRunner { state: self }.dry_run(submission, at, calendar)
    }

    /// Prepares a dry run of a batch submitted at `at`.
    ///
    /// # Errors
    /// The batch involves too many jobs and workers.
    pub fn dry_run_batch<'a>(
        &self,
        batch: &[Submission<'_>],
        at: Instant,
        calendar: Calendar<'a>,
    ) -> Result<BatchDryRun<'a>, BatchDryRunError> {
        DryRunner { state: self }.dry_run_batch(batch, at, calendar)
    }

    /// How many waiting jobs and takes a reset at `at` would start, unless there are too many to copy.
    ///
    /// # Errors
    /// Returns the rejection that the reset would get.
    pub fn dry_run_reset(
        &self,
        request: &QuotaReset,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Option<u64>, Refusal> {
        DryRunner { state: self }.dry_run_reset(request, at, calendar)
    }
}
