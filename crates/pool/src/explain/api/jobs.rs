//! Why a job waits, and what a launch or a reset would do.

use crate::engine::Pool;
use crate::explain::batch_dry_run::{Rehearsal, RehearsalError};
use crate::explain::dry_run::DryRunner;
use crate::explain::prediction::Predictor;
use crate::explain::report::Why;
use crate::model::outcome::Refusal;
use crate::model::quota_controls::QuotaReset;
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant};

impl Pool {
    /// Explains a job's status as of `at`, or the state's timestamp if that is later.
    #[must_use]
    pub fn why(&self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Why<'_>> {
        Predictor::new(self.query_view()).why(id, at, calendar)
    }

    /// Predicts the result of a launch at `at`. For a duplicate launch, returns [`Pool::why`] of
    /// the existing job (S40, S101).
    ///
    /// # Errors
    /// Returns the rejection that the launch would get.
    pub fn dry_run(
        &self,
        submission: &Submission<'_>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Why<'_>, Refusal> {
        DryRunner { pool: self }.dry_run(submission, at, calendar)
    }

    /// Prepares a dry run of a batch launched at `at`.
    ///
    /// # Errors
    /// The batch involves too many jobs and servers.
    pub fn dry_run_batch<'a>(
        &self,
        batch: &[Submission<'_>],
        at: Instant,
        calendar: Calendar<'a>,
    ) -> Result<Rehearsal<'a>, RehearsalError> {
        DryRunner { pool: self }.dry_run_batch(batch, at, calendar)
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
        DryRunner { pool: self }.dry_run_reset(request, at, calendar)
    }
}
