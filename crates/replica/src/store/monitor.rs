//! Measures the data directory, for metrics.

use super::durable::{read_number, write_number};
use super::log_repair::REPAIRS;
use super::state_dir;
use crate::model::error::ReplicaError;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
const LAST_BACKUP: &str = "last-backup";

type SyncObserver = Arc<dyn Fn(Duration) + Send + Sync>;

/// Reports the size of a node's data directory and the latency of its log.
#[derive(Clone)]
pub struct DiskMonitor {
    pub(super) log_dir: PathBuf,
    observer: Arc<OnceLock<SyncObserver>>,
    repairs: u64,
    last_backup_s: Arc<AtomicU64>,
}

/// The space that a node uses and has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    /// Space allocated to the write-ahead log.
    pub log_bytes: u64,
    /// Space allocated to snapshots.
    pub state_bytes: u64,
    /// The part of that which the next snapshot has taken so far.
    pub draft_bytes: u64,
    /// Space on the log's file system that an unprivileged process can still use.
    pub available_bytes: u64,
    /// The size of that file system, or 0 if it reports none.
    pub capacity_bytes: u64,
}

impl DiskUsage {
    /// Some network and FUSE file systems report 0 for both sizes, which does not mean that they are full.
    #[must_use]
    pub fn has_size(&self) -> bool {
        self.capacity_bytes > 0
    }
}

/// Times one append until it is durable.
pub(super) struct SyncTimer {
    observer: SyncObserver,
    started: Instant,
}

impl SyncTimer {
    pub(super) fn finish(self) {
        (self.observer)(self.started.elapsed());
    }
}

impl DiskMonitor {
    pub(super) fn new(log_dir: &Path) -> Self {
        Self {
            log_dir: log_dir.to_owned(),
            observer: Arc::default(),
            repairs: read_number(log_dir, REPAIRS),
            last_backup_s: Arc::new(read_number(log_dir, LAST_BACKUP).into()),
        }
    }

    /// How often a torn write has been truncated from this log (S176).
    #[must_use]
    pub fn repairs(&self) -> u64 {
        self.repairs
    }

    /// The time of the last backup that this node sent completely, in Unix seconds.
    #[must_use]
    pub fn last_backup_s(&self) -> Option<u64> {
        Some(self.last_backup_s.load(Ordering::Relaxed)).filter(|at| *at > 0)
    }

    /// This blocks on the file system.
    pub(crate) fn record_backup(&self, taken_at_s: u64) -> Result<(), ReplicaError> {
        self.last_backup_s.store(taken_at_s, Ordering::Relaxed);
        write_number(&self.log_dir, LAST_BACKUP, taken_at_s)
    }

    /// Calls `observer` with the time that each log append took to become durable. It runs on the
    /// log's writer thread and must not block. Only the first observer is kept.
    pub fn observe_syncs(&self, observer: impl Fn(Duration) + Send + Sync + 'static) {
        self.observer.get_or_init(|| Arc::new(observer));
    }

    pub(super) fn start_sync(&self) -> Option<SyncTimer> {
        Some(SyncTimer {
            observer: Arc::clone(self.observer.get()?),
            started: Instant::now(),
        })
    }

    /// Measures the directory. This blocks on the file system.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn usage(&self) -> io::Result<DiskUsage> {
        let file_system = rustix::fs::statvfs(&self.log_dir)?;
        let (mut state_bytes, mut draft_bytes) = (0, 0);
        for entry in fs::read_dir(self.log_dir.with_file_name(state_dir::FOLDER))? {
            let entry = entry?;
            let bytes = allocated_bytes(&entry)?;
            state_bytes += bytes;
            if state_dir::is_draft(&entry.file_name().to_string_lossy()) {
                draft_bytes += bytes;
            }
        }
        Ok(DiskUsage {
            log_bytes: directory_bytes(&self.log_dir)?,
            state_bytes,
            draft_bytes,
            available_bytes: file_system.f_bavail.saturating_mul(file_system.f_frsize),
            capacity_bytes: file_system.f_blocks.saturating_mul(file_system.f_frsize),
        })
    }
}

impl fmt::Debug for DiskMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DiskMonitor").field(&self.log_dir).finish()
    }
}

fn directory_bytes(directory: &Path) -> io::Result<u64> {
    let entries = fs::read_dir(directory)?;
    entries.map(|entry| allocated_bytes(&entry?)).sum()
}

fn allocated_bytes(entry: &fs::DirEntry) -> io::Result<u64> {
    let bytes = entry.metadata().and_then(|metadata| {
        if metadata.is_dir() {
            directory_bytes(&entry.path())
        } else {
            Ok(metadata.blocks() * BLOCK_BYTES)
        }
    });
    match bytes {
        // The stores delete files and directories at any time.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        bytes => bytes,
    }
}
