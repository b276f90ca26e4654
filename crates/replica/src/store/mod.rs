//! A node's log, snapshots and state machine.
//!
//! ```text
//! DIR/LOCK            locked by the running process, which also writes it to probe the disk
//! DIR/log/IDENTITY    cluster, node and store ids
//! DIR/log/r-*.wal     vote, entries, committed, purged: one ordered write-ahead log
//! DIR/log/torn-tail   the bytes that the latest repair cut from the log, if any
//! DIR/log/catching-up exists from a repair until the node has caught up
//! DIR/log/repairs     the number of repairs, for a metric
//! DIR/log/last-backup the time of the last backup, for a metric
//! DIR/state/          sled: a copy of the identity, and the newest snapshot; see `state_dir`
//! DIR/damaged-*/      log files that a recovery could not read
//! ```
//!
//! **Durable before acknowledged** is enforced in two places: `log` syncs votes and appends, and
//! `state_dir` syncs a snapshot's whole database before it replaces the previous one.
//!
//! A purged log needs its snapshot, and a node that lost its log could vote twice. Both therefore
//! carry the same random id, and a directory is rejected if either is missing or mismatched.
//!
//! Initialization creates the lock, the database with its identity, the log, and `IDENTITY` last.
//! If interrupted it starts over, since nothing can have been acknowledged.

pub mod log;
pub mod log_file;
pub mod snapshot;
pub mod state_machine;

pub(crate) mod data_dir;
mod database;
pub(crate) mod disk_space;
mod durable;
mod files;
mod group_sync;
mod inspection;
mod log_repair;
mod monitor;
mod partial_snapshot;
pub(crate) mod rebuild;
mod restore;
mod state_dir;
pub(crate) mod sync_tracker;
mod write_behind;

pub use data_dir::{Owner, Store};
pub(crate) use database::SYNC_EVERY_BYTES;
pub use inspection::{Inspection, LogFound, SnapshotFound, StateFound, inspect};
pub use log::LogStore;
pub use monitor::{DiskMonitor, DiskUsage};
pub use snapshot::{Generations, Recovery, SnapshotReader, SnapshotWriter};
pub(crate) use state_dir::FINISHING_SYNCS;
pub use sync_tracker::{PendingSync, SyncTracker};

use self::state_machine::StateMachine;
use crate::format::raft::{TypeConfig, Vote};
use crate::model::error::ReplicaError;
use openraft::storage::RaftLogStorage;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Storage for the log and snapshots: a [`Directory`] or a simulated disk.
pub trait Disk: Send + 'static {
    /// The log implementation.
    type Log: RaftLogStorage<TypeConfig> + Clone;

    /// The stored cluster id; `None` if the storage is empty.
    ///
    /// # Errors
    /// The identity is unreadable or corrupt.
    fn cluster(&self) -> Result<Option<u128>, ReplicaError>;

    /// Opens the log and the newest snapshot, initializing the storage if it is empty or missing.
    ///
    /// # Errors
    /// It is locked, incomplete, corrupt or another node's. Nothing is changed then.
    fn open(self, owner: Owner) -> Result<(Self::Log, StateMachine), ReplicaError>;

    /// Measures the storage, if it is a real directory.
    fn monitor(_log: &Self::Log) -> Option<DiskMonitor> {
        None
    }

    /// The size of the log's files, or 0 if it is unknown. Must not block.
    fn log_bytes(_log: &Self::Log) -> u64 {
        0
    }

    /// Times the log's syncs. By default, the disk always counts as fast.
    fn syncs(_log: &Self::Log) -> SyncTracker {
        SyncTracker::default()
    }

    /// Whether the log was truncated, and may still lack writes that this node has acknowledged.
    fn is_catching_up(_log: &Self::Log) -> bool {
        false
    }

    /// Durably ends [`Disk::is_catching_up`].
    fn mark_caught_up(_log: &Self::Log) -> impl Future<Output = io::Result<()>> + Send {
        std::future::ready(Ok(()))
    }

    /// Writes and syncs something, without delaying the log.
    fn probe(_log: &Self::Log) -> impl Future<Output = io::Result<()>> + Send {
        std::future::ready(Ok(()))
    }

    /// Stores a vote that need not be durable before the next append is.
    fn write_vote(log: &mut Self::Log, vote: &Vote) -> impl Future<Output = io::Result<()>> + Send {
        log.save_vote(vote)
    }

    /// Waits until all log writes are durable.
    fn flush(log: &Self::Log) -> impl Future<Output = io::Result<()>> + Send;
}

/// A node's data directory on the local file system.
#[derive(Clone, Debug)]
pub struct Directory(pub PathBuf);

impl Disk for Directory {
    type Log = LogStore;

    fn cluster(&self) -> Result<Option<u128>, ReplicaError> {
        let found = Store::identity(&self.0)?;
        Ok(found.map(|identity| identity.cluster))
    }

    fn open(self, owner: Owner) -> Result<(LogStore, StateMachine), ReplicaError> {
        let store = Store::open(&self.0, owner)?;
        Ok((store.log, store.machine))
    }

    fn monitor(log: &LogStore) -> Option<DiskMonitor> {
        Some(log.monitor.clone())
    }

    fn log_bytes(log: &LogStore) -> u64 {
        log.bytes_unless_busy().unwrap_or(0)
    }

    fn syncs(log: &LogStore) -> SyncTracker {
        log.syncs.clone()
    }

    fn is_catching_up(log: &LogStore) -> bool {
        log_repair::is_catching_up(&log.monitor.log_dir)
    }

    async fn mark_caught_up(log: &LogStore) -> io::Result<()> {
        let directory = log.monitor.log_dir.clone();
        Ok(tokio::task::spawn_blocking(move || log_repair::mark_caught_up(&directory)).await??)
    }

    async fn probe(log: &LogStore) -> io::Result<()> {
        // A later start can then tell that the last entries were synced, and acknowledged.
        if log.has_unsynced_commit() {
            return log.flush().await;
        }
        let lock = Arc::clone(&log.lock);
        tokio::task::spawn_blocking(move || lock.write_and_sync()).await?
    }

    async fn write_vote(log: &mut LogStore, vote: &Vote) -> io::Result<()> {
        log.write_vote(vote)
    }

    fn flush(log: &LogStore) -> impl Future<Output = io::Result<()>> + Send {
        log.flush()
    }
}
