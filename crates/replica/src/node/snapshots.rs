//! Decides when to take a snapshot and when to purge the log behind it.
//!
//! Every node decides for itself, from its own state and disk.
//!
//! To return disk space, it also takes one when its jobs have shrunk by half, and purges a log that
//! outweighs the snapshot. It takes one after the rise from an old format, so that old entries are replayed once.

use crate::cluster::hazards;
use crate::core::Core;
use crate::store::disk_space::DiskSpace;
use crate::store::log::CHUNK_BYTES;
use crate::store::state_machine::{Growth, Pace, Shrinkage};
use crate::store::{Disk, DiskMonitor};
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The least log growth that is worth a snapshot.
const GROWTH_BYTES_MIN: u64 = 64 << 20;
/// The least shrinkage of the state that is worth a snapshot.
const FREED_BYTES_MIN: u64 = 4 << 20;
/// How long followers have to reach a snapshot's index before the log behind it may go.
const PURGE_DELAY: Duration = Duration::from_secs(3);
/// Measuring the state takes at most a quarter of the time.
const MEASURING_PAUSE_FACTOR: u32 = 3;

/// Runs until Raft stops. Notifies `in_doubt` while the disk may be almost full.
pub(super) async fn run<D: Disk>(core: Arc<Core>, log: D::Log, in_doubt: Arc<Notify>) {
    let monitor = D::monitor(&log);
    let metrics = core.raft.metrics();
    let (mut newest, mut seen_at) = (None, Instant::now());
    let mut has_warned = false;
    loop {
        let space = check_disk(&core, monitor.as_ref()).await;
        if space.is_some_and(may_be_almost_full) {
            in_doubt.notify_one();
        }
        let (snapshot, purged) = {
            let metrics = metrics.borrow_watched();
            (metrics.snapshot, metrics.purged)
        };
        if snapshot != newest {
            (newest, seen_at) = (snapshot, Instant::now());
        }
        let growth = core.state.growth();
        if let Some(last) = snapshot
            && purged < snapshot
            && seen_at.elapsed() >= PURGE_DELAY
            && retains_too_much(growth, D::log_bytes(&log))
            && core.raft.trigger().purge_log(last.index).await.is_err()
        {
            return;
        }
        let state_bytes = core.state.next_snapshot().known_bytes;
        let is_due = needs_snapshot(growth, core.state.shrinkage(), state_bytes)
            || core.state.has_unserved_entries_after(snapshot)
            || space.is_some_and(|space| frees_scarce_space(growth, space));
        let lacking = space.filter(|space| is_due && !space.fits_snapshot());
        // A measurement of the state may yet show that there is room.
        let is_certain = !core.state.next_snapshot().is_outdated;
        if let Some(space) = lacking.filter(|_| is_certain && !has_warned) {
            let (needed, available) = (space.snapshot_needs_bytes(), space.available_bytes);
            tracing::warn!(
                needed,
                available,
                "postponing a snapshot until the disk has room"
            );
        }
        has_warned = lacking.is_some() && (has_warned || is_certain);
        if is_due && lacking.is_none() && core.raft.trigger().snapshot().await.is_err() {
            return;
        }
        core.network.wakeups.sleep_at_most(CHECK_INTERVAL).await;
    }
}

/// Measures the state whenever the disk may be almost full. It runs beside [`run`], because a large state
/// takes longer than a report of the disk stays valid.
pub(super) async fn measure_state_while_in_doubt(
    core: Arc<Core>,
    monitor: DiskMonitor,
    in_doubt: Arc<Notify>,
) {
    loop {
        in_doubt.notified().await;
        let begun = Instant::now();
        settled_space(&core, Some(&monitor), may_be_almost_full, Pace::Background).await;
        tokio::time::sleep(begun.elapsed() * MEASURING_PAUSE_FACTOR).await;
    }
}

fn may_be_almost_full(space: DiskSpace) -> bool {
    space.at_worst().is_almost_full()
}

pub(super) async fn space_for_snapshot(
    core: &Core,
    monitor: Option<&DiskMonitor>,
) -> Option<DiskSpace> {
    settled_space(core, monitor, |it| !it.fits_snapshot(), Pace::Background).await
}

