//! Moves jobs in and out of their queues, and wakes the heads that time has unblocked.

use super::Scopes;
use crate::model::job::{JobNumber, ScopeNumber};

impl Scopes<'_> {
    /// Returns whether the job became the first of its queue.
    pub(crate) fn enqueue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        self.gauges().touch(pool);
        self.expand_tenant_of(number, pool);
        self.waiters.deadlock_candidates.add(number, self.jobs);
        self.scheduler().enqueue(number, pool)
    }

    pub(crate) fn dequeue(&mut self, number: JobNumber, pool: ScopeNumber) {
        if self.scheduler().dequeue(number, pool) {
            self.release_tenant_of(number, pool);
            self.gauges().touch(pool);
        }
    }

    pub(crate) fn wake_heads(&mut self) {
        self.wake_dormant_heads();
        self.scheduler().advance_time();
    }

    /// Wakes a bounded number of the heads that were put to sleep for the edit of a quota (S147).
    fn wake_dormant_heads(&mut self) {
        for job in self.waiters.heads_to_wake(self.now()) {
            if let Some(pool) = self.jobs.get(job).and_then(|job| job.pool) {
                self.expand_tenant_of(job, pool);
                self.scheduler().wake(job);
            }
        }
        self.scheduler().finish_waking();
    }
}
