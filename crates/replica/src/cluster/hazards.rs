//! Conditions that stop no node yet: a disk that is filling up, and a suspicious date (S177, S36).
//!
//! A backlog can grow by more than the headroom between two measurements. Each report is therefore
//! stored as the *demand* of the local state at which that disk will be full, so that the check for
//! new work compares two numbers that are always current.

use super::warnings::{Warning, WarningKind};
use crate::core::Core;
use crate::core::clock::describe_downtime;
use crate::format::raft::NodeId;
use crate::format::wire::{DiskReport, Hazards};
use crate::store::disk_space::DiskSpace;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// An older report is from a node that is down or cut off.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

/// What this node reports.
pub(crate) fn own(core: &Core) -> Hazards {
    let known = core.hazards().get(&core.node).copied();
    Hazards {
        disk: known.and_then(|(_, hazards, demand_then)| {
            let mut disk = hazards.disk?;
            disk.headroom_bytes -= core.state.disk_demand() - demand_then;
            Some(disk)
        }),
        downtime: core.downtime(),
    }
}

/// Records a measurement of this node's disk that began at this demand.
pub(crate) fn record_own(core: &Core, space: DiskSpace, demand: i64) {
    let disk = Some(DiskReport {
        available_bytes: space.available_bytes,
        headroom_bytes: space.headroom_bytes(),
        is_almost_full: space.is_almost_full(),
    });
    let downtime = None;
    record(core, core.node, Hazards { disk, downtime }, demand);
}

/// Records what a node reported when the local state had this demand.
pub(crate) fn record(core: &Core, node: NodeId, hazards: Hazards, demand: i64) {
    let voters = Vec::from_iter(core.members().voter_ids());
    let mut reports = core.hazards();
    reports.insert(node, (Instant::now(), hazards, demand));
    reports.retain(|_, (at, ..)| at.elapsed() < REPORT_AGE_MAX);
    let limits = voters.iter().filter_map(|voter| {
        let (_, hazards, demand) = reports.get(voter)?;
        let limit = |disk: DiskReport| demand.saturating_add(disk.headroom_bytes);
        Some(hazards.disk.map_or(i64::MAX, limit))
    });
    let limit = majority_limit(limits.collect(), voters.len());
    core.disk_demand_max.store(limit, Ordering::Relaxed);
}

/// The highest limit that a majority can bear, so that one small disk costs only its own node.
fn majority_limit(mut limits: Vec<i64>, voters: usize) -> i64 {
    limits.sort_unstable_by(|one, other| other.cmp(one));
    limits.truncate(voters / 2 + 1);
    limits.last().copied().unwrap_or(i64::MAX)
}

/// Whether no majority of the voters has disk space for new work.
pub(crate) fn are_disks_full(core: &Core) -> bool {
    core.state.disk_demand() >= core.disk_demand_max.load(Ordering::Relaxed)
}

/// The latest reports of this node and its peers.
pub(crate) fn of_members(core: &Core) -> BTreeMap<NodeId, Hazards> {
    let mut members = BTreeMap::from_iter(core.hazards().iter().filter_map(|(node, report)| {
        let (at, hazards, _) = report;
        (at.elapsed() < REPORT_AGE_MAX).then_some((*node, *hazards))
    }));
    members.insert(core.node, own(core));
    members
}

/// Warns that a leader took a long gap in time for downtime.
pub(crate) fn downtime_warning(core: &Core) -> Option<Warning> {
    let mut members = of_members(core).into_iter();
    members.find_map(|(node, hazards)| {
        let (from, to) = hazards.downtime?;
        let detail = describe_downtime(from, to);
        let kind = WarningKind::ClockSkew;
        Some(Warning { kind, node, detail })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_that_of_the_best_majority_that_reports() {
        assert_eq!(majority_limit(vec![1, 30, 20], 3), 20);
        assert_eq!(majority_limit(vec![1, 30], 3), 1);
        assert_eq!(majority_limit(vec![5, 4, 3, 2, 1], 5), 3);
        assert_eq!(majority_limit(vec![7], 1), 7);
        assert_eq!(majority_limit(Vec::new(), 3), i64::MAX);
    }
}
