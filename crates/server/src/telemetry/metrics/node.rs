//! Metrics that describe this node: HTTP load, Raft, disk and certificates.

use fermata_pool::{ClusterState, violations};
use fermata_replica::store::{DiskMonitor, DiskUsage};
use fermata_replica::{Health, NodeId, ProblemKind, Replica, Role, Status};
use fermata_tls::Identity;

use super::scrape::Scrape;
use super::seconds;
use crate::state::AppState;

pub(super) fn collect(app: &AppState, health: Health, scrape: &Scrape) {
    let status = app.replica.status();
    let (requests, long_polls) = app.capacity.taken();
    let voters = status.members.iter().filter(|member| member.voter).count();
    let gauge = |name, help, value: u64| scrape.gauge(name, help, value as f64);
    gauge(
        "http_requests_in_flight",
        "Requests in progress.",
        requests as u64,
    );
    gauge("http_long_polls", "Open long polls.", long_polls as u64);
    gauge("raft_term", "Term of this node.", status.term);
    gauge("raft_voters", "Voting members.", voters as u64);
    gauge(
        "raft_has_leader",
        "1 if this node reaches a leader that has a quorum.",
        health.has_quorum().into(),
    );
    let is_ready = u64::from(health == Health::Ready);
    gauge("node_ready", "1 if /readyz succeeds.", is_ready);
    let is_leader = u64::from(status.role == Role::Leader);
    gauge("raft_is_leader", "1 if this node is the leader.", is_leader);
    let index = |name, help, index: Option<u64>| gauge(name, help, index.unwrap_or(0));
    index("raft_last_log_index", "Last log index.", status.last_log);
    index("raft_committed_index", "Commit index.", status.committed);
    index("raft_applied_index", "Last applied index.", status.applied);
    gauge("state_format", "State format in use.", status.format.into());
    let snapshot = app.replica.snapshot_bytes();
    gauge(
        "snapshot_bytes",
        "Size of the whole state in the newest snapshot.",
        snapshot,
    );
    let elections = app.replica.read(ClusterState::takeovers);
    scrape.counter(
        "raft_leader_changes_total",
        "Elections won by any node. Every node reports the same count.",
        elections,
    );
    scrape.counter(
        "invariant_violations_total",
        "Steps that the state machine skipped because its state was inconsistent.",
        violations::count(),
    );
    let version = [(env!("CARGO_PKG_VERSION"), 1.0)];
    scrape.gauges("build_info", "The binary's version.", "version", version);
    let node = [(status.node.to_string(), 1.0)];
    scrape.gauges("node_info", "This node's id.", "node_id", node);
    problems(&app.replica, status.node, scrape);
    if status.role == Role::Leader {
        peers(&status, scrape);
    }
    if let Some(usage) = *app.metrics.disk_usage.borrow() {
        disk(usage, scrape);
    }
    if let Some(monitor) = app.replica.disk_monitor() {
        repairs_and_backups(monitor, scrape);
    }
    if let Some(identity) = &app.options.tls {
        certificates(identity, scrape);
    }
}

fn problems(replica: &Replica, node: NodeId, scrape: &Scrape) {
    scrape.gauge(
        "disk_sync_wait_seconds",
        "For how long this node's syncs have been pending without one completing.",
        replica.disk_wait().as_secs_f64(),
    );
    let found = replica.problems();
    let mut own = found.iter().filter(|it| it.node == Some(node));
    scrape.gauge(
        "disk_almost_full",
        "1 if this node's disk has little or no room left for new work.",
        own.any(|it| it.kind == ProblemKind::DiskAlmostFull).into(),
    );
    let count = |kind| found.iter().filter(|it| it.kind == kind).count() as f64;
    scrape.gauges(
        "cluster_problems",
        "Faults in the cluster that this node knows of: `disk_stalled`, `disk_almost_full`, `peer_unreachable` or `wrong_time`.",
        "code",
        ProblemKind::ALL.iter().map(|kind| (kind.word(), count(*kind))),
    );
}

fn peers(status: &Status, scrape: &Scrape) {
    let peers = status.members.iter();
    let peers = peers.filter(|peer| peer.member.node != status.node);
    let peers = peers.map(|peer| (peer.member.node.to_string(), peer));
    scrape.gauges(
        "raft_replication_lag_entries",
        "Log entries that a peer has not acknowledged. Only on the leader.",
        "peer",
        peers
            .clone()
            .filter_map(|(id, peer)| Some((id, peer.lag? as f64))),
    );
    scrape.gauges(
        "peer_clock_offset_seconds",
        "How far a peer's clock is ahead of the leader's. Only on the leader.",
        "peer",
        peers.filter_map(|(id, peer)| Some((id, seconds(peer.report.as_ref()?.clock_ahead_us)))),
    );
}

fn disk(usage: DiskUsage, scrape: &Scrape) {
    scrape.gauges(
        "disk_used_bytes",
        "Disk space used by the log and by the state, sampled every 5 s.",
        "store",
        [
            ("log", usage.log_bytes as f64),
            ("state", usage.state_bytes as f64),
        ],
    );
    if !usage.has_size() {
        return;
    }
    scrape.gauge(
        "disk_available_bytes",
        "Free space on the data directory's file system.",
        usage.available_bytes as f64,
    );
    scrape.gauge(
        "disk_capacity_bytes",
        "Size of the data directory's file system.",
        usage.capacity_bytes as f64,
    );
}

fn repairs_and_backups(monitor: &DiskMonitor, scrape: &Scrape) {
    scrape.counter(
        "log_repairs_total",
        "Torn writes that this node has truncated from its log. The count survives restarts.",
        monitor.repairs(),
    );
    scrape.gauge(
        "last_backup_timestamp_seconds",
        "When the last backup was taken that this node has sent whole, in Unix time; 0 if there is none.",
        monitor.last_backup_s().unwrap_or(0) as f64,
    );
}

fn certificates(identity: &Identity, scrape: &Scrape) {
    let node = ("node", identity.expires_at_s() as f64);
    let authority = identity.ca_expires_at_s().map(|at| ("ca", at as f64));
    scrape.gauges(
        "certificate_expiry_timestamp_seconds",
        "When the certificate of the `node` or of its `ca` expires, in Unix time.",
        "certificate",
        authority.into_iter().chain([node]),
    );
    scrape.gauge(
        "certificate_reload_failing",
        "1 if the certificate files changed and cannot be loaded.",
        identity.is_reload_failing().into(),
    );
}
