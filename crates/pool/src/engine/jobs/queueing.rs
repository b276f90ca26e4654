//! Moves jobs in and out of their queues, and tells the usage history.

use crate::engine::Pool;
use crate::model::job::{JobNumber, ScopeNumber};

impl Pool {
    /// Returns whether the job became the first of its queue.
    pub(crate) fn enqueue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        self.touch_history(pool);
        self.expand_tenant_of(number, pool);
        if self.jobs.nesting(number).is_some() {
            self.unchecked_waits.push(number);
        }
        self.scheduler().enqueue(number, pool)
    }

    pub(crate) fn dequeue(&mut self, number: JobNumber, pool: ScopeNumber) {
        if self.scheduler().dequeue(number, pool) {
            self.release_tenant_of(number, pool);
            self.touch_history(pool);
        }
    }
}
