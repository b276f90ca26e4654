//! Replication progress as seen from any node: the members' lag, and catching up for a read.

use super::peer_status::{FRESH_US_MAX, poll_all};
use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::Answer;
use crate::model::status::Status;
use crate::peer::elections::is_quorum;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::{sleep, timeout};

/// Responds to a lag request. The list is empty unless this node is the leader.
pub(crate) fn handle_lag(core: &Core) -> Answer {
    let members = Status::of(core).members.into_iter();
    Answer::Lag(
        members
            .filter_map(|it| Some((it.member.node, it.lag?)))
            .collect(),
    )
}

/// Polls the peers. One that no longer responds has no report, so a health check cannot pass on a
/// cached one.
pub(crate) async fn survey(core: &Arc<Core>) -> Status {
    let since_us = core.time.monotonic_us() - FRESH_US_MAX;
    let is_outdated = |node: NodeId| {
        core.report(node).is_some() && !core.has_report(node, core.time.monotonic_us() - since_us)
    };
    poll_all(core).await;
    // One late response does not make a node unreachable.
    if core.members().nodes().any(|(node, _)| is_outdated(*node)) {
        poll_all(core).await;
    }
    let mut status = status_with_lag(core).await;
    for member in &mut status.members {
        if is_outdated(member.member.node) {
            member.report = None;
        }
    }
    status
}

/// This node's status, with the lag filled in on a follower too. Expects recent status reports.
async fn status_with_lag(core: &Core) -> Status {
    let leader = core.other_leader();
    let Some((report, leader)) = leader.and_then(|it| Some((core.report(it.node)?, it))) else {
        return Status::of(core);
    };
    let mut lags = BTreeMap::new();
    if let Ok(known) = core.network.lag(leader.node, &leader.to_node()).await {
        lags.extend(known);
    }
    let mut status = Status::of(core);
    for member in &mut status.members {
        // If the leader did not respond, the reports cover the reachable members.
        let last_log = member.report.as_ref().and_then(|it| it.last_log);
        let estimate = || Some(report.last_log?.saturating_sub(last_log?));
        member.lag = lags.get(&member.member.node).copied().or_else(estimate);
    }
    status
}

/// Waits until this node has applied every write that was acknowledged before the call. Never
/// returns without a quorum.
pub(crate) async fn catch_up(core: &Core) {
    let mut applied = core.state.applied();
    let mut target = u64::MAX;
    loop {
        // Asked repeatedly, because a new leader may discard the end of a log.
        let index = if core.other_leader().is_some() {
            quorum_last_index(core).await
        } else {
            core.read_index.confirm().await.ok().map(|()| 0)
        };
        target = target.min(index.unwrap_or(u64::MAX));
        let reached = applied.wait_for(|applied| *applied >= target);
        if matches!(timeout(core.timers.lease(), reached).await, Ok(Ok(_))) {
            return;
        }
        sleep(core.timers.heartbeat()).await;
    }
}

/// The highest log index in a quorum that includes the leader, which bounds every committed entry.
/// Unlike asking for a read index, this works with a leader of any release.
pub(super) async fn quorum_last_index(core: &Core) -> Option<u64> {
    let leader = core.other_leader()?.node;
    let members = core.members();
    let mut last = core.raft.metrics().borrow_watched().last_log_index;
    let mut responded: BTreeSet<NodeId> = BTreeSet::from([core.node]);
    let mut pending = FuturesUnordered::new();
    for (&node, at) in members.nodes() {
        if node != core.node {
            pending.push(async move { (node, core.network.peer_status(node, at).await) });
        }
    }
    while let Some((node, response)) = pending.next().await {
        let Ok((status, _)) = response else {
            continue;
        };
        responded.insert(node);
        last = last.max(status.last_log).max(status.applied);
        if responded.contains(&leader) && is_quorum(members.membership(), &responded) {
            return last;
        }
    }
    None
}
