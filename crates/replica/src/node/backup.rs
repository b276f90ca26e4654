//! Online backups. A backup is a fresh snapshot, read from disk at the receiver's pace.

use super::replica::Replica;
use crate::cluster::progress;
use crate::format::backup::Header;
use crate::model::error::ReplicaError;
use crate::store::DiskMonitor;
use crate::store::snapshot::SnapshotReader;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Concurrent backups per node. Each keeps a snapshot on disk until it ends.
pub(super) const BACKUPS_MAX: usize = 2;
const PIECE_BYTES: usize = 256 << 10;

/// Why a backup could not start.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// Too many backups are running.
    #[error("this node is already sending {BACKUPS_MAX} backups")]
    Busy,
    /// The local state may be stale.
    #[error("this node cannot confirm with a quorum that its state is current")]
    NotCurrent,
    /// The node has stopped.
    #[error(transparent)]
    Failed(#[from] ReplicaError),
}

/// The contents of a backup file.
#[derive(Debug)]
pub struct Backup {
    header: Header,
    snapshot: SnapshotReader,
    /// The position in the stream; `None` before the header.
    offset: Option<u64>,
    monitor: Option<DiskMonitor>,
    _permit: OwnedSemaphorePermit,
}

impl Backup {
    /// Describes the backup.
    #[must_use]
    pub fn header(&self) -> Header {
        self.header
    }

    /// The next piece of the file; `None` at its end.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn next_piece(&mut self) -> Result<Option<Vec<u8>>, ReplicaError> {
        let Some(offset) = self.offset else {
            self.offset = Some(0);
            return Ok(Some(self.header.to_bytes()?));
        };
        let piece = self.snapshot.read(offset, PIECE_BYTES).await?;
        let end = offset + piece.len() as u64;
        self.offset = Some(end);
        // An HTTP server that knows the length does not ask for more after the last piece.
        if let Some(monitor) = self.monitor.take_if(|_| end == self.header.bytes) {
            let taken_at_s = u64::try_from(self.header.taken_at_us / 1_000_000).unwrap_or(0);
            let recorded = tokio::task::spawn_blocking(move || monitor.record_backup(taken_at_s));
            if let Ok(Err(error)) = recorded.await {
                tracing::warn!(%error, "cannot store the time of the backup");
            }
        }
        Ok((!piece.is_empty()).then_some(piece))
    }
}

impl Replica {
    /// Starts a backup that holds every write acknowledged before the call. Works on any member.
    /// `timeout` limits the wait for a quorum, but not the snapshot.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn backup(&self, timeout: Duration) -> Result<Backup, BackupError> {
        let permit = Arc::clone(&self.inner.backups).try_acquire_owned();
        let permit = permit.map_err(|_| BackupError::Busy)?;
        let taken_at_us = self.now().us();
        let core = Arc::clone(&self.inner.core);
        let catch_up =
            async move { tokio::time::timeout(timeout, progress::catch_up(&core)).await };
        // Aborts the task if the caller gives up.
        let mut task = tokio::task::JoinSet::new();
        task.spawn_on(catch_up, &self.inner.runtime);
        if !matches!(task.join_next().await, Some(Ok(Ok(())))) {
            return Err(BackupError::NotCurrent);
        }
        self.take_snapshot().await?;
        let core = &self.inner.core;
        let current = core.state.snapshot().ok_or(BackupError::NotCurrent)?;
        let last = current.meta.last_log_id.ok_or(BackupError::NotCurrent)?;
        Ok(Backup {
            header: Header {
                cluster: core.cluster,
                taken_at_us,
                last: last.into(),
                bytes: current.snapshot.bytes(),
                checksum: current.snapshot.checksum(),
            },
            snapshot: current.snapshot,
            offset: None,
            monitor: self.disk_monitor().cloned(),
            _permit: permit,
        })
    }
}
