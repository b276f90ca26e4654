//! Tells a retried launch from a different request that reuses the job id (S40).

use crate::collections::digest::hash_of;
use crate::model::command::Launch;
use crate::model::quota::LaunchOptions;
use crate::state::Pool;

impl Launch {
    /// Distinguishes requests that use the same job id (S40).
    pub(crate) fn fingerprint(&self, options: &LaunchOptions) -> u64 {
        self.request_hash.unwrap_or_else(|| {
            let plain = hash_of(&(
                (
                    &self.event,
                    self.priority,
                    &self.params,
                    &self.limits,
                    &self.targets,
                ),
                (self.delay_s, &self.parent, self.executor, self.lease_s),
            ));
            match options.is_default() {
                true => plain,
                false => hash_of(&(plain, options)),
            }
        })
    }
}

impl Pool {
    /// Whether a different request already used this job id (S40).
    #[must_use]
    pub fn is_id_conflict(&self, launch: &Launch) -> bool {
        let known = self.number_of_job(&launch.id);
        known
            .and_then(|number| self.jobs.get(&number))
            .is_some_and(|job| job.fingerprint != launch.fingerprint(&LaunchOptions::NONE))
    }
}
