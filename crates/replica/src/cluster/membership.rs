//! Adds and removes nodes, and transfers leadership.
//!
//! A new node starts as a learner and becomes a voter once it has caught up. Changes use joint
//! consensus; if the leader fails between the two steps, its successor completes the change
//! ([`finish_changes`]).

use super::vitals::ClusterVitals;
use crate::core::{Core, TransferRequest};
use crate::format::raft::{Membership, NodeId, TypeConfig};
use crate::model::config::Member;
use crate::model::request_error::MembershipError;
use fermata_pool::audit::Action;
use openraft::async_runtime::WatchReceiver;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _};
use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Maximum nodes in a cluster.
pub const MEMBERS_MAX: usize = 15;
/// Maximum length of a node's address or URL.
pub const ADDRESS_BYTES_MAX: usize = 256;
/// Maximum lag at which a learner counts as caught up.
const CAUGHT_UP_ENTRIES: u64 = 100;
/// Timeout for a change to commit, or for a learner to catch up.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the leader checks for an interrupted change.
const JOINT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Changed<T> = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// Runs a change within [`CHANGE_TIMEOUT`], retrying while the leader is not ready for it.
pub(super) async fn change<T, F>(
    core: &Core,
    mut change: impl FnMut() -> F,
) -> Result<(), MembershipError>
where
    F: Future<Output = Changed<T>>,
{
    let until = Instant::now() + CHANGE_TIMEOUT + core.network.disks.write_time() * 2;
    loop {
        let Ok(changed) = timeout_at(until, change()).await else {
            return Err(MembershipError::Unknown);
        };
        let error = match changed {
            Ok(_) => return Ok(()),
            Err(RaftError::Fatal(_)) => return Err(MembershipError::Unknown),
            Err(RaftError::APIError(error)) => error,
        };
        match to_membership_error(core, &error) {
            MembershipError::UnderWay if Instant::now() < until => {
                sleep(core.timers.heartbeat()).await;
            }
            error => return Err(error),
        }
    }
}

/// `Invalid` stops a joining node for good, so a temporary error must not become one.
fn to_membership_error(core: &Core, error: &ClientWriteError<TypeConfig>) -> MembershipError {
    match error {
        ClientWriteError::ForwardToLeader(_) => not_leader(core),
        ClientWriteError::ChangeMembershipError(error) => match error {
            // Temporary: the leader has yet to commit an earlier change, or its first entry.
            ChangeMembershipError::InProgress(_)
            | ChangeMembershipError::UncommittedLeaderLog(_) => MembershipError::UnderWay,
            ChangeMembershipError::EmptyMembership(_)
            | ChangeMembershipError::LearnerNotFound(_)
            | ChangeMembershipError::UnsupportedMembershipTransition(_)
            | ChangeMembershipError::NodeMetadataChanged(_)
            | ChangeMembershipError::UnprovenReadWriteIntersection(_)
            | ChangeMembershipError::WriteVoterWithoutReceiveLogs(_)
            | ChangeMembershipError::UserDefined(_) => MembershipError::Invalid(error.to_string()),
        },
        ClientWriteError::LogEntryDiscarded(_) | ClientWriteError::PreconditionFailed(_) => {
            MembershipError::Unknown
        }
    }
}

fn not_leader(core: &Core) -> MembershipError {
    MembershipError::NotLeader {
        leader: core.other_leader(),
    }
}

pub(super) fn is_leader(core: &Core) -> bool {
    core.leader().is_some_and(|leader| leader.node == core.node)
}

/// Validates a node's id and addresses.
pub(crate) fn check(member: &Member) -> Result<(), String> {
    if member.node == 0 {
        return Err("invalid node: got 0, expected at least 1".to_owned());
    }
    let port = member
        .peer
        .rsplit_once(':')
        .map(|(_, port)| port.parse::<u16>());
    if !matches!(port, Some(Ok(1..))) {
        let peer = &member.peer;
        let peer: String = peer.chars().take(64).collect();
        return Err(format!("invalid peer: got {peer:?}, expected host:port"));
    }
    for (field, value) in [("peer", &member.peer), ("client_url", &member.client_url)] {
        if value.len() > ADDRESS_BYTES_MAX {
            let given = value.len();
            return Err(format!(
                "invalid {field}: got {given} bytes, expected at most {ADDRESS_BYTES_MAX}"
            ));
        }
    }
    Ok(())
}

