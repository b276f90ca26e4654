//! Finds the keys whose rights a job's children have (S246).

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::Authorizer;
use crate::model::access::{ApiKey, Role};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::JobNumber;

/// Each child may be checked against every successor. Part of the format.
const SUCCESSORS_MAX: usize = 16;

impl<'a> Authorizer<'a> {
    /// The keys of which one must allow each child of a job, in the order to try. `None` if the job needs no key.
    ///
    /// That is the key that submitted the job. If it was revoked, as in a rotation, its owner's other keys stand in.
    pub(crate) fn keys_of_parent(self, parent: JobNumber) -> Option<Vec<&'a Arc<ApiKey>>> {
        let (access, jobs) = (self.access, self.gates.jobs);
        let (owner, attributes) = (jobs.owner(parent)?, jobs.attributes(parent));
        let recorded = find_attribute!(attributes, SubmittedBy);
        let submits =
            |key: &ApiKey| key.owner == *owner && matches!(key.role, Role::Admin | Role::Submitter);
        if let Some(stored) = recorded.and_then(|id| access.key(id))
            && submits(&stored.key)
        {
            return Some(Vec::from([&stored.key]));
        }
        let of_owner = || access.keys("").filter(|it| submits(&it.key));
        // An older format recorded no key, and nor does an admin's rerun after a revocation. The key may have been
        // limited if all of its owner's are.
        let are_all_limited =
            || of_owner().all(|it| access.is_limited(&it.key)) && of_owner().next().is_some();
        let is_trigger =
            |it: &Attribute| matches!(it, Attribute::ScheduledAt(_) | Attribute::Notification);
        if recorded.is_none() && (attributes.iter().any(is_trigger) || !are_all_limited()) {
            return None;
        }
        let tenant = jobs.job_options(parent).tenant.as_deref();
        let has_tenant = |key: &ApiKey| {
            let restricted = access.restrictions(key).zip(tenant);
            restricted.is_none_or(|(restrictions, tenant)| restrictions.allows_tenant(tenant))
        };
        let successors =
            of_owner().filter(|it| !it.key.is_expired(self.gates.now()) && has_tenant(&it.key));
        let mut successors = Vec::from_iter(successors);
        successors.sort_by_key(|it| Reverse(it.created_at));
        successors.truncate(SUCCESSORS_MAX);
        // A limited key narrows the child's targets and priority, as the revoked one would have.
        successors.sort_by_key(|it| !access.is_limited(&it.key));
        Some(successors.into_iter().map(|it| &it.key).collect())
    }
}
