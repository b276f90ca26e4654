//! Removes the member whose place a wiped node takes.
//!
//! The removal comes first. Promoting the new node first would raise the quorum of a three-node
//! cluster to three of four, while one of the four is dead.

use super::membership;
use crate::core::Core;
use crate::format::wire::Purpose;
use crate::model::config::Member;
use crate::model::request_error::MembershipError;
use fermata_pool::command::{Command, MemberChange};

/// Leader only: removes the dead members that have the peer address of `joiner`. After an error,
/// the joiner must not be promoted yet.
pub(super) async fn remove_predecessors(
    core: &Core,
    joiner: &Member,
) -> Result<(), MembershipError> {
    let members = core.members();
    let mut predecessors = Vec::new();
    for (&node, at) in members.nodes() {
        if at.peer == joiner.peer && node != joiner.node && node != core.node {
            predecessors.push((node, at));
        }
    }
    for (node, at) in predecessors {
        // The joiner may be misconfigured, so check who really has the address.
        let dialed = core
            .dialer
            .open(&at.peer, Some(joiner.node), Purpose::Membership);
        dialed.await.map_err(|_| MembershipError::Unknown)?;
        if core.network.peer_status(node, at).await.is_ok() {
            // It has moved, and is about to record its new address.
            return Err(MembershipError::UnderWay);
        }
        membership::remove(core, node).await?;
        tracing::warn!(
            node,
            successor = joiner.node,
            peer = at.peer,
            "removed a dead member whose address a new node has taken"
        );
        let record = Command::MembersChanged(MemberChange::Removed { node });
        if let Err(error) = core.queue.enqueue(vec![record]) {
            tracing::warn!(%error, node, "cannot record the removal in the audit log");
        }
    }
    Ok(())
}
