//! Finds the jobs that a submission joins, replaces or supersedes through its `dedup_key` (S101, S186, S192).

use crate::collections::digest::hash_of;
use crate::model::attribute::find_attribute;
use crate::model::job::{JobNumber, State};
use crate::model::rerun::{JobLink, ReplacedKey};
use crate::model::retention::JobResult;
use crate::parts::jobs::Jobs;

/// The owner, event and key that duplicates share.
pub(crate) type Identity<'a> = (Option<&'a str>, &'a str, &'a str);

/// What a job is to a later replacement with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    /// Unfinished, and not replaced.
    Current,
    /// Unfinished, although it was replaced.
    Outdated,
    /// Finished without success, and not replaced before that.
    Unsuccessful,
}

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
        self.versions_with(identity, tenant, Version::Current)
    }

    fn versions_with<'a>(
        &'a self,
        identity: Identity<'a>,
        tenant: Option<&'a str>,
        version: Version,
    ) -> impl Iterator<Item = JobNumber> {
        let hash = hash_of(&(identity, tenant));
        let alike = (hash, version, JobNumber(0))..=(hash, version, JobNumber(u64::MAX));
        let numbers = self.tenant_dedup_keys.range(alike);
        numbers.map(|(.., number)| *number).filter(move |number| {
            self.dedup_identity(*number) == Some(identity) && self.tenant_of(*number) == tenant
        })
    }

    /// The oldest such version among the jobs that have this one's identity and tenant.
    fn first_version_of(&self, number: JobNumber, version: Version) -> Option<JobNumber> {
        self.versions_with(
            self.dedup_identity(number)?,
            self.tenant_of(number),
            version,
        )
        .next()
    }

    /// The oldest replaced job with this one's key that still runs.
    pub(crate) fn outdated_beside(&self, number: JobNumber) -> Option<JobNumber> {
        self.first_version_of(number, Version::Outdated)
    }

    /// Lets a replacement supersede the jobs with its key that did not succeed. One row stands for them
    /// all, since there may be very many.
    pub(crate) fn supersede_with(&mut self, new: JobLink) {
        if self
            .first_version_of(new.number, Version::Unsuccessful)
            .is_some()
            && let Some(key) = self.replaced_key(new.number)
        {
            self.tables.last_replacements.insert(key, new);
        }
    }

    /// The job that replaced this one, or else the last replacement of its key after it had ended.
    pub(crate) fn superseded_by(&self, number: JobNumber) -> Option<&JobLink> {
        find_attribute!(self.attributes(number), ReplacedBy).or_else(|| {
            let last = self
                .tables
                .last_replacements
                .get(&self.replaced_key(number)?);
            last.filter(|last| last.number > number)
        })
    }

    /// Call this when a job is evicted, once it is out of the indexes.
    pub(super) fn forget_last_replacement(&mut self, number: JobNumber) {
        if self.tables.last_replacements.len() > 0
            && self
                .first_version_of(number, Version::Unsuccessful)
                .is_none()
            && let Some(key) = self.replaced_key(number)
        {
            self.tables.last_replacements.remove(&key);
        }
    }

    fn replaced_key(&self, number: JobNumber) -> Option<ReplacedKey> {
        let (owner, event, dedup_key) = self.dedup_identity(number)?;
        Some(ReplacedKey {
            owner: owner.map(Into::into),
            event: event.into(),
            dedup_key: dedup_key.into(),
            tenant: self.tenant_of(number).map(Into::into),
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
        self.job_options(number).tenant.as_deref()
    }

    fn dedup_identity(&self, number: JobNumber) -> Option<Identity<'_>> {
        let key = find_attribute!(self.attributes(number), DedupKey)?;
        let spec = self.spec(self.get(number)?.spec)?;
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
        self.dedup_keys.toggle((hashes[0], number), is_waiting);
        let version = match (
            self.get(number).and_then(JobResult::of),
            self.is_replaced(number),
        ) {
            (None, false) => Version::Current,
            (None, true) => Version::Outdated,
            (Some(JobResult::Succeeded), _) | (Some(_), true) => return,
            (Some(_), false) => Version::Unsuccessful,
        };
        self.tenant_dedup_keys
            .toggle((hashes[1], version, number), is_listed);
    }
}
