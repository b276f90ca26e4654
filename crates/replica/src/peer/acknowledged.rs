//! Detects followers that have lost acknowledged entries.
//!
//! A node whose data directory was rolled back must not count toward a quorum. Raft assumes that
//! this never happens, and openraft treats it as an internal error. The response is therefore
//! intercepted: the leader treats the node as unreachable, logs the remedy and notifies it. The
//! node verifies the loss, marks its directory and stops, so it never votes or counts again.
//!
//! Limitation: only the leader that received the acknowledgements can detect this. A later leader
//! treats the node as an ordinary lagging follower.

use super::connection::PeerError;
use crate::format::raft::{LogId, NodeId, Vote};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Each follower's acknowledged index, shared by all peer clients.
#[derive(Clone, Debug, Default)]
pub(super) struct Acknowledged(Arc<Mutex<BTreeMap<NodeId, Progress>>>);

#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The term of the acknowledgements.
    term: u64,
    /// The highest index that the node acknowledged.
    last: u64,
    /// Whether the loss has been logged.
    is_logged: bool,
}

impl Acknowledged {
    /// Records that `node` has all entries up to `last`.
    pub(super) fn record(&self, node: NodeId, vote: &Vote, last: Option<LogId>) {
        let Some(last) = last else { return };
        let term = vote.leader_id.term;
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let progress = progress.entry(node).or_default();
        if progress.term != term {
            *progress = Progress {
                term,
                ..Progress::default()
            };
        }
        progress.last = progress.last.max(last.index);
    }

    /// Fails if `node` had acknowledged the entry that it now reports missing.
    pub(super) fn check_conflict(
        &self,
        node: NodeId,
        vote: &Vote,
        lacks: Option<LogId>,
    ) -> Result<(), PeerError> {
        let Some(lacks) = lacks else { return Ok(()) };
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(progress) = progress.get_mut(&node) else {
            return Ok(());
        };
        if progress.term != vote.leader_id.term || progress.last < lacks.index {
            return Ok(());
        }
        let error = PeerError::RolledBack {
            node,
            acknowledged: progress.last,
            lacks: lacks.index,
        };
        if !std::mem::replace(&mut progress.is_logged, true) {
            tracing::error!(%error, "node excluded from the quorum");
        }
        Err(error)
    }

    /// Drops removed nodes.
    pub(super) fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        progress.retain(|node, _| is_member(*node));
    }
}
