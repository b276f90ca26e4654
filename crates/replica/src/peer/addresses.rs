//! Where each peer can be reached.

use crate::format::raft::{Membership, NodeId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The members' current addresses. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<BTreeMap<NodeId, Entry>>>);

#[derive(Default)]
struct Entry {
    /// The address in the membership.
    recorded: String,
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

    /// The addresses to try; none unless `node` is a member.
    pub(crate) fn of(&self, node: NodeId) -> Vec<String> {
        let entries = self.lock();
        let Some(entry) = entries.get(&node) else {
            return Vec::new();
        };
        vec![entry.recorded.clone()]
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
