//! Which jobs belong to an API key (S59).

use super::Authorizer;
use crate::model::access::{ApiKey, Restrictions, Role};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::JobNumber;
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::triggers::is_triggered;
use crate::model::validation::{PRIORITY_MAX, PRIORITY_MIN};
use alloc::format;

impl Authorizer<'_> {
    /// Whether a key may act as the submitter of a job. A job without an owner belongs to every key
    /// whose bindings cover it, unless the cluster submitted it (S201).
    pub(crate) fn owns_job(self, key: &ApiKey, job: JobNumber) -> bool {
        if key.role != Role::Submitter {
            return key.role == Role::Admin;
        }
        if !self.covers_tenant_of(key, job) {
            return false;
        }
        if let Some(owner) = self.gates.jobs.owner(job) {
            return *owner == key.owner;
        }
        if is_triggered(self.gates.jobs.attributes(job)) {
            return false;
        }
        let spec = self
            .gates
            .jobs
            .get(job)
            .and_then(|job| self.gates.jobs.spec(job.spec));
        spec.is_some_and(|spec| match &spec.event {
            _ if !key.is_bound() => true,
            Some(event) => key.events.contains(event) || key.has_pool_of(&spec.limits),
            None => spec.limits.iter().any(|it| key.has_key_of(&it.limit)),
        })
    }

    /// False if the key is kept to its tenants, and the job is of none of them (S230).
    pub(super) fn covers_tenant_of(self, key: &ApiKey, row: JobNumber) -> bool {
        if !self.access.reads_tenants(key) {
            return true;
        }
        // The row that a duplicate leaves has no tenant of its own.
        let job = self.gates.jobs.job_behind(row).unwrap_or(row);
        let tenant = self.gates.jobs.job_options(job).tenant.as_deref();
        let restrictions = self.access.restrictions(key);
        restrictions.is_none_or(|it| it.covers_jobs_of(tenant))
    }

    /// Checks the key that promotes a job, if any. Returns the highest priority that it may give (S187).
    pub(crate) fn authorize_promotion(
        self,
        job: JobNumber,
        priority: Option<i8>,
        attributes: &[Attribute],
    ) -> Result<i8, Refusal> {
        let sender = find_attribute!(attributes, Key).map(|id| self.access.sender(id));
        let Some(key) = sender.transpose()?.flatten() else {
            return Ok(PRIORITY_MAX);
        };
        if !self.owns_job(key, job) {
            return Err(Refusal::UnknownJob);
        }
        let restrictions = self
            .access
            .restrictions(key)
            .map_or(&Restrictions::NONE, |it| it);
        let tenant = self.gates.jobs.job_options(job).tenant.as_deref();
        let checked = restrictions.authorize_work(tenant, priority.unwrap_or(PRIORITY_MIN));
        checked.map_err(Refusal::Invalid)?;
        Ok(restrictions.cap_priority(PRIORITY_MAX))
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
                let whose = if self.access.reads_tenants(key) {
                    "owner or tenant"
                } else {
                    "owner"
                };
                let given = format!("job \"{job}\" of another {whose}");
                Err(InvalidField::new(field, given, "a job of the key's owner"))
            }
            known => Ok(known.is_some()),
        }
    }
}
