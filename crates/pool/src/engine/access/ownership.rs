//! Which jobs belong to an API key (S59).

use crate::engine::Pool;
use crate::model::access::{ApiKey, BOOTSTRAP, Role};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::JobNumber;
use crate::model::limits::InvalidField;
use alloc::format;

impl Pool {
    /// Whether a key may act as the launcher of a job. A job without an owner belongs to every key
    /// whose bindings cover it.
    #[must_use]
    pub fn owns_job(&self, key: &ApiKey, job: JobNumber) -> bool {
        if key.role != Role::Submitter {
            return key.role == Role::Admin;
        }
        if let Some(owner) = self.jobs.owner(job) {
            return *owner == key.owner;
        }
        let spec = self.jobs.get(job).and_then(|job| self.jobs.spec(job.terms));
        spec.is_some_and(|spec| match &spec.event {
            _ if !key.is_bound() => true,
            Some(event) => key.events.contains(event) || key.has_pool_of(&spec.limits),
            None => spec.limits.iter().any(|it| key.has_key_of(&it.limit)),
        })
    }

    /// Returns whether the job exists, and fails if it is another owner's.
    pub(super) fn is_own_job(
        &self,
        key: &ApiKey,
        field: &str,
        job: &str,
    ) -> Result<bool, InvalidField> {
        match self.jobs.holder_of_id(job, &self.header) {
            Some(number) if !self.owns_job(key, number) => {
                let given = format!("job \"{job}\" of another owner");
                Err(InvalidField::new(field, given, "a job of the key's owner"))
            }
            known => Ok(known.is_some()),
        }
    }

    /// The owner of the key that a launch names. In the copy of a dry run, the sender has none.
    pub(crate) fn owner_of_sender(&self, attributes: &[Attribute]) -> Option<&str> {
        let id = find_attribute!(attributes, Key).filter(|_| !self.is_partial)?;
        match &**id {
            BOOTSTRAP => Some(BOOTSTRAP),
            id => Some(&*self.access.key(id)?.key.owner),
        }
    }
}