/// Like [`check_disk`], but first measures the state if the estimate of its size leaves a doubt.
pub(super) async fn settled_space(
    core: &Core,
    monitor: Option<&DiskMonitor>,
    is_in_doubt: fn(DiskSpace) -> bool,
    pace: Pace,
) -> Option<DiskSpace> {
    let space = check_disk(core, monitor).await?;
    if !is_in_doubt(space) {
        return Some(space);
    }
    if let Err(error) = core.state_machine().measure(pace).await {
        tracing::warn!(%error, "cannot measure the state");
    }
    check_disk(core, monitor).await
}

/// Reads the disk's usage and records it. `None` if the disk is simulated or its usage unknown.
async fn check_disk(core: &Core, monitor: Option<&DiskMonitor>) -> Option<DiskSpace> {
    let (monitor, demand) = (monitor?.clone(), core.state.disk_demand());
    let usage = tokio::task::spawn_blocking(move || monitor.usage()).await;
    let space = DiskSpace::of(usage.ok()?.ok()?, &core.state)?;
    hazards::record_own(core, space, demand);
    Some(space)
}

/// A small disk could fill up with log long before the usual threshold.
fn frees_scarce_space(growth: Growth, space: DiskSpace) -> bool {
    space.is_almost_full()
        && growth.log_bytes > FREED_BYTES_MIN
        && space.gains_from_snapshot(growth.log_bytes)
}

/// Whether the log has outgrown the last snapshot, or most of the jobs on disk are gone. Both
/// thresholds scale with the snapshot, which bounds the cost of writing it.
///
/// Large params count only beyond the size of the state, which may still hold them. A snapshot would only write them again,
/// which saves neither space nor time at a restart.
fn needs_snapshot(growth: Growth, shrinkage: Shrinkage, state_bytes: u64) -> bool {
    let half = growth.snapshot_bytes / 2;
    growth.log_bytes - growth.bulk_bytes.min(state_bytes) > GROWTH_BYTES_MIN.max(half)
        || shrinkage.freed_bytes > FREED_BYTES_MIN.max(half).max(shrinkage.used_bytes)
}

/// openraft retains a fixed number of entries behind the snapshot, whatever their size. They are
/// not worth keeping once they are larger than the snapshot. The current log file cannot be
/// deleted.
fn retains_too_much(growth: Growth, log_bytes: u64) -> bool {
    log_bytes.saturating_sub(growth.log_bytes) > growth.snapshot_bytes + CHUNK_BYTES as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn growth(log_mib: u64, snapshot_mib: u64) -> Growth {
        Growth {
            log_bytes: log_mib << 20,
            bulk_bytes: 0,
            snapshot_bytes: snapshot_mib << 20,
        }
    }

    #[test]
    fn snapshot_follows_log_growth_or_state_shrinkage() {
        for (log, snapshot, used, freed, expected) in [
            (64, 0, 64, 0, false),
            (65, 0, 65, 0, true),
            (65, 200, 265, 0, false),
            (0, 150, 0, 150, true),
            // The jobs never reached a snapshot.
            (40, 0, 0, 40, true),
            (3, 0, 0, 3, false),
            (0, 100, 90, 60, false),
            // Mostly definitions, which a new snapshot would hold too.
            (10, 100, 0, 10, false),
        ] {
            let shrinkage = Shrinkage {
                used_bytes: used << 20,
                freed_bytes: freed << 20,
            };
            let needed = needs_snapshot(growth(log, snapshot), shrinkage, used << 20);
            assert_eq!(needed, expected, "{log} {snapshot} {used} {freed}");
        }
    }

    #[test]
    fn large_params_count_only_once_the_state_has_dropped_them() {
        for (log, snapshot, state, expected) in [
            (500, 0, 500, false),
            (500, 0, 430, true),
            // Old jobs make room for new ones.
            (740, 500, 500, false),
            (760, 500, 500, true),
        ] {
            let mut growth = growth(log, snapshot);
            growth.bulk_bytes = growth.log_bytes;
            let shrinkage = Shrinkage {
                used_bytes: state << 20,
                freed_bytes: 0,
            };
            let needed = needs_snapshot(growth, shrinkage, state << 20);
            assert_eq!(needed, expected, "{log} {snapshot} {state}");
        }
    }

    #[test]
    fn retained_log_may_be_as_large_as_the_snapshot() {
        assert!(retains_too_much(growth(0, 1), 128 << 20));
        assert!(!retains_too_much(growth(0, 500), 128 << 20));
        assert!(!retains_too_much(growth(60, 1), 70 << 20));
    }
}
