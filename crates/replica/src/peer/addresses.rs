//! Where each peer can be reached.
//!
//! A discovered address is tried alongside the recorded one and never replaces it. The handshake
//! verifies the node and cluster ids, so a wrong address is harmless.

use crate::format::raft::{Membership, NodeId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Nodes without a leader keep refreshing discovered addresses, and a leader records them.
const DISCOVERED_AGE_MAX: Duration = Duration::from_secs(60);

/// The members' current addresses. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<BTreeMap<NodeId, Entry>>>);

#[derive(Default)]
struct Entry {
    /// The address in the membership.
    recorded: String,
    /// Another address at which the node was seen, and when.
    discovered: Option<(String, Instant)>,
}

impl Addresses {
    pub(super) fn update(&self, membership: &Membership) {
        let mut entries = self.lock();
        entries.retain(|node, _| membership.get_node(node).is_some());
        for (&node, at) in membership.nodes() {
            entries
                .entry(node)
                .or_default()
                .recorded
                .clone_from(&at.peer);
        }
    }

    /// Notes that a member was seen at `address`.
    pub(crate) fn discover(&self, node: NodeId, address: &str) {
        if let Some(entry) = self.lock().get_mut(&node)
            && entry.recorded != address
        {
            entry.discovered = Some((address.to_owned(), Instant::now()));
        }
    }

    /// The addresses to try; none unless `node` is a member.
    pub(crate) fn of(&self, node: NodeId) -> Vec<String> {
        let entries = self.lock();
        let Some(entry) = entries.get(&node) else {
            return Vec::new();
        };
        let mut addresses = vec![entry.recorded.clone()];
        if let Some((address, at)) = &entry.discovered
            && *address != entry.recorded
            && at.elapsed() < DISCOVERED_AGE_MAX
        {
            addresses.push(address.clone());
        }
        addresses
    }

    /// Like [`Addresses::of`], with `fallback` for a node that is not listed yet.
    pub(crate) fn with_fallback(&self, node: NodeId, fallback: &str) -> Vec<String> {
        let mut addresses = self.of(node);
        if addresses.is_empty() {
            addresses.push(fallback.to_owned());
        }
        addresses
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
