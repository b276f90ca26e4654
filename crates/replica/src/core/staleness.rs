//! Tracks how stale the local copy of the state is.
//!
//! Every append and heartbeat carries the leader's commit index. Once a follower has applied that
//! index, its copy is current as of that message. A leader's copy is current as of its last quorum
//! acknowledgement.
//!
//! Limitation: in a five-node cluster, a follower partitioned together with the leader still gets
//! heartbeats. Its copy looks fresh while the leader's grows stale.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The last monotonic time at which the copy was known to be current.
#[derive(Debug, Default)]
pub(crate) struct Staleness(Mutex<State>);

#[derive(Clone, Copy, Debug, Default)]
struct State {
    /// `None` before the first contact with a leader.
    current_at_us: Option<i64>,
    /// A reported commit index that is not applied yet.
    pending: Option<PendingCommit>,
}

#[derive(Clone, Copy, Debug)]
struct PendingCommit {
    sent_us: i64,
    committed: u64,
}

impl Staleness {
    /// Records a commit index that the leader sent no earlier than `sent_us`.
    pub(crate) fn record_append(&self, sent_us: i64, committed: u64, applied: u64) {
        let mut state = self.state(applied);
        // Keep the oldest pending index: under load the newest is never reached.
        if state.pending.is_some() {
            return;
        }
        if committed <= applied {
            state.current_at_us = state.current_at_us.max(Some(sent_us));
        } else {
            state.pending = Some(PendingCommit { sent_us, committed });
        }
    }

    /// Records that a quorum acknowledged a request sent at `asked_us`.
    pub(crate) fn record_quorum_ack(&self, asked_us: i64) {
        let mut state = self.lock();
        state.current_at_us = state.current_at_us.max(Some(asked_us));
        state.pending = None;
    }

    /// The last monotonic time at which the copy was known to be current.
    pub(crate) fn at_us(&self, applied: u64) -> Option<i64> {
        self.state(applied).current_at_us
    }

    fn state(&self, applied: u64) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        if let Some(come) = state
            .pending
            .take_if(|pending| pending.committed <= applied)
        {
            state.current_at_us = state.current_at_us.max(Some(come.sent_us));
        }
        state
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_current_as_of_last_applied_commit_index() {
        let staleness = Staleness::default();
        assert_eq!(staleness.at_us(9), None, "no leader contact yet");
        staleness.record_append(10, 5, 5);
        assert_eq!(staleness.at_us(5), Some(10));
        // Entries 6 to 8 arrive and are applied one by one.
        staleness.record_append(20, 6, 5);
        staleness.record_append(30, 8, 5);
        assert_eq!(staleness.at_us(5), Some(10));
        assert_eq!(staleness.at_us(6), Some(20));
        staleness.record_append(40, 8, 7);
        assert_eq!(staleness.at_us(7), Some(20));
        assert_eq!(staleness.at_us(8), Some(40));
        // A new leader does not know its predecessor's commit index yet.
        staleness.record_append(42, 10, 8);
        staleness.record_append(44, 7, 8);
        assert_eq!(staleness.at_us(8), Some(40));
        staleness.record_quorum_ack(50);
        assert_eq!(staleness.at_us(8), Some(50));
        staleness.record_quorum_ack(45);
        assert_eq!(staleness.at_us(8), Some(50));
    }
}
