//! Cluster discovery, and the responses to a node that joins.
//!
//! The first node generates the cluster id. Every other node learns it from a peer ([`seek`]),
//! opens its data directory under that id, and announces itself to the leader until it is a voter
//! ([`super::announce`]). The same announcement reports changed addresses.
//!
//! A node id belongs to one disk. An empty data directory under a known id has lost its votes and
//! acknowledgements, so it is rejected: remove the old id and join under a new one.

use super::membership::{
    CHANGE_TIMEOUT, admit, change, check, has_caught_up, id_reuse_error, is_leader, promote,
};
use super::probe::respond;
use super::replacement::remove_predecessors;
use crate::core::Core;
use crate::format::log::MemberRecord;
use crate::format::raft::NodeId;
use crate::format::wire::{Answer, Purpose, Request};
use crate::model::config::Member;
use crate::model::error::ReplicaError;
use crate::model::request_error::MembershipError;
use crate::peer::connection::{Connection, Dialer, PeerError};
use crate::platform::environment::Accept;
use fermata_pool::command::{Command, MemberChange};
use fermata_pool::state::FORMAT_LATEST;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, ReadPolicy};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a new node tries to discover its cluster.
const SEEK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Discovers the cluster id, retrying the peers until one knows the leader.
///
/// # Errors
/// No peer responds, or the leader rejects an empty data directory under this node id.
pub(crate) async fn seek(
    without_cluster: &Dialer,
    listener: &dyn Accept,
    peers: &[String],
    format_max: u32,
) -> Result<u128, ReplicaError> {
    // A restored peer starts only once the other nodes report that they are empty. The address list
    // is left empty, so that no peer counts this node toward founding a new cluster.
    let answer = Answer::Waiting {
        process: 0,
        addresses: Vec::new(),
    };
    tokio::select! {
        biased;
        found = search(without_cluster, peers, format_max) => found,
        never = respond(without_cluster, listener, &answer) => match never {},
    }
}

async fn search(
    without_cluster: &Dialer,
    peers: &[String],
    format_max: u32,
) -> Result<u128, ReplicaError> {
    let until = Instant::now() + SEEK_TIMEOUT;
    let mut last = "no join address belongs to another node".to_owned();
    while Instant::now() < until {
        for peer in peers {
            match seek_at(without_cluster, peer, format_max).await {
                Ok(Ok(cluster)) => return Ok(cluster),
                Ok(Err(why)) => return Err(ReplicaError::NotJoined { why }),
                Err(error) => last = error.to_string(),
            }
        }
        sleep(RETRY_DELAY).await;
    }
    Err(ReplicaError::NotJoined { why: last })
}

/// The cluster id of the first peer that responds promptly. Best effort, so that a restart does not
/// depend on the peers.
pub(crate) async fn cluster_of(dialer: &Dialer, peers: &[String]) -> Option<u128> {
    // Id 0 is never in use. Another cluster may have a node with our id, and would refuse it.
    let nobody = dialer.without_cluster(0);
    let mut probes = FuturesUnordered::new();
    for peer in peers {
        let seek = Request::Seek {
            format_max: FORMAT_LATEST,
        };
        probes.push(timeout(
            dialer.timers.connect_timeout(),
            ask(&nobody, peer, seek),
        ));
    }
    while let Some(probed) = probes.next().await {
        if let Ok(Ok(Answer::Cluster { cluster, .. })) = probed {
            return Some(cluster);
        }
    }
    None
}

/// Returns the cluster id, or the leader's reason for rejection.
pub(super) async fn seek_at(
    dialer: &Dialer,
    peer: &str,
    format_max: u32,
) -> Result<Result<u128, String>, PeerError> {
    let mut at = peer.to_owned();
    // Follows redirects: two requests, unless the leader changes.
    for _ in 0..3 {
        let question = ask(dialer, &at, Request::Seek { format_max });
        let Answer::Cluster {
            cluster,
            leader,
            refusal,
        } = question.await?
        else {
            return Err(PeerError::Unexpected(format!(
                "{at} is waiting for its cluster too"
            )));
        };
        match leader {
            None => {
                return Err(PeerError::Unexpected(
                    "the cluster has no leader".to_owned(),
                ));
            }
            Some(leader) if leader.peer == at => {
                return Ok(refusal.map_or(Ok(cluster), Err));
            }
            Some(leader) => at = leader.peer,
        }
    }
    Err(PeerError::Unexpected(
        "the leader keeps changing".to_owned(),
    ))
}

async fn ask(dialer: &Dialer, address: &str, request: Request) -> Result<Answer, PeerError> {
    let connection = dialer.open(address, None, Purpose::Membership).await?;
    exchange(dialer, connection, &request).await
}

