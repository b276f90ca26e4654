//! Polls peers for their status and clocks (S24, S36).
//!
//! The leader polls periodically, and any node polls on demand. Reports are cached briefly, so that
//! many status requests share one poll.
//!
//! A clock offset is accurate to half the round trip.

use super::membership::committed_voters;
use super::warnings::Warning;
use super::{divergence, problems, upgrade};
use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::PeerStatus;
use crate::model::config::Member;
use crate::model::status::{MemberStatus, Report, Role, RoundTrip, Status};
use crate::platform::time::to_us;
use futures_util::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A new leader's attempts to sample a quorum of clocks.
const CLOCK_ROUNDS_MAX: u32 = 4;
/// A report this recent is reused without polling.
pub(super) const FRESH_US_MAX: i64 = 500_000;

/// The status that this node reports to peers.
pub(crate) fn local_status(core: &Core) -> PeerStatus {
    let metrics = core.raft.metrics().borrow_watched().clone();
    let (applied, digest) = core.state.read_applied(fermata_pool::ClusterState::digest);
    PeerStatus {
        wall_us: core.time.wall_us(),
        term: metrics.current_term,
        last_log: metrics.last_log_index,
        applied,
        time_zone: core.zone.name().to_owned(),
        tzdb: core.zone.source().to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        digest,
        format_max: core.format_max,
    }
}

/// Polls every peer without a fresh report, and waits for each response or timeout.
pub(crate) async fn poll_all(core: &Arc<Core>) {
    poll_until(core, || false).await;
}

/// Samples peer clocks before a new leader's first timestamp; see [`crate::core::clock`]. Returns
/// as soon as a quorum agrees.
pub(crate) async fn sample_clocks(core: &Arc<Core>) {
    let is_agreed = || core.with_readings(|readings| readings.agreed_us().is_some());
    for _ in 0..CLOCK_ROUNDS_MAX {
        if is_agreed() {
            return;
        }
        poll_until(core, is_agreed).await;
        if core.with_readings(|readings| readings.has_quorum()) {
            return;
        }
    }
    tracing::warn!(
        node = core.node,
        "no quorum reported its clocks; continuing from the last known time"
    );
}

/// Replaces the samples of all peers' clocks, which an operator may have corrected a moment ago.
pub(crate) async fn resample_clocks(core: &Arc<Core>) {
    core.forget_clocks();
    let members = core.members();
    let peers = members.voter_ids().filter(|node| *node != core.node);
    join_all(peers.map(|node| poll(Arc::clone(core), node))).await;
}

/// Polls the peers, returning early once `is_enough` holds.
async fn poll_until(core: &Arc<Core>, is_enough: impl Fn() -> bool) {
    let members = core.members();
    let mut asked = JoinSet::new();
    for (&node, _) in members.membership().nodes() {
        if node != core.node && !core.has_report(node, FRESH_US_MAX) {
            asked.spawn(poll(Arc::clone(core), node));
        }
    }
    while asked.join_next().await.is_some() && !is_enough() {}
}

async fn poll(core: Arc<Core>, node: NodeId) {
    let Some(member) = core.member(node) else {
        return;
    };
    if let Ok((status, round_trip)) = core.network.peer_status(node, &member.to_node()).await {
        let after_us = core.time.monotonic_us();
        let half_us = to_us(round_trip) / 2;
        core.record_clock(node, status.wall_us, after_us - half_us);
        if let Some(applied) = status.applied {
            divergence::compare(&core, node, applied, status.digest).await;
        }
        let report = Report::of(status, core.time.wall_us() - half_us);
        core.record_report(node, report, after_us);
    }
}

/// The leader's poll loop. Samples clocks to validate local steps (S36), logs each warning once per
/// occurrence, and raises the format when all nodes allow it.
pub(crate) async fn poll_periodically(core: &Arc<Core>) {
    let mut rounds = tokio::time::interval(POLL_INTERVAL);
    let mut logged = BTreeSet::new();
    loop {
        rounds.tick().await;
        poll_all(core).await;
        upgrade::raise_if_allowed(core).await;
        let mut now = BTreeSet::new();
        let warnings = Status::of(core).warnings().into_iter();
        let warnings = warnings.map(|Warning { kind, node, detail }| (kind.word(), node, detail));
        let slow = round_trips(core).into_iter();
        let slow = slow.filter_map(|peer| Some(("slow_network", peer.node, peer.warning?)));
        let problems = problems::find(core).into_iter();
        let problems = problems.map(|it| (it.kind.word(), it.node.unwrap_or(core.node), it.detail));
        for (warning, node, detail) in warnings.chain(slow).chain(problems) {
            now.insert((warning, node));
            if !logged.contains(&(warning, node)) {
                tracing::warn!(node, warning, "{detail}");
            }
        }
        logged = now;
    }
}

