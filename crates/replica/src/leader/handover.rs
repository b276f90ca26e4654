//! Transfers leadership away from a node whose disk has stalled, or that the others cannot connect to
//! (S140). Its heartbeats still arrive, so no follower would start an election.

use crate::cluster::membership;
use crate::cluster::vitals::ClusterVitals;
use crate::core::Core;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Each attempt holds back writes for a moment.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until cancelled at the end of the term.
pub(super) async fn when_unfit(core: &Core) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let (node, vitals) = (core.node, ClusterVitals::of(core));
        if vitals.can_lead(node) || !core.is_serving() {
            continue;
        }
        let Some(to) = membership::best_successor(core).filter(|to| vitals.can_lead(*to)) else {
            continue;
        };
        let reason = match vitals.is_stalled(node) {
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
