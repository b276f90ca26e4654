//! The first entry of a new leader (S39, S41).

use crate::engine::context::ApplyContext;
use crate::model::command::Entry;
use crate::model::job::{JobNumber, PutBackCause, ServerNumber};
use crate::state::Pool;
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
        let starting: Vec<JobNumber> = self
            .index
            .starting
            .iter()
            .map(|(_, number)| *number)
            .collect();
        for number in starting {
            self.requeue(number, PutBackCause::Takeover, context);
        }
        let servers: Vec<ServerNumber> = self
            .servers
            .iter()
            .filter(|(_, server)| server.seen_under == before)
            .map(|(number, _)| *number)
            .collect();
        for number in servers {
            self.servers.change(&number, |server| server.heard_at = now);
        }
        let leased: Vec<JobNumber> = self.index.leased.iter().copied().collect();
        for number in leased {
            let lease = self.jobs.get(&number).and_then(|job| job.lease.as_deref());
            if lease.is_some_and(|lease| lease.seen_under == before) {
                self.jobs.change(&number, |job| {
                    if let Some(lease) = &mut job.lease {
                        lease.heard_at = now;
                    }
                });
            }
        }
        self.schedule(context);
    }
}
