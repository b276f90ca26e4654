//! Transfers leadership away from a node whose disk has stalled, or that the others cannot connect to
//! (S140). Its heartbeats still arrive, so no follower would start an election.

use crate::cluster::membership;
use crate::cluster::vitals::ClusterVitals;
use crate::core::Core;
use crate::format::raft::NodeId;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Each attempt holds back writes for a moment.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// A voter that can lead, if this node cannot.
pub(super) fn needed_successor(core: &Core) -> Option<NodeId> {
    let vitals = ClusterVitals::of(core);
    if vitals.can_lead(core.node) {
        return None;
    }
    membership::best_successor(core).filter(|to| vitals.can_lead(*to))
}

/// Runs until cancelled at the end of the term.
pub(super) async fn when_unfit(core: &Core) {
    loop {
        core.network.wakeups.sleep_at_most(CHECK_INTERVAL).await;
        let Some(to) = needed_successor(core).filter(|_| core.is_serving()) else {
            continue;
        };
        let node = core.node;
        let reason = match core.network.disks.own.is_stalled() {
            true => "its disk is stalled",
            false => "too few nodes can connect to it",
        };
        tracing::warn!(
            node,
            to,
            reason,
            "this node cannot lead; transferring leadership"
        );
        // An unreachable node never hears of its successor, so an error says little.
        let _ = membership::transfer(core, Some(to)).await;
        sleep(RETRY_INTERVAL).await;
    }
}
