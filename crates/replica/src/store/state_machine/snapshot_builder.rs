//! Builds a snapshot incrementally, while entries continue to be applied.

use super::{ROWS_PER_STEP, Shared, Snapshot, StateMachine, manifest};
use crate::format::FormatError;
use crate::format::raft::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::format::snapshot::encode_row;
use crate::model::error::ReplicaError;
use crate::store::snapshot::{Recovery, SnapshotReader, SnapshotWriter};
use openraft::storage::RaftSnapshotBuilder;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest pause between two steps of a snapshot.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// A step ends early at this size, since [`ROWS_PER_STEP`] rows of parameters can take 32 MB.
const STEP_BYTES_MAX: usize = 1 << 20;
/// Rows read between two checks of the size.
const ROWS_PER_CHECK: usize = 10;

/// Builds a snapshot of the state as of the builder's creation.
#[derive(Debug)]
pub struct SnapshotBuilder {
    /// Whether this builder owns the pool's traversal. False if another did, or once finished.
    pub(super) owns_walk: bool,
    /// The expected number of rows.
    rows: u64,
    shared: Arc<Shared>,
    recovery: Recovery,
    applied: Option<LogId>,
    membership: StoredMembership,
    log_bytes: u64,
    used_bytes: u64,
    installed: u64,
}

impl StateMachine {
    /// Writes a snapshot of the applied entries without Raft, unless the last one has them all.
    pub(crate) async fn save(&self) -> io::Result<()> {
        loop {
            let is_saved = {
                let machine = self.shared.lock();
                machine.applied.is_none() || machine.covers(machine.applied)
            };
            if is_saved {
                return Ok(());
            }
            let mut builder = self.begin_snapshot();
            if builder.owns_walk {
                return builder.build_snapshot().await.map(drop);
            }
            // A build that Raft began is still running.
            tokio::time::sleep(PAUSE_MAX).await;
        }
    }

    pub(super) fn begin_snapshot(&self) -> SnapshotBuilder {
        let mut machine = self.shared.lock();
        let begun = machine.pool.begin_walk();
        if begun.is_ok() {
            machine.peak_bytes = machine.used_bytes();
        }
        SnapshotBuilder {
            owns_walk: begun.is_ok(),
            rows: begun.unwrap_or_default(),
            shared: Arc::clone(&self.shared),
            recovery: self.recovery.clone(),
            applied: machine.applied,
            membership: machine.membership.clone(),
            log_bytes: machine.growth.log_bytes,
            used_bytes: machine.used_bytes(),
            installed: machine.installed,
        }
    }
}

impl SnapshotBuilder {
    /// Writes all rows and returns their count; `None` if a snapshot was installed meanwhile.
    async fn walk(&mut self, writer: &mut SnapshotWriter) -> Result<Option<u64>, ReplicaError> {
        let mut rows = 0;
        let mut stream = Vec::new();
        loop {
            let mut fault = None;
            let more = {
                let mut machine = self.shared.lock();
                if machine.installed != self.installed {
                    return Ok(None);
                }
                for _ in 0..ROWS_PER_STEP / ROWS_PER_CHECK {
                    self.owns_walk = machine.pool.walk(ROWS_PER_CHECK, &mut |row| {
                        rows += 1;
                        if let Err(error) = encode_row(row, &mut stream) {
                            fault.get_or_insert(error);
                        }
                    });
                    if !self.owns_walk || stream.len() >= STEP_BYTES_MAX {
                        break;
                    }
                }
                self.owns_walk
            };
            if let Some(fault) = fault {
                return Err(fault.into());
            }
            let begun = Instant::now();
            writer.write(&stream).await?;
            stream.clear();
            if !more {
                return match rows == self.rows {
                    true => Ok(Some(rows)),
                    // Otherwise the log would be purged behind an incomplete snapshot.
                    false => Err(FormatError::TooFewRows {
                        given: rows,
                        all: self.rows,
                    }
                    .into()),
                };
            }
            // Yield the disk to the log for as long as this write took.
            tokio::time::sleep(begun.elapsed().min(PAUSE_MAX)).await;
        }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotReader;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if !self.owns_walk {
            return Err(io::Error::other("another snapshot is being built"));
        }
        let mut writer = self.recovery.begin().await?;
        if let Some(rows) = self.walk(&mut writer).await? {
            let reader = writer.finish().await?;
            let meta = SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            };
            reader.complete(manifest(&meta, &reader, rows)).await?;
            self.recovery
                .discard_partial_up_to(self.applied.map(Into::into))
                .await;
            let mut machine = self.shared.lock();
            if machine.installed == self.installed {
                machine.growth.log_bytes -= self.log_bytes;
                machine.keep(meta.clone(), reader.clone(), self.used_bytes);
                return Ok(Snapshot {
                    meta,
                    snapshot: reader,
                });
            }
            reader.supersede();
        }
        // A newer snapshot was installed meanwhile.
        self.shared
            .lock()
            .current()
            .ok_or_else(|| ReplicaError::Stopped.into())
    }
}

impl Drop for SnapshotBuilder {
    fn drop(&mut self) {
        let mut machine = self.shared.lock();
        if self.owns_walk && machine.installed == self.installed {
            machine.pool.end_walk();
        }
    }
}
