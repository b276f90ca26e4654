//! Raises the cluster's format once every member supports a newer one (S52).
//!
//! A raise cannot be undone, so it never rests on cached status reports alone: a node may have been
//! rolled back since it last reported. Peers are asked directly.
//!
//! A state below [`FORMAT_SERVED_MIN`] is not served. A new leader raises it in its takeover entry, and delays
//! that entry while it would stop a running node or end a rollback window.

use super::peer_status::poll_all;
use super::probe::LoggedReason;
use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::FormatSupport;
use crate::model::config::UpgradePolicy;
use crate::model::error::ReplicaError;
use crate::peer::elections::is_quorum;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_SERVED_MIN;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often a node looks again at the members while its state is not served.
pub(crate) const UNSERVED_INTERVAL: Duration = Duration::from_millis(500);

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

/// What a new leader does about the format of its state.
pub(crate) enum TakeoverPlan {
    Keep,
    RaiseTo(u32),
    /// The state is not served, and must not be raised yet.
    Delay {
        /// A voter that still runs a release which serves it.
        successor: Option<NodeId>,
    },
}

pub(crate) async fn plan_takeover(core: &Arc<Core>) -> TakeoverPlan {
    let (format, is_new) = core
        .state
        .read(|state| (state.format(), state.takeovers() == 0));
    let is_alone = core.members().nodes().count() == 1;
    // A new cluster has no release to roll back to, so nothing holds its format.
    let may_skip_ahead = is_new || (is_alone && core.upgrade != UpgradePolicy::Hold);
    if may_skip_ahead && format < core.format_max {
        return TakeoverPlan::RaiseTo(core.format_max);
    }
    if is_served(core) {
        return TakeoverPlan::Keep;
    }
    poll_all(core).await;
    let members = survey(core).await;
    let responded = members.iter().filter(|(_, support)| support.is_some());
    let responded = BTreeSet::from_iter(responded.map(|(node, _)| *node));
    // An unreachable member does not delay the raise, so that a cluster with a dead node opens.
    let mut blocking = members.iter().filter_map(|(node, support)| {
        blocker(*support, served_min(core))?;
        Some((*node, support.as_ref()?.format_max))
    });
    if blocking.clone().next().is_none() && is_quorum(core.members().membership(), &responded) {
        let to = served_min(core);
        tracing::warn!(
            format,
            to,
            "raising an old format; earlier releases can no longer run"
        );
        return TakeoverPlan::RaiseTo(to);
    }
    let is_voter = |node| core.members().voter_ids().any(|voter| voter == node);
    let older =
        blocking.find(|(node, format_max)| *format_max < core.format_max && is_voter(*node));
    TakeoverPlan::Delay {
        successor: older.map(|(node, _)| node),
    }
}

/// Refuses to hold a format that this node does not serve. A rolling upgrade then stops at its first node,
/// instead of ending with three that cannot lead.
pub(crate) fn check_hold(core: &Core) -> Result<(), ReplicaError> {
    let (format, is_new) = core
        .state
        .read(|state| (state.format(), state.takeovers() == 0));
    if core.upgrade != UpgradePolicy::Hold || is_new || is_served(core) {
        return Ok(());
    }
    let why = format!(
        "cannot hold format {format}, which this release does not serve: stop all nodes and start them without \
         --hold-format, or start 0.8.0 and run `fermata cluster upgrade` first"
    );
    Err(ReplicaError::Invalid { why })
}

/// Whether this node could lead on the format of its state.
pub(crate) fn is_served(core: &Core) -> bool {
    core.state.summary().format >= served_min(core)
}

/// Tests imitate an old release with a low `format_max`.
fn served_min(core: &Core) -> u32 {
    FORMAT_SERVED_MIN.min(core.format_max)
}

/// Says what to do, in the log and the status, for as long as a member keeps the state on an unserved format.
pub(crate) async fn explain_unserved_format(core: Arc<Core>) {
    let mut logged = LoggedReason::default();
    while !is_served(&core) {
        // A joining node has the first format until it has caught up.
        if core.state.read(ClusterState::takeovers) > 0 {
            poll_all(&core).await;
            let advice = advice(&core, &blockers(&core, served_min(&core)).await);
            if let Some(advice) = advice.as_ref().filter(|it| logged.is_due(it)) {
                tracing::warn!("{advice}");
            }
            core.unserved_format.send_replace(advice);
        }
        tokio::time::sleep(UNSERVED_INTERVAL).await;
    }
    core.unserved_format.send_replace(None);
}

fn advice(core: &Core, blockers: &[(NodeId, FormatBlocker)]) -> Option<String> {
    let causes = Vec::from_iter(blockers.iter().filter_map(|(node, why)| match why {
        FormatBlocker::Unsupported { .. } => Some(format!("node {node} runs an older release")),
        FormatBlocker::Held => Some(format!("node {node} runs with --hold-format")),
        FormatBlocker::Unreachable => None,
    }));
    (!causes.is_empty() && !is_served(core)).then(|| {
        format!(
            "this release does not serve the cluster's format {}, and raises it for good once no running \
             node objects, but {}: stop all nodes and start this release on each without --hold-format, or \
             roll this node back and run `fermata cluster upgrade` on 0.8.0 first",
            core.state.summary().format,
            causes.join(" and ")
        )
    })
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
        .filter(|to| *to > core.state.read(ClusterState::format))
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
    // It blocks every raise, and may not know the request.
    if format_max < served_min(core) {
        return Some(FormatSupport {
            format_max,
            held: false,
        });
    }
    let address = core.member(node)?.to_node();
    core.network.format_support(node, &address).await.ok()
}
