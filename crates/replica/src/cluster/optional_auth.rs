//! Finds the members that accept requests without an API key.

use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::Answer;
use futures_util::future::join_all;
use std::sync::atomic::Ordering;

/// The first format whose binaries understand `Request::Auth`.
const AUTH_REQUEST_SINCE: u32 = 3;

pub(crate) fn handle_request(core: &Core) -> Answer {
    Answer::Auth {
        is_optional: core.is_auth_optional.load(Ordering::Relaxed),
    }
}

/// Leaves out members that are unreachable or too old to ask. Expects recent status reports.
pub(crate) async fn nodes(core: &Core) -> Vec<NodeId> {
    let members: Vec<NodeId> = core.members().nodes().map(|(node, _)| *node).collect();
    let asked = members.into_iter().map(|node| if_optional(core, node));
    join_all(asked).await.into_iter().flatten().collect()
}

async fn if_optional(core: &Core, node: NodeId) -> Option<NodeId> {
    if node == core.node {
        return core
            .is_auth_optional
            .load(Ordering::Relaxed)
            .then_some(node);
    }
    if core.report(node)?.format_max < AUTH_REQUEST_SINCE {
        return None;
    }
    let address = core.member(node)?.to_node();
    let is_optional = core.network.is_auth_optional(node, &address).await.ok()?;
    is_optional.then_some(node)
}
