//! The nested permits whose wait may be a deadlock (S143). The list is empty between commands.

use alloc::vec::Vec;

use crate::model::job::JobNumber;
use crate::parts::jobs::Jobs;

/// How many of the newest nested permits are checked after a limit has changed. Part of the format.
const RECHECKED_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct DeadlockCandidates(Vec<JobNumber>);

impl DeadlockCandidates {
    /// Adds a job that begins to wait, if it is a nested permit.
    pub(crate) fn add(&mut self, job: JobNumber, jobs: &Jobs) {
        if jobs.nesting(job).is_some() {
            self.0.push(job);
        }
    }

    /// Call this after a change that may have lowered a concurrency limit.
    pub(crate) fn add_newest(&mut self, jobs: &Jobs) {
        self.0.extend(jobs.all_nested().take(RECHECKED_MAX));
        self.0.sort_unstable();
        self.0.dedup();
    }

    pub(crate) fn pop(&mut self) -> Option<JobNumber> {
        self.0.pop()
    }
}