pub(super) async fn exchange(
    dialer: &Dialer,
    mut connection: Connection,
    request: &Request,
) -> Result<Answer, PeerError> {
    let limit = CHANGE_TIMEOUT + dialer.timers.request_timeout();
    let answer = timeout(limit, connection.ask(request, &[])).await;
    answer.map_err(std::io::Error::from)?
}

/// Responds to a discovery request.
pub(crate) async fn handle_seek(core: &Core, from: NodeId, format_max: u32) -> Answer {
    let known = core.members().membership().get_node(&from).is_some();
    let has_log = core
        .raft
        .data_metrics()
        .borrow_watched()
        .replication
        .as_ref()
        .and_then(|all| all.get(&from).copied().flatten())
        .is_some();
    let votes = core.members().voter_ids().any(|voter| voter == from);
    let forgot = (known && (votes || has_log)).then(|| {
        format!(
            "node {from} is already in the cluster and cannot rejoin with an empty data \
             directory: remove node {from}, then join with an id that was never used"
        )
    });
    let gone = || id_reuse_error(core, from).filter(|_| !known);
    let refusal = forgot
        .or_else(gone)
        .or_else(|| format_error(core, format_max));
    // A node that stored the id of a cluster without a quorum could not join its successor.
    let leader = if is_leader(core) && (refusal.is_some() || has_quorum(core).await) {
        core.leader()
    } else {
        core.other_leader()
    };
    Answer::Cluster {
        cluster: core.cluster,
        leader: leader.map(Into::into),
        refusal,
    }
}

async fn has_quorum(core: &Core) -> bool {
    let confirmed = timeout(core.timers.request_timeout(), core.read_index.confirm());
    matches!(confirmed.await, Ok(Ok(())))
}

/// An error if the cluster's format is newer than `format_max`.
fn format_error(core: &Core, format_max: u32) -> Option<String> {
    let format = core.state.read(fermata_pool::ClusterState::format);
    let most = format_max;
    (format > most).then(|| ReplicaError::TooNew { format, most }.to_string())
}

/// Admits, updates or promotes the announcing node.
pub(crate) async fn handle_announce(
    core: &Core,
    record: MemberRecord,
    join: bool,
    format_max: u32,
) -> Answer {
    let member = Member::from(record);
    if check(&member).is_ok() {
        core.network.addresses.discover(member.node, &member.peer);
    }
    if !is_leader(core) {
        return Answer::AskLeader {
            leader: core.other_leader().map(Into::into),
        };
    }
    if let Err(why) = check(&member) {
        return Answer::Refused { why };
    }
    if let Some(why) = format_error(core, format_max) {
        return Answer::Refused { why };
    }
    let known = core.member(member.node);
    let is_joining = match known {
        None => join && id_reuse_error(core, member.node).is_none(),
        Some(_) => core.members().voter_ids().all(|voter| voter != member.node),
    };
    if core.replaces_members
        && is_joining
        && let Err(error) = remove_predecessors(core, &member).await
    {
        tracing::debug!(%error, node = member.node, "cannot replace the old member yet");
        return Answer::Announced { votes: false };
    }
    let done = match known {
        None if !join => return reject_removed(core, member.node).await,
        None => admit_joiner(core, &member).await,
        Some(known) if known != member => update_addresses(core, &member).await,
        Some(_) if has_caught_up(core, member.node) => promote(core, member.node).await,
        Some(_) => Ok(()),
    };
    match done {
        Ok(()) => Answer::Announced {
            votes: core.members().voter_ids().any(|voter| voter == member.node),
        },
        Err(MembershipError::Invalid(why)) => Answer::Refused { why },
        // The node will retry.
        Err(_) => Answer::Announced { votes: false },
    }
}

/// Admits a joining node and writes the audit record, since no operator request does.
async fn admit_joiner(core: &Core, member: &Member) -> Result<(), MembershipError> {
    admit(core, member).await?;
    let change = MemberChange::Added {
        node: member.node,
        peer: member.peer.as_str().into(),
    };
    if let Err(error) = core.queue.enqueue(vec![Command::MembersChanged(change)]) {
        tracing::warn!(%error, node = member.node, "cannot record the join in the audit log");
    }
    Ok(())
}

/// The rejection is final for the node, so leadership is confirmed with a quorum first.
async fn reject_removed(core: &Core, node: NodeId) -> Answer {
    let confirmed = core.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
    if confirmed.is_err() {
        return Answer::AskLeader { leader: None };
    }
    let why = format!(
        "node {node} was removed from this cluster: replace it with a node that has an empty data \
         directory and an id that was never used"
    );
    Answer::Refused { why }
}

async fn update_addresses(core: &Core, member: &Member) -> Result<(), MembershipError> {
    let nodes = BTreeMap::from([(member.node, member.to_node())]);
    let change_to = ChangeMembers::SetNodes(nodes);
    change(core, || {
        core.raft.change_membership(change_to.clone(), true)
    })
    .await
}
