//! Starts an election as soon as a follower has lost its leader. openraft would first wait for the
//! leader lease and then for an election timeout.
//!
//! - **A silent leader** is lost when its lease expires. Time in which the follower was paused
//!   does not count.
//! - **A dead leader** is lost when its heartbeat connection closes and its peer port then refuses
//!   connections. The follower waives the lease, which lets it request and grant pre-votes at once.
//!
//! Every voter decides from its own observations, so an election needs a quorum that has lost the
//! leader. If none succeeds within another lease, openraft's randomized timeouts take over.
//!
//! Safety does not depend on the leader lease: reads and worker lease renewals wait for a quorum
//! to acknowledge a later request (S38, S41). A leadership transfer ends the lease in the same way.
//!
//! Limitation: a waived lease stays waived for the rest of the term, so after a false alarm the
//! follower starts pre-votes slightly earlier.

use crate::core::Core;
use crate::format::raft::{NodeId, Vote};
use crate::format::wire::Purpose;
use crate::model::timers::Timers;
use crate::peer::connection::PeerError;
use crate::platform::wakeups::Wakeups;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use std::io::ErrorKind;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An exiting process may close its listener last, which resets a probe instead of refusing it.
const PROBES_MAX: u32 = 5;
/// Sets the pause between probes, and between the first campaigns of two followers.
const STEPS_PER_HEARTBEAT: u32 = 5;

/// Watches each leader in turn, until Raft stops.
pub(crate) async fn run(core: Arc<Core>) {
    let mut metrics = core.role.clone();
    loop {
        let vote = metrics.borrow_watched().vote;
        if vote.committed {
            core.record_leader(vote);
        }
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
            () = watch_connection(&core, vote), if follows => {}
            () = watch_silence(&core, vote), if follows => {}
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

/// Campaigns once whenever the leader falls silent. Runs until cancelled.
async fn watch_silence(core: &Core, vote: Vote) {
    let (node, leader) = (core.node, vote.leader_id.voted_for);
    let silence = || core.leader_silence();
    loop {
        wait_for_silence(core.timers, &core.network.wakeups, silence).await;
        if core.members().voter_ids().any(|voter| voter == node) {
            tracing::info!(node, leader, "the leader is silent; starting an election");
            campaign(core, vote).await;
        }
        while silence() >= core.timers.lease() {
            sleep(core.timers.heartbeat()).await;
        }
    }
}

/// Resolves once the leader has been silent for a lease of this node's running time. After a pause,
/// the leader's messages may be waiting in the sockets, or the leader may have been paused too.
async fn wait_for_silence(timers: Timers, wakeups: &Wakeups, silence: impl Fn() -> Duration) {
    let (lease, heartbeat) = (timers.lease(), timers.heartbeat());
    let mut observed = Duration::ZERO;
    while observed < lease {
        // The first step outlasts the next heartbeat, so its timer never wakes a follower that has a leader.
        // The last two are short, so that a pause which goes unnoticed cannot use up the lease.
        let left = lease - observed;
        let step = left.saturating_sub(heartbeat * 2).max(heartbeat).min(left);
        let began = Instant::now();
        wakeups.sleep_at_most(step).await;
        let slept = began.elapsed();
        let was_paused = slept > step + heartbeat;
        let running = step.min(if was_paused { heartbeat } else { slept });
        observed = (observed + running).min(silence());
    }
}

/// Campaigns once whenever the leader's process seems to have exited. Runs until cancelled.
async fn watch_connection(core: &Core, vote: Vote) {
    let (presence, leader) = (&core.network.presence, vote.leader_id.voted_for);
    presence.connected(leader).await;
    loop {
        presence.disconnected(leader).await;
        let replace = async {
            if is_dead(core, leader).await {
                waive_lease(core, vote).await;
                campaign(core, vote).await;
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

async fn waive_lease(core: &Core, vote: Vote) {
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
    // Fails only if Raft has stopped.
    let _ = core.raft.handle_transfer_leader(waiver).await;
}

/// Starts pre-votes for one lease, or until the vote changes. openraft ignores them while its lease
/// of the leader is valid.
async fn campaign(core: &Core, vote: Vote) {
    let leader = vote.leader_id.voted_for;
    let until = Instant::now() + core.timers.lease();
    // Followers notice at the same moment, so they take turns in the order of the pre-vote
    // tie-break. The first also waits, so that the others' leases have ended.
    let members = core.members();
    let voters = members.voter_ids();
    let ahead = voters.filter(|&id| id > core.node && id != leader).count();
    sleep(step(core) * (ahead as u32 + 1)).await;
    // The metrics do not show a new vote until it is on disk.
    let is_current = || core.raft_state(move |state| *state.vote_ref() == vote);
    while Instant::now() < until
        && is_current().await == Some(true)
        && core.raft.trigger().elect(true).await.is_ok()
    {
        sleep(core.timers.heartbeat()).await;
    }
}

fn step(core: &Core) -> Duration {
    core.timers.heartbeat() / STEPS_PER_HEARTBEAT
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    const TIMERS: Timers = Timers::FAST;

    #[tokio::test(start_paused = true)]
    async fn silence_ends_one_lease_after_the_last_contact() {
        let last_contact = Instant::now() + Duration::from_millis(1_020);
        let wakeups = Wakeups::new(TIMERS.heartbeat());
        wait_for_silence(TIMERS, &wakeups, || last_contact.elapsed()).await;
        assert_eq!(last_contact.elapsed(), TIMERS.lease());
    }

    #[tokio::test(start_paused = true)]
    async fn own_pause_counts_as_one_heartbeat_of_silence() {
        let (last_contact, wakeups) = (Instant::now(), Wakeups::new(TIMERS.heartbeat()));
        let mut silent = pin!(wait_for_silence(TIMERS, &wakeups, || last_contact.elapsed()));
        assert!(silent.as_mut().now_or_never().is_none());
        tokio::time::advance(TIMERS.lease() * 10).await;
        let resumed = Instant::now();
        silent.await;
        assert_eq!(resumed.elapsed(), TIMERS.lease() - TIMERS.heartbeat());
    }
}
