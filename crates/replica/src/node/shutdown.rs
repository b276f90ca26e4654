//! Stops a node, and reports why one has failed.

use super::replica::Replica;
use super::snapshots;
use crate::core::Core;
use crate::model::error::ReplicaError;
use crate::store::disk_space::DiskSpace;
use crate::store::state_machine::Pace;
use crate::store::{DiskMonitor, FINISHING_SYNCS, SYNC_EVERY_BYTES};
use openraft::async_runtime::WatchReceiver;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// A hung disk must not keep the node from stopping. What it has acknowledged is durable already.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(15);
/// Docker kills a container 10 s after asking it to stop.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Saves the state, so that the next start need not replay the log. Nothing is lost if this fails.
async fn save_state(core: &Core, monitor: Option<&DiskMonitor>) {
    if core.state.halted().borrow().is_some() {
        return;
    }
    let deadline = Instant::now() + SAVE_TIMEOUT;
    let save = async {
        let is_in_doubt = |space: DiskSpace| !leaves_room(space.at_worst());
        let space = snapshots::settled_space(core, monitor, is_in_doubt, Pace::Until(deadline));
        if space.await.is_some_and(|space| !leaves_room(space)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let bytes = core.state.next_snapshot().known_bytes;
        let syncs = bytes / SYNC_EVERY_BYTES as u64 + FINISHING_SYNCS;
        if core.network.disks.own.sync_time().mul_f64(syncs as f64) > SAVE_TIMEOUT {
            return Err(io::Error::other(
                "the disk is too slow to finish it in time",
            ));
        }
        core.state_machine().save(deadline).await
    };
    let saved = timeout_at(deadline, save).await;
    match saved.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(()) => {
            let index = core.state.applied_index();
            tracing::info!(index, "saved the recovery state");
        }
        Err(error) => {
            tracing::warn!(%error, "did not save the recovery state; the next start replays the log");
        }
    }
}

/// This snapshot frees no log, so it must not take the space that new work has.
fn leaves_room(space: DiskSpace) -> bool {
    space.fits_snapshot() && space.after_snapshot().headroom_bytes() > 0
}

impl Replica {
    /// Transfers leadership if necessary, stops Raft, syncs the log and saves a snapshot (S43).
    ///
    /// # Errors
    /// The log could not be synced.
    pub async fn shutdown(&self) -> Result<(), ReplicaError> {
        let core = Arc::clone(&self.inner.core);
        core.stopping.store(true, Ordering::Relaxed);
        if core.members().voter_ids().nth(1).is_some()
            && let Err(error) = self.transfer(None).await
        {
            tracing::debug!(%error, "leadership transfer failed");
        }
        let flushed = (self.inner.flush)();
        let monitor = self.disk_monitor().cloned();
        let stopping = self.inner.runtime.spawn(async move {
            core.tasks.stop().await;
            let stopped = async {
                // Raft has stopped either way.
                let _ = core.raft.shutdown().await;
                flushed.await
            };
            timeout(FLUSH_TIMEOUT, stopped).await??;
            save_state(&core, monitor.as_ref()).await;
            Ok(())
        });
        let flushed = stopping.await;
        // The handler usually holds a clone of this replica, which would keep its threads alive.
        let handler = self.inner.core.forwarded().take();
        drop(handler);
        let flushed = flushed.map_err(|_| ReplicaError::Stopped)?;
        flushed.map_err(|cause| ReplicaError::Flush {
            cause: Arc::new(cause),
        })
    }

    /// Resolves with the cause if the node fails. Never resolves after a clean shutdown.
    pub async fn failed(&self) -> ReplicaError {
        let core = &self.inner.core;
        // The full metrics hold the cause but change on every heartbeat. Wait on the role
        // instead, which closes when Raft stops.
        let (running, mut changes) = (core.raft.metrics(), core.role.clone());
        let mut halted = core.state.halted();
        let mut has_ended = false;
        loop {
            // Prefer our own error to openraft's wrapper around it.
            if let Some(cause) = halted.borrow_and_update().clone() {
                return cause;
            }
            if core.stopping.load(Ordering::Relaxed) {
                return std::future::pending().await;
            }
            if let Err(cause) = running.borrow_watched().running_state.clone() {
                return ReplicaError::Core {
                    cause: Box::new(cause),
                };
            }
            if has_ended {
                return ReplicaError::Stopped;
            }
            has_ended = tokio::select! {
                halted = halted.changed() => halted.is_err(),
                changed = changes.changed() => changed.is_err(),
            };
        }
    }
}
