//! Which jobs belong to an API key (S59).

use super::Authorizer;
use crate::model::access::{ApiKey, Role};
use crate::model::job::JobNumber;
use crate::model::limits::InvalidField;
use alloc::format;

impl Authorizer<'_> {
    /// Whether a key may act as the launcher of a job. A job without an owner belongs to every key
    /// whose bindings cover it.
    pub(crate) fn owns_job(self, key: &ApiKey, job: JobNumber) -> bool {
        if key.role != Role::Submitter {
            return key.role == Role::Admin;
        }
        if let Some(owner) = self.gates.jobs.owner(job) {
            return *owner == key.owner;
        }
        let spec = self
            .gates
            .jobs
            .get(job)
            .and_then(|job| self.gates.jobs.spec(job.terms));
        spec.is_some_and(|spec| match &spec.event {
            _ if !key.is_bound() => true,
            Some(event) => key.events.contains(event) || key.has_pool_of(&spec.limits),
            None => spec.limits.iter().any(|it| key.has_key_of(&it.limit)),
        })
    }

    /// Returns whether the job exists, and fails if it is another owner's.
    pub(super) fn is_own_job(
        self,
        key: &ApiKey,
        field: &str,
        job: &str,
    ) -> Result<bool, InvalidField> {
        match self.gates.jobs.holder_of_id(job, self.gates.header) {
            Some(number) if !self.owns_job(key, number) => {
                let given = format!("job \"{job}\" of another owner");
                Err(InvalidField::new(field, given, "a job of the key's owner"))
            }
            known => Ok(known.is_some()),
        }
    }
}
