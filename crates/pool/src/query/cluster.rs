//! Cluster-wide values: the leader term, time, format and counters.

use crate::model::command::Claim;
use crate::model::stats::Stats;
use crate::model::time::{Instant, Stamp};
use crate::state::Pool;

impl Pool {
    /// The current leader term. Entries from other terms are ignored (S39).
    #[must_use]
    pub fn claim(&self) -> Claim {
        self.header.claim
    }

    /// The number of takeovers, as used by
    /// [`Server::seen_under`](crate::server::Server::seen_under).
    #[must_use]
    pub fn takeovers(&self) -> u64 {
        self.header.takeovers
    }

    /// The latest timestamp. Leaders never use an earlier one (S36).
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        self.header.stamp
    }

    /// When the leader must next propose an entry: for a delay, timeout, override or server
    /// expiry, awaited rate or time limit. Returns the state's current time if work is left over.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.has_leftover_heads() || self.exceeds_finished_max() || self.must_free_memory() {
            return Some(self.now());
        }
        let index = &self.index;
        let jobs = [
            &index.delayed,
            &index.starting,
            &index.time_limits,
            &index.queue_deadlines,
        ];
        let scopes = [&index.override_ends, &index.openings];
        let jobs = jobs
            .into_iter()
            .filter_map(|set| set.first())
            .map(|(at, _)| *at);
        let scopes = scopes
            .into_iter()
            .filter_map(|set| set.first())
            .map(|(at, _)| *at);
        let server = index.server_expiries.first().map(|(at, _)| *at);
        let deadlines = jobs.chain(scopes).chain(server);
        deadlines.chain(index.managed.next_fit()).min()
    }

    /// The format version of the state and its rules. It starts at
    /// [`FORMAT_FIRST`](crate::state::FORMAT_FIRST) and never decreases.
    #[must_use]
    pub fn format(&self) -> u32 {
        self.header.format
    }

    /// The number of heads evaluated and segments moved since creation or restore. This measures
    /// scheduler work and is not replicated.
    #[must_use]
    pub fn heads_visited(&self) -> u64 {
        self.index.visited
    }

    /// The counters.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.header.stats
    }
}
