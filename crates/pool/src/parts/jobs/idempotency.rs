//! Tells a retried submission from a different request that reuses the job id (S40).

use crate::collections::digest::hash_of;
use crate::model::id::ID_BYTES_MAX;
use crate::model::job::{JobNumber, State};
use crate::model::outcome::Refusal;
use crate::model::retention::{CHOSEN_ID_S, Tier};
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::model::validation::truncate;
use crate::parts::jobs::Jobs;
use crate::schema::header::Header;
use alloc::format;

/// Distinguishes requests that use the same job id (S40).
pub(crate) fn fingerprint(submission: &Submission<'_>) -> u64 {
    let request = submission.request;
    request.request_hash.unwrap_or_else(|| {
        let mut hash = hash_of(&(
            (
                &request.event,
                request.priority,
                &request.params,
                &request.limits,
                &request.targets,
            ),
            (
                request.delay_s,
                &request.parent,
                request.executor,
                request.lease_s,
            ),
        ));
        if !submission.options.is_default() {
            hash = hash_of(&(hash, &submission.options));
        }
        // A sum does not depend on the order of the attributes.
        let data = submission.attributes.iter().filter(|it| it.is_job_data());
        data.map(hash_of).fold(hash, u64::wrapping_add)
    })
}

impl Jobs {
    /// Whether a different request already used this job id (S40).
    pub(crate) fn conflicts_with_job(&self, submission: &Submission<'_>, header: &Header) -> bool {
        let known = self.holder_of_id(&submission.request.id, header);
        known.is_some_and(|row| self.repeated_job(row, fingerprint(submission)).is_err())
    }

    /// The earlier submission or take that a request with this id would repeat or conflict with.
    pub(crate) fn holder_of_id(&self, id: &str, header: &Header) -> Option<JobNumber> {
        self.row_with_id(id)
            .filter(|row| self.holds_id(*row, header.now(), header))
    }

    /// Whether the row still reserves its id. A job may be kept beyond `retention_s`, but its id is free from
    /// then on, unless its sender chose it (S98, S220).
    pub(crate) fn holds_id(&self, row: JobNumber, at: Instant, header: &Header) -> bool {
        let Some(job) = self.job_behind(row).and(self.get(row)) else {
            return false;
        };
        let retention_s = u64::from(header.settings.retention_s);
        let is_old = matches!(&job.state, State::Ended(end) if end.at.plus_s(retention_s) <= at);
        if !(is_old && header.features().retains_failures()) {
            return true;
        }
        let class = self.retention_class(row, job);
        // Such a row is about to be evicted.
        let has_expired = match class.tier {
            Tier::Ordinary => true,
            Tier::Success => !header.features().retains_jobs_for_a_day(),
            _ => false,
        };
        has_expired || (class.has_chosen_id && at < job.launched_at.plus_s(CHOSEN_ID_S))
    }

    /// The job to report for a submission whose id this row holds.
    pub(crate) fn repeated_job(
        &self,
        row: JobNumber,
        fingerprint: u64,
    ) -> Result<JobNumber, Refusal> {
        let same = self.get(row).filter(|job| job.fingerprint == fingerprint);
        same.and(self.job_behind(row)).ok_or(Refusal::IdConflict)
    }

    /// Takes an id from a row that no longer holds it. A job is renamed and not evicted,
    /// because nobody may have seen it yet, and the new job may be another owner's (S98).
    pub(super) fn free_id(&mut self, id: &str) {
        let Some(row) = self.row_with_id(id) else {
            return;
        };
        let suffix = format!(":{}", row.0);
        let renamed = format!("{}{suffix}", truncate(id, ID_BYTES_MAX - suffix.len()));
        if self.job_behind(row) != Some(row) || self.row_with_id(&renamed).is_some() {
            return self.evict(row);
        }
        self.job_ids.remove(hash_of(id), row.0);
        self.job_ids.insert(hash_of(&*renamed), row.0);
        self.tables.jobs.change(&row, |job| job.id = renamed.into());
    }
}
