//! Finds the jobs that a launch joins or replaces through its `dedup_key` (S101, S186).

use crate::collections::digest::hash_of;
use crate::model::attribute::find_attribute;
use crate::model::job::{JobNumber, State};
use crate::parts::jobs::Jobs;

/// The owner, event and key that duplicates share.
pub(crate) type Identity<'a> = (Option<&'a str>, &'a str, &'a str);

impl Jobs {
    /// The oldest queued or delayed job with this identity.
    pub(crate) fn waiting_with(&self, identity: Identity<'_>) -> Option<JobNumber> {
        let hash = hash_of(&identity);
        let alike = (hash, JobNumber(0))..=(hash, JobNumber(u64::MAX));
        let mut numbers = self.dedup_keys.range(alike).map(|(_, number)| *number);
        numbers.find(|number| self.dedup_identity(*number) == Some(identity))
    }

    /// The unfinished jobs with this identity and tenant that were not replaced, oldest first.
    pub(crate) fn unreplaced_with<'a>(
        &'a self,
        identity: Identity<'a>,
        tenant: Option<&'a str>,
    ) -> impl Iterator<Item = JobNumber> {
        let hash = hash_of(&(identity, tenant));
        let alike = (hash, JobNumber(0))..=(hash, JobNumber(u64::MAX));
        let numbers = self
            .tenant_dedup_keys
            .range(alike)
            .map(|(_, number)| *number);
        numbers.filter(move |number| {
            self.dedup_identity(*number) == Some(identity) && self.tenant_of(*number) == tenant
        })
    }

    pub(crate) fn is_replaced(&self, number: JobNumber) -> bool {
        find_attribute!(self.attributes(number), ReplacedBy).is_some()
    }

    pub(crate) fn is_waiting(&self, number: JobNumber) -> bool {
        let state = self.get(number).map(|job| &job.state);
        matches!(state, Some(State::Queued | State::Delayed { .. }))
    }

    fn tenant_of(&self, number: JobNumber) -> Option<&str> {
        self.launch_options(number).tenant.as_deref()
    }

    fn dedup_identity(&self, number: JobNumber) -> Option<Identity<'_>> {
        let key = find_attribute!(self.attributes(number), DedupKey)?;
        let spec = self.spec(self.get(number)?.terms)?;
        Some((self.job_owner(number), spec.event.as_deref()?, &**key))
    }

    /// Indexes the key of a job as its state requires, or removes it unless the job `is_listed`.
    pub(super) fn track_dedup_key(&mut self, number: JobNumber, is_listed: bool) {
        let Some(identity) = self.dedup_identity(number) else {
            return;
        };
        let hashes = [
            hash_of(&identity),
            hash_of(&(identity, self.tenant_of(number))),
        ];
        let is_waiting = is_listed && self.is_waiting(number);
        let is_running = is_listed && self.get(number).is_some_and(|job| job.current().is_some());
        let may_be_replaced = (is_waiting || is_running) && !self.is_replaced(number);
        self.dedup_keys.toggle((hashes[0], number), is_waiting);
        self.tenant_dedup_keys
            .toggle((hashes[1], number), may_be_replaced);
    }
}
