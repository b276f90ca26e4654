//! Finds the members that accept requests without an API key.

use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::Answer;
use futures_util::future::join_all;

pub(crate) fn handle_request(core: &Core) -> Answer {
    Answer::Auth {
        optional_s: *core.optional_auth_s.borrow(),
    }
}

/// Leaves out members that are unreachable. Expects recent status reports.
pub(crate) async fn nodes(core: &Core) -> Vec<(NodeId, u64)> {
    let members: Vec<NodeId> = core.members().nodes().map(|(node, _)| *node).collect();
    let responses = join_all(members.iter().map(|node| optional_s(core, *node))).await;
    let responses = members.into_iter().zip(responses);
    responses
        .filter_map(|(node, seconds)| Some((node, seconds?)))
        .collect()
}

async fn optional_s(core: &Core, node: NodeId) -> Option<u64> {
    if node == core.node {
        return *core.optional_auth_s.borrow();
    }
    core.report(node)?;
    let address = core.member(node)?.to_node();
    core.network.optional_auth(node, &address).await.ok()?
}
