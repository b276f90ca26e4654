//! The first entry of a new leader (S39, S41).

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::command::Entry;
use crate::model::job::RequeueCause;
use crate::parts::jobs::Timer;
use alloc::vec::Vec;

impl Pool {
    /// Requeues starting jobs (S39) and restarts the leases seen by the previous leader (S41). That
    /// includes offline servers: only the previous leader knew their last heartbeat, so their jobs
    /// may still be running.
    pub(super) fn take_over(&mut self, entry: &Entry, context: &mut ApplyContext) {
        let before = self.header.takeovers;
        let now = self.now();
        self.header.claim = entry.claim;
        self.header.takeovers += 1;
        if before == 0 {
            self.header.stats.since = now;
        }
        let starting = self.jobs.states().deadlines(Timer::Confirmation).iter();
        for number in Vec::from_iter(starting.map(|(_, number)| *number)) {
            self.requeue(number, RequeueCause::Takeover, context);
        }
        self.fleet.restart_leases(before, now);
        self.jobs.restart_leases(before, now);
        self.schedule(context);
    }
}