/// Leader only: adds a node as a learner, then promotes it.
pub(crate) async fn add(core: &Core, member: &Member) -> Result<(), MembershipError> {
    check(member).map_err(MembershipError::Invalid)?;
    if !is_leader(core) {
        return Err(not_leader(core));
    }
    if let Some(known) = core.member(member.node)
        && known != *member
    {
        let (node, peer) = (known.node, known.peer);
        let why = format!("invalid node: {node} is already in the cluster, at {peer}");
        return Err(MembershipError::Invalid(why));
    }
    admit(core, member).await?;
    let node = member.node;
    if !wait_until(core, || has_caught_up(core, node)).await {
        return Err(MembershipError::NotCaughtUp { node });
    }
    promote(core, node).await?;
    // The node's own announcement may have begun the promotion, which is then still under way.
    if !wait_until(core, || is_committed_voter(core, node)).await {
        return Err(MembershipError::Unknown);
    }
    Ok(())
}

/// Polls a condition, and returns whether it became true within [`CHANGE_TIMEOUT`].
async fn wait_until(core: &Core, is_met: impl Fn() -> bool) -> bool {
    let met = async {
        while !is_met() {
            sleep(core.timers.heartbeat()).await;
        }
    };
    timeout(CHANGE_TIMEOUT, met).await.is_ok()
}

/// The voters whose promotion is committed. Until then the old voters need their own majority,
/// so a cluster that grows from two nodes to three cannot yet lose one.
pub(super) fn committed_voters(effective: &Membership, committed: &Membership) -> BTreeSet<NodeId> {
    let old = committed.get_joint_config().first();
    let is_committed = |node: &NodeId| old.is_some_and(|old| old.contains(node));
    effective.voter_ids().filter(is_committed).collect()
}

pub(super) fn is_committed_voter(core: &Core, node: NodeId) -> bool {
    // The status reads these metrics too, and openraft publishes them last.
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let committed = metrics.committed_membership_config.membership();
    committed_voters(metrics.membership_config.membership(), committed).contains(&node)
}

/// Adds a learner, unless the node is already known.
pub(super) async fn admit(core: &Core, member: &Member) -> Result<(), MembershipError> {
    let members = core.members();
    if members.membership().get_node(&member.node).is_some() {
        return Ok(());
    }
    if let Some(why) = id_reuse_error(core, member.node) {
        return Err(MembershipError::Invalid(why));
    }
    if members.nodes().count() >= MEMBERS_MAX {
        let why = format!("the cluster already has the maximum of {MEMBERS_MAX} nodes");
        return Err(MembershipError::Invalid(why));
    }
    let learner = || core.raft.add_learner(member.node, member.to_node(), false);
    change(core, learner).await
}

/// Makes a learner a voter.
pub(super) async fn promote(core: &Core, node: NodeId) -> Result<(), MembershipError> {
    if core.members().voter_ids().any(|voter| voter == node) {
        return Ok(());
    }
    let voters = ChangeMembers::AddVoterIds(BTreeSet::from([node]));
    change(core, || core.raft.change_membership(voters.clone(), true)).await
}

/// Whether the node's lag is small enough not to delay commits.
pub(super) fn has_caught_up(core: &Core, node: NodeId) -> bool {
    let metrics = core.raft.data_metrics();
    let metrics = metrics.borrow_watched();
    let matched = metrics.replication.as_ref().and_then(|all| all.get(&node));
    let Some(Some(matched)) = matched else {
        return false;
    };
    let last = metrics.last_log.map_or(0, |id| id.index);
    last.saturating_sub(matched.index) <= CAUGHT_UP_ENTRIES
}

/// Leader only: removes a node.
pub(crate) async fn remove(core: &Core, node: NodeId) -> Result<(), MembershipError> {
    if !is_leader(core) {
        return Err(not_leader(core));
    }
    let members = core.members();
    if members.membership().get_node(&node).is_none() {
        return Err(MembershipError::UnknownMember { node });
    }
    if members.voter_ids().any(|voter| voter == node) {
        ensure_quorum_without(core, node).await?;
    }
    if node == core.node {
        // The caller retries at the new leader, which removes this node.
        transfer(core, None).await?;
        return Err(not_leader(core));
    }
    let nodes = BTreeSet::from([node]);
    let removal = if members.voter_ids().any(|voter| voter == node) {
        ChangeMembers::RemoveVoters(nodes)
    } else {
        ChangeMembers::RemoveNodes(nodes)
    };
    change(core, || core.raft.change_membership(removal.clone(), false)).await
}

/// Rejects a removal that would leave no reachable quorum, since no later change could repair it.
async fn ensure_quorum_without(core: &Core, node: NodeId) -> Result<(), MembershipError> {
    let asked = Instant::now();
    loop {
        let members = core.members();
        let others: Vec<NodeId> = members.voter_ids().filter(|it| *it != node).collect();
        // Only responses since this check began prove that a node is alive.
        let heard = responsive_within(core, asked.elapsed());
        let silent: Vec<NodeId> = others
            .iter()
            .copied()
            .filter(|it| !heard.contains(it))
            .collect();
        if others.is_empty() || 2 * silent.len() < others.len() {
            return Ok(());
        }
        if asked.elapsed() >= core.timers.request_timeout() {
            return Err(MembershipError::Needed { node, silent });
        }
        sleep(core.timers.heartbeat() / 2).await;
    }
}

