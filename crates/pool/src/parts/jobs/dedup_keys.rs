//! Finds the waiting job that has a `dedup_key` (S101).

use crate::collections::digest::hash_of;
use crate::model::attribute::find_attribute;
use crate::model::job::{JobNumber, State};
use crate::parts::jobs::Jobs;

/// The owner, event and key that duplicates share.
type Identity<'a> = (Option<&'a str>, &'a str, &'a str);

impl Jobs {
    /// The oldest queued or delayed job with this identity.
    pub(crate) fn waiting_with(&self, identity: Identity<'_>) -> Option<JobNumber> {
        let hash = hash_of(&identity);
        let alike = (hash, JobNumber(0))..=(hash, JobNumber(u64::MAX));
        let mut numbers = self.dedup_keys.range(alike).map(|(_, number)| *number);
        numbers.find(|number| self.dedup_identity(*number) == Some(identity))
    }

    fn dedup_identity(&self, number: JobNumber) -> Option<Identity<'_>> {
        let key = find_attribute!(self.attributes(number), DedupKey)?;
        let spec = self.spec(self.get(number)?.terms)?;
        Some((self.job_owner(number), spec.event.as_deref()?, &**key))
    }

    /// Indexes the key of a job if it may be waiting and is, and otherwise removes it.
    pub(super) fn track_dedup_key(&mut self, number: JobNumber, may_wait: bool) {
        let Some(identity) = self.dedup_identity(number) else {
            return;
        };
        let entry = (hash_of(&identity), number);
        let state = self.get(number).map(|job| &job.state);
        if may_wait && matches!(state, Some(State::Queued | State::Delayed { .. })) {
            self.dedup_keys.insert(entry);
        } else {
            self.dedup_keys.remove(&entry);
        }
    }
}
