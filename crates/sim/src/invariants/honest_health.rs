//! A health check reports a quorum only if a majority of the voters was connected while it ran.

use super::{Observations, Observer};
use fermata_replica::{Health, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The nodes that are down or cannot exchange messages with any other, and since when.
pub(crate) type Isolated = BTreeMap<u64, Duration>;

impl Observer {
    /// Records which nodes are isolated at `now`.
    pub(crate) fn set_isolated(&self, nodes: &BTreeSet<u64>, now: Duration) {
        let isolated = &mut self.lock().isolated;
        isolated.retain(|node, _| nodes.contains(node));
        for node in nodes {
            isolated.entry(*node).or_insert(now);
        }
    }

    pub(crate) fn isolated(&self) -> Isolated {
        self.lock().isolated.clone()
    }

    /// Checks a result of the node with `status`. `before` is from when its check began.
    pub(crate) fn health(&self, status: &Status, health: Health, before: &Isolated) {
        let mut observed = self.lock();
        observed.health_checks += 1;
        observed.ready_checks += u64::from(health == Health::Ready);
        let mut isolated = before.clone();
        isolated.retain(|node, since| observed.isolated.get(node).is_some_and(|it| it == since));
        let is_connected = |node: u64| {
            node == status.node
                || !(isolated.contains_key(&node) || isolated.contains_key(&status.node))
        };
        let has_majority = |view: &Status| {
            let voters = view.members.iter().filter(|it| it.voter);
            let connected = voters.clone().filter(|it| is_connected(it.member.node));
            2 * connected.count() > voters.count()
        };
        // Any node's membership may be the newest.
        let is_possible = observed.statuses.values().chain([status]).any(has_majority);
        if health.has_quorum() && !is_possible {
            let (node, isolated) = (status.node, Vec::from_iter(isolated.keys()));
            observed.violate(format!(
                "node {node} reported a quorum while nodes {isolated:?} were isolated"
            ));
        }
    }
}

/// A check that always fails would pass the above.
pub(super) fn check(observed: &mut Observations) {
    if observed.health_checks > 0 && observed.ready_checks == 0 {
        observed.violate("no node was ever ready".to_owned());
    }
}