/// Leader only: this node and the peers that responded within `time`, unless their disks are stalled.
pub(super) fn responsive_within(core: &Core, time: Duration) -> BTreeSet<NodeId> {
    let vitals = ClusterVitals::of(core);
    let metrics = core.raft.data_metrics();
    let metrics = metrics.borrow_watched();
    let heard = metrics.heartbeat.iter().flatten();
    let heard = heard.filter(|(_, at)| at.is_some_and(|at| at.elapsed() < time));
    let nodes = heard.map(|(node, _)| *node).chain([core.node]);
    nodes.filter(|node| !vitals.is_stalled(*node)).collect()
}

/// Completes changes left in joint consensus by a failover or timeout. An active change finishes
/// between two checks.
pub(crate) async fn finish_changes(core: &Core) {
    let mut seen = None;
    let mut looks = tokio::time::interval(JOINT_CHECK_INTERVAL);
    loop {
        looks.tick().await;
        let members = core.members();
        let joint = (members.get_joint_config().len() > 1).then(|| *members.log_id());
        if joint.is_some() && joint == seen {
            let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
            match change(core, || core.raft.change_membership(nobody.clone(), false)).await {
                Ok(()) => tracing::info!("completed an interrupted membership change"),
                Err(error) => tracing::warn!(%error, "cannot complete membership change"),
            }
        }
        seen = joint;
    }
}

/// Leader only: transfers leadership to `to`, or to the most up-to-date voter.
pub(crate) async fn transfer(core: &Core, to: Option<NodeId>) -> Result<NodeId, MembershipError> {
    // Fail fast before the takeover or without a quorum, so that the last node to shut down does
    // not wait for the others.
    if !core.is_serving() {
        return Err(not_leader(core));
    }
    let to = match to {
        None => best_successor(core).ok_or(MembershipError::NoSuccessor)?,
        Some(node) if core.members().voter_ids().all(|voter| voter != node) => {
            return Err(MembershipError::UnknownMember { node });
        }
        Some(node) if node == core.node => return Ok(node),
        Some(node) => node,
    };
    if ClusterVitals::of(core).is_stalled(to) {
        return Err(MembershipError::NoSuccessor);
    }
    let (tried, answer) = oneshot::channel();
    if core
        .transfers
        .send(TransferRequest { to, tried })
        .await
        .is_err()
    {
        return Err(MembershipError::Unknown);
    }
    match timeout(CHANGE_TIMEOUT + core.network.disks.write_time(), answer).await {
        Ok(Ok(true)) => Ok(to),
        Ok(_) => Err(MembershipError::NoSuccessor),
        Err(_) => Err(MembershipError::Unknown),
    }
}

/// The most up-to-date other voter. Responsive nodes come first, because in an idle cluster a dead
/// node has the full log too.
pub(crate) fn best_successor(core: &Core) -> Option<NodeId> {
    let heard = responsive_within(core, core.timers.lease());
    let vitals = ClusterVitals::of(core);
    let metrics = core.raft.data_metrics();
    let replication = metrics.borrow_watched().replication.clone()?;
    let others = core.members();
    let others = others.voter_ids().filter(|&node| node != core.node);
    others.max_by_key(|node| {
        let matched = replication.get(node).copied().flatten();
        (heard.contains(node), vitals.can_lead(*node), matched)
    })
}

/// An error if `node` was removed earlier, as far back as the audit log reaches.
pub(super) fn id_reuse_error(core: &Core, node: NodeId) -> Option<String> {
    let name = node.to_string();
    let was_removed = core.state.read(|state| {
        let mut changes = state.audit(None);
        changes.any(|(_, it)| it.action == Action::RemoveMember && *it.target == *name)
    });
    was_removed.then(|| {
        format!("node {node} was removed and its id cannot be reused: join with an id that was never used")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_counts_as_a_voter_once_its_promotion_is_committed() {
        let membership = |sets: &[&[NodeId]]| {
            let sets = sets.iter().map(|set| set.iter().copied().collect());
            Membership::new_with_defaults(sets.collect(), [])
        };
        let (two, three) = (membership(&[&[1, 2]]), membership(&[&[1, 2, 3]]));
        let growing = membership(&[&[1, 2], &[1, 2, 3]]);
        let shrinking = membership(&[&[1, 2, 3], &[1, 2]]);
        for (effective, committed, count) in [
            (&growing, &two, 2),
            (&growing, &growing, 2),
            (&three, &growing, 2),
            (&three, &three, 3),
            (&shrinking, &three, 3),
            (&shrinking, &shrinking, 3),
            (&two, &shrinking, 2),
        ] {
            let voters = committed_voters(effective, committed);
            assert_eq!(voters, (1..=count).collect(), "{effective} {committed}");
        }
    }
}
