//! Announces this node to the cluster, to join it or to report new addresses.
//!
//! Only a leader can record an address, and electing one needs working addresses. Both ends of an
//! announcement therefore note where the other is, so a cluster forms again after all nodes moved.
//!
//! A node that was removed while offline finds out when it has had no leader for a while and
//! announces itself. Until then it campaigns and gets no votes.

use super::join::{RETRY_DELAY, exchange, handle_announce};
use crate::core::Core;
use crate::format::wire::{Answer, Purpose, Request};
use crate::model::status::Leadership;
use crate::peer::connection::PeerError;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// How often a voter checks that there is a leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a leader after which a node checks whether it was removed or its peers moved.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// Announces this node until it is a voter with current addresses, and again after a period without
/// a leader. `peers` are the configured join addresses.
pub(crate) async fn run(core: &Core, peers: &[String]) {
    let mut led = Instant::now();
    // A node with a log has joined before, and must not rejoin after removal.
    let has_log = core.raft.is_initialized().await;
    let mut join = !peers.is_empty() && has_log.is_ok_and(|has_log| !has_log);
    loop {
        let leads = matches!(*core.leadership.borrow(), Leadership::Leader { .. });
        if leads || core.other_leader().is_some() {
            led = Instant::now();
        }
        if is_registered_voter(core) && led.elapsed() < LEADERLESS_TIMEOUT {
            join = false;
            core.network.wakeups.sleep_at_most(CHECK_INTERVAL).await;
            continue;
        }
        if leads {
            handle_announce(core, core.own.clone().into(), join, core.format_max).await;
        } else if let Err(why) = round(core, peers, join).await {
            tracing::error!(why, "the cluster rejected this node");
            core.raft.runtime_config().elect(false);
            core.kept_out.get_or_init(|| why);
            // Wake leadership watchers so that they see `kept_out`.
            core.leadership.send_modify(|_| {});
            return;
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Announces to each reachable node until the leader responds. The error is its rejection.
async fn round(core: &Core, peers: &[String], join: bool) -> Result<(), String> {
    let request = &Request::Announce {
        member: core.own.clone().into(),
        join,
        format_max: core.format_max,
    };
    let asked = &Mutex::new(BTreeSet::new());
    let announce = |address: String| async move {
        let greeted = core.dialer.greet(&address, None, Purpose::Membership);
        let (node, connection) = greeted.await?;
        core.network.addresses.discover(node, &address);
        // Several addresses may lead to one node.
        if !asked.lock().await.insert(node) {
            return Ok::<_, PeerError>(None);
        }
        Ok(Some(exchange(&core.dialer, connection, request).await?))
    };
    let mut leadership = core.leadership.subscribe();
    let mut addresses = candidates(core, peers);
    // Concurrent, because an outdated address can take the whole connect timeout.
    let mut pending: FuturesUnordered<_> = addresses.iter().cloned().map(announce).collect();
    loop {
        let answer = tokio::select! {
            answer = pending.next() => answer,
            _ = leadership.changed() => None,
        };
        let Some(answer) = answer else {
            return Ok(());
        };
        match answer {
            Ok(Some(Answer::AskLeader { leader })) => {
                if let Some(leader) = leader
                    && addresses.insert(leader.peer.clone())
                {
                    pending.push(announce(leader.peer));
                }
            }
            Ok(Some(Answer::Refused { why })) => return Err(why),
            Ok(Some(_)) => return Ok(()),
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "cannot announce this node"),
        }
    }
}

/// The leader's addresses, or else those of all peers that may know it.
fn candidates(core: &Core, peers: &[String]) -> BTreeSet<String> {
    let known = &core.network.addresses;
    if let Some(leader) = core.other_leader() {
        return known.of(leader.node).into_iter().collect();
    }
    let members = core.members();
    let others = members.nodes().filter(|(node, _)| **node != core.node);
    let others = others.flat_map(|(node, _)| known.of(*node));
    peers.iter().cloned().chain(others).collect()
}

/// Whether this node is a voter with up-to-date addresses.
fn is_registered_voter(core: &Core) -> bool {
    core.member(core.node).as_ref() == Some(&core.own)
        && core.members().voter_ids().any(|voter| voter == core.node)
}
