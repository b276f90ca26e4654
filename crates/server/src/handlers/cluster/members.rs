//! Cluster status, membership changes and leadership transfer.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::cluster::{
    ClusterProblem, ClusterStatus, ClusterView, LeaderChange, MemberBody, NetworkView, NodeView,
    PeerRoundTrip, Role, SecurityWarning, TransferRequest, Warning, WarningCode,
};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, MemberChange};
use fermata_replica::{
    self as replica, Member, MemberStatus, MembershipError, NodeId, Status, WarningKind,
};
use http::StatusCode;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::upgrade::hold_warnings;
use crate::convert::to_api::time;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, OptionalJson, PathNode, Query};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;
use crate::telemetry::violations;

/// Timeout for writing the audit record of a membership change.
const RECORD_MS_MAX: u64 = 10_000;
/// Turning keys on or off leaves nodes at `--auth optional` for a while, and each restart waits for
/// a healthy cluster.
const ROLLOUT_S_MAX: u64 = 15 * 60;
const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) async fn get(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    json(StatusCode::OK, &app.cluster().await)
}

pub(crate) async fn add_member(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<MemberBody>,
) -> Result<Response, ApiError> {
    let member = Member {
        node: body.id,
        peer: body.peer_address,
        client_url: body.client_url,
    };
    let change = MemberChange::Added {
        node: member.node,
        peer: member.peer.as_str().into(),
    };
    let replica = app.replica.clone();
    let adding = async move { replica.add_member(member).await };
    app.change_membership(actor, deadline, change, adding)
        .await?;
    Ok(json(StatusCode::OK, &app.cluster().await))
}

pub(crate) async fn remove_member(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    PathNode(node): PathNode,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let replica = app.replica.clone();
    let removing = async move { replica.remove_member(node).await };
    let change = MemberChange::Removed { node };
    app.change_membership(actor, deadline, change, removing)
        .await?;
    Ok(no_content())
}

pub(crate) async fn transfer(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(TransferRequest { to }): OptionalJson<TransferRequest>,
) -> Result<Response, ApiError> {
    let status = app.replica.status();
    // A node can take over while its promotion is still being committed.
    let may_lead = |node| {
        let mut members = status.members.iter();
        members.any(|it| it.member.node == node && (it.voter || status.changing))
    };
    if to.is_none_or(|to| to != status.node && may_lead(to)) {
        // Audit first: this node cannot write after the transfer.
        let from = status.node;
        app.audit_membership(actor, deadline, MemberChange::HandedOver { from, to })
            .await;
    }
    let moved = timeout_at(deadline.at, app.replica.transfer(to)).await;
    let successor: NodeId = moved.map_err(|_| ApiError::unknown())??;
    let mut leadership = app.replica.leadership();
    let here = app.replica.status().node;
    let led = leadership.wait_for(|leadership| match leadership {
        replica::Leadership::Unknown => false,
        replica::Leadership::Follower { leader } => leader.node == successor,
        replica::Leadership::Leader { .. } => successor == here,
    });
    match timeout_at(deadline.at, led).await {
        Ok(Ok(_)) => {}
        Ok(Err(_)) | Err(_) => {
            let detail = format!("leadership transfer to node {successor} has not completed yet");
            return Err(ProblemDetails::new(ErrorCode::UnknownOutcome, detail).into());
        }
    }
    app.wait_for_quorum(deadline).await;
    Ok(json(StatusCode::OK, &app.cluster().await))
}

impl AppState {
    /// A new leader is known before it has committed its first entry, and confirms no quorum until
    /// then. Waits for at most half of the remaining time, so that the response is still in time.
    async fn wait_for_quorum(&self, deadline: Deadline) {
        let confirmed = async {
            while !self.replica.health().await.has_quorum() {
                sleep(QUORUM_POLL_INTERVAL).await;
            }
        };
        let remaining = deadline.at.saturating_duration_since(Instant::now());
        // The response reports a quorum that is still missing.
        let _ = timeout(remaining / 2, confirmed).await;
    }

    /// Applies and audits a membership change. The record distinguishes removed node ids from new
    /// ones, so both steps continue past the request's deadline. No record is written if leadership
    /// is lost and the outcome is unknown.
    async fn change_membership(
        &self,
        actor: Actor,
        deadline: Deadline,
        change: MemberChange,
        making: impl Future<Output = Result<(), MembershipError>> + Send + 'static,
    ) -> Result<(), ApiError> {
        let app = self.clone();
        let made = tokio::spawn(async move {
            making.await?;
            let until = Deadline {
                at: Instant::now() + Duration::from_millis(RECORD_MS_MAX),
                is_given: false,
            };
            app.audit_membership(actor, until, change).await;
            Ok::<_, MembershipError>(())
        });
        match timeout_at(deadline.at, made).await {
            Ok(Ok(made)) => Ok(made?),
            Ok(Err(_)) | Err(_) => Err(ApiError::unknown()),
        }
    }

