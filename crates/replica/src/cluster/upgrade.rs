//! Raises the cluster's format once every member supports a newer one (S52).
//!
//! A raise cannot be undone, so it never rests on cached status reports alone: a node may have been
//! rolled back since it last reported. The reports only tell which peers understand
//! [`Request::Format`](crate::format::wire::Request::Format), and those are asked directly.

use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::FormatSupport;
use crate::model::config::UpgradePolicy;
use fermata_pool::Pool;
use fermata_pool::command::Command;
use futures_util::future::join_all;

/// The first format whose binaries understand `Request::Format`.
const FORMAT_REQUEST_SINCE: u32 = 2;

/// Why a member keeps the cluster from rising to a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormatBlocker {
    /// Its binary is too old.
    Unsupported {
        /// The newest format that it supports.
        format_max: u32,
    },
    /// It did not respond, so it may run an older binary.
    Unreachable,
    /// It runs with [`UpgradePolicy::Hold`].
    Held,
}

/// The members that keep the cluster from rising to `format`. Expects recent status reports.
pub(crate) async fn blockers(core: &Core, format: u32) -> Vec<(NodeId, FormatBlocker)> {
    let members = survey(core).await.into_iter();
    members
        .filter_map(|(node, support)| Some((node, blocker(support, format)?)))
        .collect()
}

fn blocker(support: Option<FormatSupport>, format: u32) -> Option<FormatBlocker> {
    let Some(FormatSupport { format_max, held }) = support else {
        return Some(FormatBlocker::Unreachable);
    };
    if format_max < format {
        return Some(FormatBlocker::Unsupported { format_max });
    }
    held.then_some(FormatBlocker::Held)
}

/// Leader only: proposes the newest format that all members support, unless one holds it back.
pub(crate) async fn raise_if_allowed(core: &Core) {
    if upgrade_target(core, [Some(own_support(core))]).is_none() {
        return;
    }
    let members = survey(core).await.into_iter();
    if let Some(to) = upgrade_target(core, members.map(|(_, support)| support)) {
        tracing::info!(format = to, "all nodes support a newer format; upgrading");
        // If the queue is full, the next round tries again.
        let _ = core.queue.enqueue(vec![Command::RaiseFormat { to }]);
    }
}

/// A sole member raises the format in its takeover entry, so that a new cluster has the newest
/// format from its first request on.
pub(crate) fn raise_at_takeover(core: &Core) -> Option<Command> {
    let to = upgrade_target(core, [Some(own_support(core))])?;
    (core.members().nodes().count() == 1).then_some(Command::RaiseFormat { to })
}

/// The newest format that these members allow automatically, if it is newer than the current one.
fn upgrade_target(
    core: &Core,
    members: impl IntoIterator<Item = Option<FormatSupport>>,
) -> Option<u32> {
    let allowed = members
        .into_iter()
        .map(|support| support.filter(|it| !it.held).map(|it| it.format_max));
    // `None` sorts first, so one unreachable or holding member prevents the raise.
    allowed
        .min()?
        .filter(|to| *to > core.state.read(Pool::format))
}

pub(crate) fn own_support(core: &Core) -> FormatSupport {
    FormatSupport {
        format_max: core.format_max,
        held: core.upgrade == UpgradePolicy::Hold,
    }
}

/// What each member supports, learners included; `None` if it did not respond.
async fn survey(core: &Core) -> Vec<(NodeId, Option<FormatSupport>)> {
    let nodes = || -> Vec<NodeId> { core.members().nodes().map(|(node, _)| *node).collect() };
    let asked = nodes();
    let responses = join_all(asked.iter().map(|node| support_of(core, *node))).await;
    // A member that joined meanwhile counts as unreachable.
    let response = |node: NodeId| responses[asked.iter().position(|it| *it == node)?];
    nodes()
        .into_iter()
        .map(|node| (node, response(node)))
        .collect()
}

async fn support_of(core: &Core, node: NodeId) -> Option<FormatSupport> {
    if node == core.node {
        return Some(own_support(core));
    }
    let format_max = core.report(node)?.format_max;
    if format_max < FORMAT_REQUEST_SINCE {
        return Some(FormatSupport {
            format_max,
            held: false,
        });
    }
    let address = core.member(node)?.to_node();
    core.network.format_support(node, &address).await.ok()
}
