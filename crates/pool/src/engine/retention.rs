//! Evicts finished jobs (S47).

use crate::collections::digest::hash_of;
use crate::engine::context::SWEPT_PER_ENTRY_MAX;
use crate::model::job::{JobNumber, State, TermsNumber};
use crate::model::time::{Instant, SECOND_US};
use crate::state::Pool;

impl Pool {
    /// When the oldest finished job passes `retention_s`. The first entry from then on evicts it.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        let (ended, _) = self.index.finished.first()?;
        (*ended > Instant::EPOCH).then(|| ended.plus_s(self.header.settings.retention_s.into()))
    }

    /// Evicts finished jobs that exceed the age, count or size limit (S47, S57). The work is
    /// bounded, so a large reduction of a limit takes several entries.
    pub(crate) fn evict_finished(&mut self) {
        let kept_us = i64::from(self.header.settings.retention_s) * SECOND_US;
        let horizon = self.now().plus_us(-kept_us);
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            let Some((at, number)) = self.index.finished.first().copied() else {
                break;
            };
            let too_old = at <= horizon && at > Instant::EPOCH;
            if !too_old && !self.exceeds_finished_max() && !self.must_free_memory() {
                break;
            }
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
            self.index.finished.remove(&(end.at, number));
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