    /// Audits a membership change. The change cannot be undone, so a failure is only logged.
    async fn audit_membership(&self, actor: Actor, deadline: Deadline, change: MemberChange) {
        let command = Command::MembersChanged(change.clone());
        if let Err(error) = self.propose_by(actor.clone(), deadline, command).await {
            let actor = actor.into_name();
            let error = error.problem;
            tracing::warn!(%error, %actor, ?change, "cannot audit the membership change");
        }
    }

    async fn cluster(&self) -> ClusterStatus {
        let (status, holds, certificates) = tokio::join!(
            self.replica.survey(),
            hold_warnings(self),
            self.certificates()
        );
        // This runs after the status poll, because both use the same connection to the leader.
        let has_quorum = self.replica.health().await.has_quorum();
        let cluster = ClusterView {
            cluster_id: status.cluster.clone(),
            node: status.node,
            leader: status.leader,
            term: status.term,
            has_quorum,
            format: status.format,
            nodes: status
                .members
                .iter()
                .map(|member| node(&status, member))
                .collect(),
            warnings: status
                .warnings()
                .into_iter()
                .chain(self.replica.downtime_warning())
                .map(warning)
                .chain(holds)
                .collect(),
        };
        let mut response = ClusterStatus::new(cluster, Some(network(&self.replica)));
        response.certificates = certificates;
        response.problems = self.replica.problems().into_iter().map(problem).collect();
        response.invariant_violations = violations::summary(status.node);
        response.leader_changes = self.replica.read(leader_changes);
        if self.replica.read(ClusterState::requires_keys) {
            let nodes = self.replica.nodes_with_optional_auth().await;
            response.security_warnings = nodes
                .into_iter()
                .map(|(node, seconds)| optional_auth_warning(node, seconds))
                .collect();
        }
        response
    }
}

fn leader_changes(state: &ClusterState) -> Vec<LeaderChange> {
    let changes = state.leader_changes().map(|(term, stored)| {
        let mut change = LeaderChange::new(time(stored.at), term, stored.leader);
        (change.requeued, change.refunded) = (stored.requeued, stored.refunded);
        change
    });
    let mut changes = Vec::from_iter(changes);
    changes.reverse();
    changes
}

fn problem(found: replica::Problem) -> ClusterProblem {
    let mut problem = ClusterProblem::default();
    problem.code = found.kind.word().into();
    problem.node = found.node;
    problem.detail = found.detail;
    problem
}

fn optional_auth_warning(node: NodeId, seconds: u64) -> SecurityWarning {
    let mut warning = SecurityWarning::default();
    warning.node = node;
    warning.overdue = seconds >= ROLLOUT_S_MAX;
    warning.detail = format!(
        "node {node} runs with --auth optional, but the cluster requires keys: it serves clients \
        without a key until it is restarted without that flag"
    );
    warning
}

fn network(replica: &replica::Replica) -> NetworkView {
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let timers = replica.timers();
    let mut network = NetworkView::default();
    network.heartbeat_ms = us(timers.heartbeat()) / 1_000;
    network.election_timeout_ms = us(timers.election_timeout()) / 1_000;
    network.connect_timeout_ms = us(timers.connect_timeout()) / 1_000;
    network.round_trip_us_max = us(timers.round_trip_max());
    for measured in replica.round_trips() {
        let mut peer = PeerRoundTrip::default();
        peer.node = measured.node;
        peer.round_trip_us = us(measured.time);
        peer.warning = measured.warning;
        network.peers.push(peer);
    }
    network
}

fn warning(warning: replica::Warning) -> Warning {
    Warning {
        code: match warning.kind {
            WarningKind::TimeZoneDiffers => WarningCode::TimeZoneDiffers,
            WarningKind::TzdbDiffers => WarningCode::TzdbDiffers,
            WarningKind::ClockSkew => WarningCode::ClockSkew,
            WarningKind::FormatBehind => WarningCode::FormatBehind,
            WarningKind::KeptOut => WarningCode::KeptOut,
        },
        node: warning.node,
        detail: warning.detail,
    }
}

fn node(status: &Status, seen: &MemberStatus) -> NodeView {
    let member = &seen.member;
    let is_here = member.node == status.node;
    let is_leader = status.leader == Some(member.node);
    let report = seen.report.as_ref();
    let skew_us = report.map(|report| report.clock_ahead_us);
    NodeView {
        id: member.node,
        role: match status.role {
            replica::Role::Stopped if is_here => Role::Unreachable,
            replica::Role::Candidate if is_here => Role::Candidate,
            _ if is_leader => Role::Leader,
            _ if report.is_none() => Role::Unreachable,
            _ if seen.voter => Role::Follower,
            _ => Role::Learner,
        },
        voter: seen.voter,
        term: report.map(|report| report.term),
        last_index: report.and_then(|report| report.last_log).or(seen.matched),
        applied: report.and_then(|report| report.applied),
        lag: seen.lag,
        client_url: Some(member.client_url.clone()).filter(|url| !url.is_empty()),
        peer_address: member.peer.clone(),
        time_zone: report.map(|report| report.time_zone.clone()),
        tzdb: report.map(|report| report.tzdb.clone()),
        clock_skew_ms: skew_us.map(|us| us / 1_000),
        version: report.map(|report| report.version.clone()),
        format_max: report.map(|report| report.format_max),
    }
}
