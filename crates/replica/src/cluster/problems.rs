//! The faults that degrade a cluster although its nodes respond (S140).

use super::hazards;
use super::vitals::ClusterVitals;
use crate::core::Core;
use crate::format::raft::NodeId;
use fermata_pool::time::Instant;

/// A fault that an operator should repair before stopping a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The type of fault.
    pub kind: ProblemKind,
    /// The affected node, unless it concerns the whole cluster.
    pub node: Option<NodeId>,
    /// A readable description.
    pub detail: String,
}

/// The type of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// The node's syncs do not complete.
    DiskStalled,
    /// The node is running, but another voter cannot connect to it.
    PeerUnreachable,
    /// Cluster time differs from the clocks of a majority.
    WrongTime,
    /// The node's disk has little or no room left for new work.
    DiskAlmostFull,
}

impl ProblemKind {
    /// Every type.
    pub const ALL: &[ProblemKind] = &[
        Self::DiskStalled,
        Self::PeerUnreachable,
        Self::WrongTime,
        Self::DiskAlmostFull,
    ];

    /// The name used in the API, metrics and logs.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::DiskStalled => "disk_stalled",
            Self::PeerUnreachable => "peer_unreachable",
            Self::WrongTime => "wrong_time",
            Self::DiskAlmostFull => "disk_almost_full",
        }
    }
}

pub(crate) fn find(core: &Core) -> Vec<Problem> {
    let vitals = ClusterVitals::of(core);
    let mut problems = Vec::new();
    let mut add = |kind, node, detail| problems.push(Problem { kind, node, detail });
    let hazards = hazards::of_members(core);
    for (&node, own) in &vitals.nodes {
        let disk = hazards.get(&node).and_then(|it| it.disk);
        if let Some(disk) = disk.filter(|it| it.is_almost_full || it.headroom_bytes <= 0) {
            let detail = format!(
                "the disk of node {node} ({}) is almost full: {} MiB are free, and {} MiB of that are left \
                 for new work; the rest is kept for a snapshot. Grow the disk, or cancel jobs and shorten \
                 failed_retention_s, for which cancelled jobs are kept",
                own.data_dir,
                disk.available_bytes >> 20,
                disk.headroom_bytes.max(0) >> 20,
            );
            add(ProblemKind::DiskAlmostFull, Some(node), detail);
        }
        if vitals.is_stalled(node) {
            let (path, seconds) = (&own.data_dir, own.disk_wait_us / 1_000_000);
            let detail =
                format!("the disk of node {node} ({path}) has completed no sync for {seconds} s");
            add(ProblemKind::DiskStalled, Some(node), detail);
        }
        for (from, _) in vitals
            .voters()
            .filter(|(from, _)| vitals.cannot_connect(*from, node))
        {
            let detail = format!("node {from} cannot connect to the peer address of node {node}");
            add(ProblemKind::PeerUnreachable, Some(node), detail);
        }
    }
    let time_us = core.now().us();
    let differing = core.with_readings(|it| it.agreed_us().filter(|us| !it.agree(*us, time_us)));
    if let Some(clocks_us) = differing {
        let [time, clocks] = [time_us, clocks_us].map(Instant::from_us);
        let detail = format!(
            "cluster time is {time}, but the nodes' clocks show {clocks}: correct the clocks or, if \
             they are right, run `fermata cluster set-time`"
        );
        add(ProblemKind::WrongTime, None, detail);
    }
    problems
}