/// The round trips to the peers that responded recently.
pub(crate) fn round_trips(core: &Core) -> Vec<RoundTrip> {
    let limit = core.timers.round_trip_max();
    let measure =
        |node| {
            let time = core.network.round_trip(node)?;
            let warning = (time > limit).then(|| {
            format!(
                "the round trip from node {} to node {node} is {} ms, but the timers allow {} ms: \
                 use a slower --profile or a longer --heartbeat-ms on every node",
                core.node, time.as_millis(), limit.as_millis()
            )
        });
            Some(RoundTrip {
                node,
                time,
                warning,
            })
        };
    core.members()
        .nodes()
        .filter_map(|(&node, _)| measure(node))
        .collect()
}

impl Status {
    pub(crate) fn of(core: &Core) -> Status {
        let mut metrics = core.raft.metrics().borrow_watched().clone();
        if let Some(vote) = core
            .unstored_leader()
            .filter(|it| it.leader_id.voted_for != core.node)
        {
            metrics.current_term = metrics.current_term.max(vote.leader_id.term);
            if matches!(metrics.state, ServerState::Leader | ServerState::Candidate) {
                metrics.state = ServerState::Follower;
            }
        }
        let membership = metrics.membership_config.membership();
        let committed = metrics.committed_membership_config.membership();
        let voters = committed_voters(membership, committed);
        let matched = |node: NodeId| {
            if node == core.node && metrics.state == ServerState::Leader {
                return metrics.last_log_index;
            }
            let replication = metrics.replication.as_ref()?;
            replication.get(&node)?.map(|id| id.index)
        };
        let known = metrics.state == ServerState::Leader;
        let members = membership.nodes().map(|(&node, at)| {
            let matched = matched(node);
            let last = metrics.last_log_index.map_or(0, |index| index + 1);
            // Counting from 0 would include the indexes that a restore skipped.
            let held = matched.or(metrics.purged.map(|id| id.index));
            MemberStatus {
                member: Member::at(node, at),
                voter: voters.contains(&node),
                matched,
                report: if node == core.node {
                    let own = local_status(core);
                    let wall_us = own.wall_us;
                    Some(Report::of(own, wall_us))
                } else {
                    core.report(node)
                },
                lag: known.then(|| last.saturating_sub(held.map_or(0, |index| index + 1))),
            }
        });
        let (applied, (digest, format, stamp_us, step_s)) = core.state.read_applied(|state| {
            let step_s = state.settings().max_clock_step_s;
            (
                state.digest(),
                state.format(),
                state.stamp().at.us(),
                step_s,
            )
        });
        Status {
            cluster: format!("{:032x}", core.cluster),
            node: core.node,
            term: metrics.current_term,
            role: match (&metrics.running_state, metrics.state) {
                (Err(_), _) | (_, ServerState::Shutdown) => Role::Stopped,
                (_, ServerState::Learner) => Role::Learner,
                (_, ServerState::Follower) => Role::Follower,
                (_, ServerState::Candidate) => Role::Candidate,
                (_, ServerState::Leader) => Role::Leader,
            },
            leader: match metrics.state {
                ServerState::Leader => metrics.current_leader,
                _ => core.other_leader().map(|leader| leader.node),
            },
            kept_out: core.kept_out.get().cloned(),
            unserved_format: core.unserved_format.borrow().clone(),
            members: members.collect(),
            changing: [membership, committed]
                .iter()
                .any(|it| it.get_joint_config().len() > 1),
            last_log: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied,
            snapshot: metrics.snapshot.map(|id| id.index),
            purged: metrics.purged.map(|id| id.index),
            time_zone: core.zone.name().to_owned(),
            tzdb: core.zone.source().to_string(),
            digest,
            format,
            stamp_ahead_us: stamp_us.saturating_sub(core.time.wall_us()),
            clock_step_us_max: i64::from(step_s) * 1_000_000,
        }
    }
}
