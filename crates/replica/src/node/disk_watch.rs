//! Probes an idle disk, and withdraws the node while its disk hangs (S140).

use crate::core::Core;
use crate::store::Disk;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than the three syncs that a slow disk needs to begin a new log file.
const WITHDRAW_AFTER: Duration = Duration::from_secs(10);

/// An idle cluster writes no entries, so only a probe can find that its disk hangs.
pub(super) async fn probe<D: Disk>(log: D::Log) {
    let syncs = D::syncs(&log);
    loop {
        if syncs.idle_time() >= PROBE_INTERVAL {
            let _pending = syncs.start();
            // A disk that keeps failing counts as stalled.
            while let Err(error) = D::probe(&log).await {
                tracing::debug!(%error, "disk probe failed");
                sleep(PROBE_INTERVAL).await;
            }
        }
        sleep(PROBE_INTERVAL.saturating_sub(syncs.idle_time())).await;
    }
}

pub(super) async fn withdraw_while_hung(core: Arc<Core>) {
    loop {
        // The disk cannot count as hung any sooner.
        let left = WITHDRAW_AFTER.saturating_sub(core.network.disks.own.waiting());
        let is_withdrawn = *core.is_withdrawn.borrow();
        sleep(if is_withdrawn {
            RECOVERY_CHECK_INTERVAL
        } else {
            left
        })
        .await;
        let is_hung = core.network.disks.own.waiting() >= WITHDRAW_AFTER;
        if is_hung == is_withdrawn {
            continue;
        }
        let (node, data) = (core.node, &core.data_dir);
        match is_hung {
            true => tracing::error!(node, data, "the disk completes no sync; not replicating"),
            false => tracing::info!(node, data, "the disk works again"),
        }
        core.is_withdrawn.send_replace(is_hung);
        // Wakes the requests that wait for this node's copy of the state.
        core.leadership.send_modify(|_| {});
    }
}
