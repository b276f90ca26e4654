//! Keeps the nodes of one join list from serving as separate clusters after a restore (S60).
//!
//! A restored or recovered node is a quorum by itself. It therefore starts only once every other
//! join address has an empty node, as a founder does. A majority would not be enough, since two
//! restored nodes could both count the same empty one.

use super::join::RETRY_DELAY;
use super::probe::{Found, LoggedReason, probe_all, respond};
use crate::core::Core;
use crate::format::raft::{NodeId, TypeConfig};
use crate::format::wire::Answer;
use crate::model::error::ReplicaError;
use crate::peer::connection::Dialer;
use crate::platform::environment::Accept;
use crate::platform::runtime::random;
use crate::store::state_machine::StateMachine;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// How often the only voter of a cluster probes its join addresses.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the store is as `restore` or `recover` wrote it: the node has no address and no log.
pub(crate) async fn is_unstarted(
    node: NodeId,
    log: &mut impl RaftLogStorage<TypeConfig>,
    machine: &mut StateMachine,
) -> io::Result<bool> {
    let (applied, members) = machine.applied_state().await?;
    let own = members.membership().get_node(&node);
    if own.is_none_or(|own| !own.peer.is_empty()) {
        return Ok(false);
    }
    Ok(log.get_log_state().await?.last_log_id == applied && *members.log_id() == applied)
}

/// Waits until all other nodes in `peers` are empty.
///
/// # Errors
/// One of them belongs to a working cluster.
pub(crate) async fn wait_for_empty_peers(
    dialer: &Dialer,
    listener: &dyn Accept,
    peers: &[String],
    data: &Path,
    own: u128,
) -> Result<(), ReplicaError> {
    // Lets this process recognize itself under any address, even if its directory was copied.
    let process = random();
    let search = async {
        let mut logged = LoggedReason::default();
        loop {
            let found = probe_all(dialer, peers).await;
            if let Some(theirs) = working_cluster(&found) {
                return Err(ReplicaError::other_cluster(data, own, theirs));
            }
            let reasons = peers.iter().zip(&found);
            let reasons = reasons.filter_map(|(address, found)| obstacle(address, found, process));
            let reason = reasons.collect::<Vec<_>>().join("; ");
            if reason.is_empty() {
                return Ok(());
            }
            if logged.is_due(&reason) {
                tracing::warn!(
                    reason,
                    "this node was restored or recovered, and waits until every other node in \
                     --join runs with an empty data directory"
                );
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let answer = Answer::Restored { process };
    tokio::select! {
        ended = search => ended,
        never = respond(dialer, listener, &answer) => match never {},
    }
}

/// Why the node at `address` keeps this one from starting, and what to do.
fn obstacle(address: &str, found: &Found, own_process: u128) -> Option<String> {
    match found {
        Found::Empty { .. } => None,
        Found::Restored { process } if *process == own_process => None,
        Found::Restored { .. } => Some(format!(
            "{address} was restored too: keep the data of one node only, and restart the others \
             with empty data directories"
        )),
        Found::Member { cluster, .. } => Some(format!(
            "{address} has data of cluster {cluster:032x}: restart it with an empty data directory"
        )),
        Found::Failed(why) => Some(format!(
            "{why} (start that node, or leave it out of --join and --bootstrap-expect)"
        )),
    }
}

fn working_cluster(found: &[Found]) -> Option<u128> {
    found.iter().find_map(|found| match found {
        Found::Member {
            cluster,
            has_leader: true,
            ..
        } => Some(*cluster),
        _ => None,
    })
}

/// Stops this node if it is the only voter while another cluster works at a join address. The check
/// at startup misses clusters that start at the same time or cannot reach each other.
pub(crate) async fn stop_if_split(core: &Core, peers: &[String], data: &Path) {
    while core.members().voter_ids().nth(1).is_none() {
        let is_alone = || core.members().voter_ids().eq([core.node]);
        if is_alone() {
            let mut found = probe_all(&core.dialer, peers).await;
            found.retain(
                |it| !matches!(it, Found::Member { cluster, .. } if *cluster == core.cluster),
            );
            if let Some(theirs) = working_cluster(&found).filter(|_| is_alone()) {
                core.state
                    .halt(ReplicaError::other_cluster(data, core.cluster, theirs));
                // Raft has stopped either way.
                let _ = core.raft.shutdown().await;
                return;
            }
        }
        sleep(WATCH_INTERVAL).await;
    }
}
