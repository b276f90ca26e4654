//! Starts an election early when the leader's process has exited.
//!
//! A follower considers the leader dead when the leader's heartbeat connection closes and its peer
//! port then refuses connections. The follower waives the leader lease, which lets it request and
//! grant pre-votes at once. Every voter decides from its own observations, so an election needs a
//! quorum that has lost the leader. All other failures are left to the election timeout.
//!
//! Safety does not depend on the leader lease: reads and worker lease renewals wait for a quorum
//! to acknowledge a later request (S38, S41). A leadership transfer ends the lease in the same way.
//!
//! Limitation: after a false alarm, the follower's lease stays waived for the rest of the term, so
//! it starts pre-votes after one election timeout instead of two.

use crate::core::Core;
use crate::format::raft::{NodeId, Vote};
use crate::format::wire::Purpose;
use crate::peer::connection::PeerError;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use std::io::ErrorKind;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// An exiting process may close its listener last, which resets a probe instead of refusing it.
const PROBES_MAX: u32 = 5;
/// Sets the pause between probes, and between the first campaigns of two followers.
const STEPS_PER_HEARTBEAT: u32 = 5;

/// Watches each leader in turn, until Raft stops.
pub(crate) async fn run(core: Arc<Core>) {
    let mut metrics = core.raft.server_metrics();
    loop {
        let vote = metrics.borrow_watched().vote;
        let follows = vote.committed && vote.leader_id.voted_for != core.node;
        let vote_changed = async {
            while metrics.borrow_watched().vote == vote {
                if metrics.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        tokio::select! {
            biased;
            changed = vote_changed => if !changed {
                return;
            },
            () = watch_leader(&core, vote), if follows => {}
        }
    }
}

/// Whether this node, whose vote is `vote`, must deny pre-votes because a leader that it considered
/// dead is back. openraft does not renew a waived lease until the vote changes.
pub(crate) fn is_lease_restored(core: &Core, vote: Vote) -> bool {
    let waived = core.waived_lease.lock();
    *waived.unwrap_or_else(PoisonError::into_inner) == Some(vote)
        && core.network.presence.is_connected(vote.leader_id.voted_for)
        && core.leader_silence() < core.timers.lease()
}

/// Runs until cancelled.
async fn watch_leader(core: &Core, vote: Vote) {
    let (presence, leader) = (&core.network.presence, vote.leader_id.voted_for);
    presence.connected(leader).await;
    loop {
        presence.disconnected(leader).await;
        let replace = async {
            if is_dead(core, leader).await {
                // After one lease, the election timeout takes over.
                let _ = timeout(core.timers.lease(), campaign(core, vote)).await;
            }
            presence.connected(leader).await;
        };
        tokio::select! {
            biased;
            () = presence.connected(leader) => {}
            () = replace => {}
        }
    }
}

/// Whether every known address of `leader` refuses connections.
async fn is_dead(core: &Core, leader: NodeId) -> bool {
    let addresses = core.network.addresses.of(leader);
    for address in &addresses {
        if !is_refused(core, leader, address).await {
            return false;
        }
    }
    !addresses.is_empty()
}

async fn is_refused(core: &Core, leader: NodeId, address: &str) -> bool {
    for _ in 0..PROBES_MAX {
        let probe = core.dialer.open(address, Some(leader), Purpose::Votes);
        let Err(PeerError::Unreachable { cause, .. }) = probe.await else {
            return false;
        };
        if cause.kind() == ErrorKind::ConnectionRefused {
            return true;
        }
        sleep(step(core)).await;
    }
    false
}

/// Waives the lease of `vote`, then starts pre-votes until the vote changes or Raft stops.
async fn campaign(core: &Core, vote: Vote) {
    let leader = vote.leader_id.voted_for;
    tracing::info!(
        node = core.node,
        leader,
        "the leader refuses connections; starting an early election"
    );
    *core
        .waived_lease
        .lock()
        .unwrap_or_else(PoisonError::into_inner) = Some(vote);
    // openraft has no direct way to end a lease. A transfer to any other node does only that, and
    // is ignored if the vote has changed.
    let waiver = TransferLeaderRequest::new(vote, leader, None);
    if core.raft.handle_transfer_leader(waiver).await.is_err() {
        return;
    }
    // Followers notice at the same moment, so they take turns in the order of the pre-vote
    // tie-break. The first also waits, to let the others waive their leases.
    let members = core.members();
    let voters = members.voter_ids();
    let ahead = voters.filter(|&id| id > core.node && id != leader).count();
    sleep(step(core) * (ahead as u32 + 1)).await;
    // The metrics do not show a new vote until it is on disk.
    let is_current = || {
        core.raft
            .with_raft_state(move |state| *state.vote_ref() == vote)
    };
    while matches!(is_current().await, Ok(true)) && core.raft.trigger().elect(true).await.is_ok() {
        sleep(core.timers.heartbeat()).await;
    }
}

fn step(core: &Core) -> Duration {
    core.timers.heartbeat() / STEPS_PER_HEARTBEAT
}
