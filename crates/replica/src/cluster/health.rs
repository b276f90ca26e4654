//! Checks whether a write could commit, and whether this node is ready.
//!
//! Heartbeats prove only that the leader is alive, so a follower asks the leader to confirm its
//! quorum. Nothing is written to the log.
//!
//! Concurrent callers share a round.

use super::membership::{is_committed_voter, responsive_within};
use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::Answer;
use crate::model::config::Member;
use crate::model::status::{Health, Leadership};
use crate::peer::elections::is_quorum;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{sleep, timeout};

/// How often per heartbeat interval the leader looks at replication while it waits.
const POLLS_PER_HEARTBEAT: u32 = 10;

/// Takes at most three request timeouts.
pub(crate) async fn check(core: &Core) -> Health {
    // It could not take over, so the cluster cannot lose another node.
    if core.unserved_format.borrow().is_some() {
        return Health::Behind;
    }
    let limit = core.timers.request_timeout();
    let confirmed = async {
        match confirmed_index(core).await {
            // One late heartbeat does not mean that the quorum is lost.
            None => confirmed_index(core).await,
            index => index,
        }
    };
    let Ok(Some(index)) = timeout(limit * 2, confirmed).await else {
        return Health::NoQuorum;
    };
    if core.network.disks.own.is_stalled() {
        return Health::DiskStalled;
    }
    let mut applied = core.state.applied();
    let reached = timeout(limit, applied.wait_for(|applied| *applied >= index));
    if !matches!(reached.await, Ok(Ok(_))) {
        return Health::Behind;
    }
    if !is_committed_voter(core, core.node) {
        return Health::Learner;
    }
    predecessor(core).map_or(Health::Ready, |node| Health::Replaces { node })
}

/// A voter with this node's address. It still counts toward the size of the quorum.
fn predecessor(core: &Core) -> Option<NodeId> {
    let has_own_address = |node| core.member(node).is_some_and(|it| it.peer == core.own.peer);
    let members = core.members();
    let mut voters = members.voter_ids();
    voters.find(|node| *node != core.node && has_own_address(*node))
}

/// An index that covers every acknowledged write, if the leader has a quorum.
async fn confirmed_index(core: &Core) -> Option<u64> {
    let leadership = core.leadership.borrow().clone();
    match leadership {
        Leadership::Unknown => None,
        Leadership::Leader { .. } => confirm(core).await,
        Leadership::Follower { leader } => ask(core, &leader).await,
    }
}

async fn ask(core: &Core, leader: &Member) -> Option<u64> {
    let (node, at) = (leader.node, leader.to_node());
    core.network.quorum(node, &at).await.ok()?
}

/// Responds to a follower's check.
pub(crate) async fn handle_quorum(core: &Core) -> Answer {
    Answer::Quorum(confirm(core).await)
}

/// Leader only: the commit index, once a live quorum has it. A voter that answers heartbeats while it
/// is far behind, or while its disk is stalled, cannot acknowledge a write.
async fn confirm(core: &Core) -> Option<u64> {
    if !core.is_serving() {
        return None;
    }
    let confirmed = async {
        core.read_index.confirm().await.ok()?;
        let last = core.state.applied_index();
        while core.is_serving() {
            if is_on_live_quorum(core, last) {
                return Some(last);
            }
            sleep(core.timers.heartbeat() / POLLS_PER_HEARTBEAT).await;
        }
        None
    };
    timeout(core.timers.request_timeout(), confirmed)
        .await
        .ok()?
}

/// Whether `index` is on a responsive quorum.
fn is_on_live_quorum(core: &Core, index: u64) -> bool {
    let mut holders = responsive_within(core, core.timers.lease());
    let replication = core
        .raft
        .data_metrics()
        .borrow_watched()
        .replication
        .clone();
    let matched = |node: &NodeId| replication.as_ref()?.get(node).copied()?;
    holders.retain(|node| *node == core.node || matched(node).is_some_and(|id| id.index >= index));
    is_quorum(core.members().membership(), &holders)
}
