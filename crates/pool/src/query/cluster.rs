//! Cluster-wide values: the leader term, time, format and counters.

use crate::engine::{ClusterState, ledger};
use crate::model::command::Term;
use crate::model::refund::{LeaderChange, RefundCause};
use crate::model::stats::Stats;
use crate::model::time::{Instant, Stamp};
use crate::query::QueryView;

impl ClusterState {
    /// The current leader term. Entries from other terms are ignored (S39).
    #[must_use]
    pub fn term(&self) -> Term {
        self.header.term
    }

    /// The number of takeovers, as used by
    /// [`Worker::seen_under`](crate::worker::Worker::seen_under).
    #[must_use]
    pub fn takeovers(&self) -> u64 {
        self.header.takeovers
    }

    /// The latest timestamp. Leaders never use an earlier one (S36).
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        self.header.stamp
    }

    /// When the leader must next propose an entry: for a delay, timeout, override or worker
    /// expiry, awaited rate or time limit. Returns the state's current time if work is left over.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.query_view().next_deadline()
    }

    /// When an entry could next free a finished job, a receipt or a tenant. No decision waits for it.
    #[must_use]
    pub fn next_sweep(&self) -> Option<Instant> {
        let times = [
            self.jobs.next_expiry(&self.header),
            self.receipts.next_expiry(&self.header),
            self.windows.next_tenant_check(),
        ];
        times.into_iter().flatten().min()
    }

    /// Whether tenants are being migrated, removed after a reset, or adjusted to many edits, or the ledger is
    /// being migrated or compacted. Each entry does a bounded part of that (S120, S148).
    #[must_use]
    pub fn has_maintenance(&self) -> bool {
        self.windows.has_urgent_maintenance() || ledger::needs_maintenance(self.gates())
    }

    /// The format version of the state and its rules. It starts at
    /// [`FORMAT_FIRST`](crate::state::FORMAT_FIRST) and never decreases.
    #[must_use]
    pub fn format(&self) -> u32 {
        self.header.format
    }

    /// The counters.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.header.stats
    }

    /// How many starts were refunded for this cause since the counters were reset (S178).
    #[must_use]
    pub fn refunds(&self, cause: RefundCause) -> u64 {
        self.usage.refunds(cause)
    }

    /// The recent changes of leader with the new leader's term, oldest first (S179).
    pub fn leader_changes(&self) -> impl Iterator<Item = (u64, LeaderChange)> {
        self.usage.leader_changes()
    }
}

impl QueryView<'_> {
    /// See `ClusterState::next_deadline`.
    pub(crate) fn next_deadline(self) -> Option<Instant> {
        if self.waiters.has_leftover_heads()
            || self.gates.jobs.needs_room(self.gates.header)
            || self.gates.jobs.lane_migration().is_some()
            || self.gates.jobs.first_unsettled_fan_out().is_some()
        {
            return Some(self.gates.now());
        }
        let deadlines = [
            self.gates.jobs.states().next_deadline(),
            self.gates.windows.override_ends().next_deadline(),
            self.gates.windows.pause_ends().next_deadline(),
            self.gates.windows.next_credit_end(),
            self.gates.fleet.next_deadline(),
            self.waiters.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }
}
