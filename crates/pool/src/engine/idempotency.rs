//! Tells a retried launch from a different request that reuses the job id (S40).

use crate::collections::digest::hash_of;
use crate::model::submission::Submission;
use crate::state::Pool;

/// Distinguishes requests that use the same job id (S40).
pub(crate) fn fingerprint(submission: &Submission<'_>) -> u64 {
    let launch = submission.launch;
    launch.request_hash.unwrap_or_else(|| {
        let mut hash = hash_of(&(
            (
                &launch.event,
                launch.priority,
                &launch.params,
                &launch.limits,
                &launch.targets,
            ),
            (
                launch.delay_s,
                &launch.parent,
                launch.executor,
                launch.lease_s,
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

impl Pool {
    /// Whether a different request already used this job id (S40).
    #[must_use]
    pub fn conflicts_with_job(&self, submission: &Submission<'_>) -> bool {
        let known = self.number_of_job(&submission.launch.id);
        known
            .and_then(|number| self.jobs.get(&number))
            .is_some_and(|job| job.fingerprint != fingerprint(submission))
    }
}
