//! Tracks which peers have a heartbeat connection open to this node.
//!
//! Every node keeps one open to every peer, and the operating system closes it when the process
//! exits. `cluster/failover.rs` uses this to notice a dead leader.

use crate::format::raft::NodeId;
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The number of open incoming heartbeat connections per peer. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Presence(watch::Sender<BTreeMap<NodeId, usize>>);

/// Counts one connection until dropped.
pub(crate) struct PresenceGuard<'a>(&'a Presence, NodeId);

impl Presence {
    pub(crate) fn register(&self, peer: NodeId) -> PresenceGuard<'_> {
        self.0
            .send_modify(|open| *open.entry(peer).or_default() += 1);
        PresenceGuard(self, peer)
    }

    pub(crate) fn is_connected(&self, peer: NodeId) -> bool {
        self.0.borrow().contains_key(&peer)
    }

    /// Resolves when `peer` has a connection.
    pub(crate) async fn connected(&self, peer: NodeId) {
        self.wait_until(|open| open.contains_key(&peer)).await;
    }

    /// Resolves when `peer` has no connection.
    pub(crate) async fn disconnected(&self, peer: NodeId) {
        self.wait_until(|open| !open.contains_key(&peer)).await;
    }

    async fn wait_until(&self, holds: impl FnMut(&BTreeMap<NodeId, usize>) -> bool) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(holds).await;
    }
}

impl Drop for PresenceGuard<'_> {
    fn drop(&mut self) {
        let PresenceGuard(presence, peer) = *self;
        presence.0.send_modify(|open| {
            open.entry(peer).and_modify(|count| *count -= 1);
            open.retain(|_, count| *count > 0);
        });
    }
}
