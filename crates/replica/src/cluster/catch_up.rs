//! Keeps a node that has truncated its log from electing a leader that lacks acknowledged writes (S176).
//!
//! A faulty disk can zero a write that it had synced, which looks like a torn one. If this node acknowledged that
//! write, one other voter may have the only copy. So until it has caught up, it takes part in no election before it
//! has contacted every voter, and then supports only the most up-to-date log.
//!
//! Almost every truncation removes an ordinary torn write, and any majority must recover from a power cut by itself. The wait
//! therefore ends after [`WAIT_MAX`].

use crate::core::Core;
use crate::format::log::LogId;
use crate::format::raft::{Membership, NodeId};
use crate::peer::elections::is_quorum;
use crate::peer::repair_guard::Support;
use crate::store::Disk;
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a majority waits without a leader. Machines that lost power together boot within this of each other.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Call this before Raft runs.
pub(crate) fn begin<D: Disk>(core: &Arc<Core>, log: D::Log) {
    core.network.repair_guard.set(Support::Nobody);
    tracing::warn!(
        node = core.node,
        "this node has truncated its log; until it has caught up, it contacts every voter before it votes"
    );
    core.tasks.spawn(run::<D>(Arc::clone(core), log));
}

async fn run<D: Disk>(core: Arc<Core>, log: D::Log) {
    guard_elections(&core).await;
    let marked = async {
        // An entry may be applied before it is synced here.
        D::flush(&log).await?;
        core.network.repair_guard.set(Support::Any);
        D::mark_caught_up(&log).await
    };
    match marked.await {
        Ok(()) => tracing::info!(node = core.node, "caught up after truncating the log"),
        Err(error) => tracing::warn!(%error, "cannot record that the node has caught up"),
    }
}

/// Returns once this node has caught up.
async fn guard_elections(core: &Core) {
    let (mut logs, mut wait) = (VoterLogs::default(), Wait::default());
    while !has_caught_up(core) {
        // Raft's metrics list no members until it has run, which would look as if all had responded.
        let members = core.raft_state(|state| Arc::clone(state.membership_state.effective()));
        let Some(members) = members.await else {
            return std::future::pending().await;
        };
        let (members, begun) = (members.membership(), Instant::now());
        let mut peers = Vec::from_iter(members.voter_ids().filter(|node| *node != core.node));
        let up = logs.poll(core, members, &peers).await;
        core.network.repair_guard.set(if wait.has_expired() {
            Support::Any
        } else {
            logs.support(&peers)
        });
        sleep(core.timers.heartbeat()).await;
        if is_quorum(members, &up) && core.leader_silence() > core.timers.lease() {
            peers.retain(|node| !up.contains(node));
            wait.add(begun.elapsed(), &peers);
        }
    }
}

/// Whether this node has applied what its leader had committed at some time after the start.
fn has_caught_up(core: &Core) -> bool {
    let applied = core.raft.data_metrics().borrow_watched().last_applied;
    let leader = *core.newest_leader.borrow();
    // Before its own first entry, a leader does not know what its predecessors have committed.
    let is_of_leader = applied
        .zip(leader)
        .is_some_and(|(applied, leader)| LogId::from(applied).term == leader.leader_id.term);
    core.is_serving() || (is_of_leader && core.was_current())
}

/// What the other voters have reported.
#[derive(Default)]
struct VoterLogs {
    /// The last entry of each voter that has responded.
    last_entries: BTreeMap<NodeId, Option<LogId>>,
}

impl VoterLogs {
    /// Returns the nodes that are up, including this one.
    async fn poll(
        &mut self,
        core: &Core,
        members: &Membership,
        peers: &[NodeId],
    ) -> BTreeSet<NodeId> {
        let ask = async |node: NodeId| {
            let at = members.get_node(&node)?;
            Some((node, core.network.last_entry(node, at).await.ok()?))
        };
        let responses = join_all(peers.iter().copied().map(ask)).await;
        let mut up = BTreeSet::from([core.node]);
        for (node, last) in responses.into_iter().flatten() {
            self.last_entries.insert(node, last);
            up.insert(node);
        }
        up
    }

    fn support(&self, peers: &[NodeId]) -> Support {
        let logs = peers
            .iter()
            .map(|node| self.last_entries.get(node).copied());
        match logs.collect::<Option<Vec<_>>>() {
            Some(logs) => Support::AtLeast(logs.into_iter().max().flatten()),
            None => Support::Nobody,
        }
    }
}

#[derive(Default)]
struct Wait {
    /// For how long a majority has been up without a leader.
    waited: Duration,
    has_warned: bool,
}

impl Wait {
    fn has_expired(&self) -> bool {
        self.waited >= WAIT_MAX
    }

    fn add(&mut self, time: Duration, missing: &[NodeId]) {
        if self.has_expired() {
            return;
        }
        self.waited += time;
        if !missing.is_empty() && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                ?missing,
                "no leader is elected for up to {} s, because the missing nodes may have writes that this \
                 node has truncated from its log; start them now",
                WAIT_MAX.as_secs()
            );
        }
        if self.has_expired() {
            tracing::warn!(
                ?missing,
                "voting without the missing nodes; if this disk lost a synced write that only they have, it is lost"
            );
        }
    }
}
