//! Evicts finished jobs (S47, S98).

use crate::collections::digest::hash_of;
use crate::engine::context::SWEPT_PER_ENTRY_MAX;
use crate::model::job::{Job, JobNumber, State, TermsNumber};
use crate::model::limits::{DURATION_S_MAX, within};
use crate::model::memory::GRACE_S;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::retention::{FAILED_RETENTION_S_DEFAULT, Tier};
use crate::model::time::Instant;
use crate::state::Pool;
use crate::state::index::finished::Ending;

/// Dropped jobs displace failures until they are one in this many finished jobs (S98).
const DROPPED_SHARE: usize = 10;

impl Pool {
    /// How long worker jobs that did not succeed are kept. Formats before 3 have no such setting.
    #[must_use]
    pub fn failed_retention_s(&self) -> Option<u64> {
        let stored = || self.failed_retention.get(&()).copied();
        self.features()
            .retains_failures()
            .then(|| stored().unwrap_or(FAILED_RETENTION_S_DEFAULT))
    }

    pub(super) fn set_failed_retention(&mut self, seconds: u64) -> Result<Outcome, Refusal> {
        within("failed_retention_s", seconds, 0, DURATION_S_MAX).map_err(Refusal::Invalid)?;
        self.failed_retention.insert((), seconds);
        Ok(Outcome::Done)
    }

    pub(super) fn tier_of(&self, job: &Job) -> Tier {
        let spec = self.index.interner.get(job.terms);
        spec.map_or(Tier::Ordinary, |spec| Tier::of(job, &spec.terms))
    }

    /// When the next finished job passes its retention. The first entry from then on evicts it.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.first_to_expire().map(|(at, _)| at)
    }

    fn first_to_expire(&self) -> Option<(Instant, JobNumber)> {
        let ordinary_s = u64::from(self.header.settings.retention_s);
        let expiry = |tier: Tier| {
            let (ended, number) = self.index.finished.oldest(&[tier])?;
            let kept_s = match tier {
                Tier::Ordinary => ordinary_s,
                _ => ordinary_s.max(self.failed_retention_s().unwrap_or(0)),
            };
            Some((ended, ended.plus_s(kept_s), number))
        };
        let expiries = Tier::ALL.into_iter().filter_map(expiry);
        let (ended, at, number) = expiries.min_by_key(|(_, at, number)| (*at, *number))?;
        (ended > Instant::EPOCH).then_some((at, number))
    }

    /// Whether a job ended long enough ago that its launcher has read the result (S57).
    pub(super) fn is_past_grace(&self, (ended, _): Ending) -> bool {
        ended.plus_s(GRACE_S) <= self.now()
    }

    /// The finished job to evict if there are too many, or they are too large (S98).
    pub(super) fn next_victim(&self) -> Option<Ending> {
        let finished = &self.index.finished;
        let failure = finished.oldest(&[Tier::Failure]);
        let Some(failure) = failure.filter(|_| self.features().retains_failures()) else {
            return finished.oldest(&Tier::ALL);
        };
        let other = finished.oldest(&[Tier::Ordinary, Tier::Dropped]);
        let count = |tier: Tier| finished.tier(tier).len();
        if other.is_some_and(|it| self.is_past_grace(it)) {
            other
        } else if count(Tier::Dropped) > finished.len() / DROPPED_SHARE + 1 {
            finished.oldest(&[Tier::Dropped])
        } else if self.is_past_grace(failure) || count(Tier::Failure) * 2 > finished.len() {
            Some(failure)
        } else {
            other
        }
    }

    /// Evicts finished jobs that exceed the age, count or size limit (S47, S57). The work is
    /// bounded, so a large reduction of a limit takes several entries.
    pub(crate) fn evict_finished(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let expired = self.first_to_expire().filter(|(at, _)| *at <= self.now());
            let needs_room = || self.exceeds_finished_max() || self.must_free_memory();
            let next = expired.or_else(|| needs_room().then(|| self.next_victim())?);
            let Some((_, number)) = next else {
                break;
            };
            self.evict(number);
        }
    }

    /// Removes a finished job.
    pub(super) fn evict(&mut self, number: JobNumber) {
        self.subtract_usage(number);
        self.remove_params(number);
        self.job_origins.remove(&number);
        self.job_options.remove(&number);
        self.job_attributes.remove(&number);
        self.throttles.remove(&number);
        let Some(job) = self.jobs.remove(&number) else {
            return;
        };
        if let State::Ended(end) = &job.state {
            let tier = self.tier_of(&job);
            self.index.finished.remove(tier, (end.at, number));
        }
        self.index.job_ids.remove(hash_of(&*job.id), number);
        self.release_spec(job.terms);
    }

    pub(crate) fn exceeds_finished_max(&self) -> bool {
        let finished_max = usize::try_from(self.header.settings.finished_max);
        finished_max.is_ok_and(|finished_max| self.index.finished.len() > finished_max)
    }

    /// Drops a reference to a job spec, and deletes the spec if it was the last.
    pub(crate) fn release_spec(&mut self, terms: TermsNumber) {
        if self.index.interner.release(terms) {
            self.terms.remove(&terms);
        }
    }
}
