//! The write-ahead log: vote, entries, commit index and purge point.
//!
//! All writes go through [`RaftLog`] under one lock, and one thread writes and syncs them in order.
//! A completed write therefore implies all earlier ones, as openraft assumes.
//!
//! **Durable before acknowledged**: votes, appends and truncations complete only after `fdatasync`.
//! Truncations must, because a snapshot may replace the truncated entries and openraft rejects a
//! conflicting log. The commit index is synced with the next write or probe; losing it is harmless. A purge
//! requests a sync so that files can be deleted, but does not wait.
//!
//! A failed write or sync ends the writer thread and fails all later calls, which openraft treats
//! as fatal. There is no retry, because the state of the kernel's pages is unknown.
//!
//! Limitation: a cache miss reads from disk under the read lock, up to [`READ_BYTES_MAX`] for
//! replication.

pub use super::group_sync::Flushed;
pub use super::log_file::{CHUNK_BYTES, LogTypes};

use super::data_dir::DirectoryLock;
use super::group_sync::{GroupSync, Recipient, SyncRequest, stopped};
use super::log_file::{ENTRY_OVERHEAD_BYTES, Record};
use super::log_repair;
use super::monitor::DiskMonitor;
use super::sync_tracker::SyncTracker;
use super::write_behind::WriteBehind;
use crate::format::log::{LogId, StoredPayload, payload_bytes};
use crate::format::raft::{self, LogEntry, TypeConfig};
use crate::model::error::ReplicaError;
use futures_util::{Stream, TryStreamExt, stream};
use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::alias;
use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::codeq::Decode;
use std::fmt::Debug;
use std::fs::File;
use std::io::{self, BufReader};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// Cache size for lagging followers, excluding the last file. A purge frees it all on the Raft
/// task; 64 MiB, nearly a million submissions, took 44 ms.
pub const CACHE_BYTES_MAX: usize = 8 << 20;
/// Maximum cached entries, excluding the last file.
pub const CACHE_ENTRIES_MAX: usize = 100_000;
/// Queued bytes at which writers block.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a read for replication or applying, unless a single entry is larger.
pub const READ_BYTES_MAX: u64 = 1 << 20;
/// Read buffer size at startup.
const REPLAY_BUFFER_BYTES: usize = 1 << 20;
/// From this sync time on, handing writes to another thread costs nothing in comparison.
const SLOW_SYNC_MIN: Duration = Duration::from_millis(20);
/// More than a record takes, apart from an entry's payload.
const RECORD_BYTES_MAX: u64 = 1 << 10;

/// A shared handle to the Raft log.
#[derive(Clone, Debug)]
pub struct LogStore {
    log: Arc<WriteBehind<RaftLog<LogTypes>>>,
    group: Arc<GroupSync>,
    has_unsynced_commit: Arc<AtomicBool>,
    pub(super) monitor: DiskMonitor,
    pub(super) syncs: SyncTracker,
    pub(super) lock: Arc<DirectoryLock>,
}

fn wal_config(directory: &Path) -> raft_log::Config {
    raft_log::Config {
        wal: raft_log::chunked_wal::Config {
            dir: directory.to_string_lossy().into_owned(),
            read_buffer_size: Some(REPLAY_BUFFER_BYTES),
            chunk_max_records: None,
            chunk_max_size: Some(CHUNK_BYTES),
            // `log_repair` does it, and keeps the bytes.
            truncate_incomplete_record: Some(false),
            // `group_sync` batches without a delay. Sync markers also rely on one write for each request.
            flush_batch_wait: Some(Duration::ZERO),
            flush_batch_max_items: None,
            flush_queue_max_bytes: Some(QUEUE_BYTES_MAX),
        },
        log_cache_max_items: Some(CACHE_ENTRIES_MAX),
        log_cache_capacity: Some(CACHE_BYTES_MAX),
    }
}

impl LogStore {
    /// Opens the log in an existing directory, and repairs a torn write.
    ///
    /// # Errors
    /// A file is corrupt or inaccessible.
    pub(super) fn open(
        directory: &Path,
        lock: &Arc<DirectoryLock>,
    ) -> Result<LogStore, ReplicaError> {
        let log = log_repair::open(directory, &Arc::new(wal_config(directory)))?;
        Ok(LogStore {
            log: WriteBehind::new(log),
            group: Arc::default(),
            has_unsynced_commit: Arc::default(),
            monitor: DiskMonitor::new(directory),
            syncs: SyncTracker::default(),
            lock: Arc::clone(lock),
        })
    }

    /// Total size of the log files.
    #[must_use]
    pub fn bytes_on_disk(&self) -> u64 {
        self.log.read_blocking().on_disk_size()
    }

    /// The last purged entry.
    #[must_use]
    pub fn purged(&self) -> Option<raft::LogId> {
        self.log
            .read_blocking()
            .log_state()
            .purged()
            .copied()
            .map(Into::into)
    }

    /// Waits until all writes are durable, for a clean shutdown.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn flush(&self) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.sync(self.request(Recipient::Call(sender)))?;
        receiver.await.unwrap_or_else(|_| Err(stopped()))
    }

    pub(super) fn has_unsynced_commit(&self) -> bool {
        self.has_unsynced_commit.load(Ordering::Relaxed)
    }

    pub(super) fn bytes_unless_busy(&self) -> Option<u64> {
        Some(self.log.try_read()?.on_disk_size())
    }

    /// The vote becomes durable with the next sync.
    pub(super) fn write_vote(&self, vote: &raft::Vote) -> io::Result<()> {
        let vote = vote.into();
        self.write(move |log| log.save_vote(vote).map(drop))
    }

    fn request(&self, recipient: Recipient) -> SyncRequest {
        SyncRequest::new(recipient, self.syncs.start())
    }

    /// Syncs all writes so far, at once or after the sync in flight.
    fn sync(&self, request: SyncRequest) -> io::Result<()> {
        if let Some(flushed) = self.group.join(request) {
            return self.start_sync(flushed);
        }
        let store = self.clone();
        tokio::spawn(async move {
            if let Some(flushed) = store.group.next().await {
                // The requests get the error.
                let _ = store.start_sync(flushed);
            }
        });
        Ok(())
    }

    fn start_sync(&self, flushed: Flushed) -> io::Result<()> {
        self.has_unsynced_commit.store(false, Ordering::Relaxed);
        self.write(|log| {
            // Writes a checkpoint record, which serves as the sync marker (see `log_file`).
            log.save_user_data(None)?;
            log.flush(true, Some(flushed))
        })
    }

    fn write(
        &self,
        write: impl FnOnce(&mut RaftLog<LogTypes>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        self.write_sized(RECORD_BYTES_MAX, write)
    }

    fn write_sized(
        &self,
        bytes_max: u64,
        write: impl FnOnce(&mut RaftLog<LogTypes>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let may_block = self.syncs.sync_time() >= SLOW_SYNC_MIN || self.may_fill_file(bytes_max);
        self.log.write(may_block, write)
    }

    /// The write that fills a file begins the next one, and syncs the directory. `stat` also lists
    /// the closed files, which are few because each snapshot purges them.
    fn may_fill_file(&self, bytes_max: u64) -> bool {
        let size = self.log.try_read().map(|log| log.stat().open_chunk.size);
        size.is_none_or(|size| size + bytes_max >= CHUNK_BYTES as u64)
    }
}

/// Checks the first record of the oldest log file. The log deletes a last file without one as
/// half-created, but the oldest file was durable before anything was acknowledged.
pub(super) fn check_first_record(file: &Path) -> Result<(), ReplicaError> {
    let reader = File::open(file).map_err(ReplicaError::io("opening", file))?;
    match Record::decode(&mut BufReader::new(reader)) {
        Ok(_) => Ok(()),
        Err(why) => Err(ReplicaError::Damaged {
            file: file.to_path_buf(),
            why: why.to_string(),
        }),
    }
}

fn entry((id, payload): (LogId, StoredPayload)) -> LogEntry {
    LogEntry::new(id.into(), payload.0)
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(&index) => index.saturating_add(1),
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<LogEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = half_open(&range);
        if from >= to {
            return Ok(Vec::new());
        }
        self.log
            .read(|log| log.read(from, to).map(|read| read.map(entry)).collect())
            .await
    }

    /// Reads in pieces. The default loads all entries to apply at once, however far behind the
    /// state machine is.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<LogEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = half_open(&range);
        let pieces = stream::try_unfold((self.clone(), from), move |(mut log, from)| async move {
            let entries = log.limited_get_log_entries(from, to).await?;
            let next = entries.last().map(|last| last.log_id.index + 1);
            let piece = stream::iter(entries.into_iter().map(io::Result::Ok));
            io::Result::Ok(next.map(|next| (piece, (log, next))))
        });
        pieces.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<raft::Vote>> {
        let vote = self.log.read(|log| log.log_state().vote().copied());
        Ok(vote.await.map(Into::into))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        if start >= end {
            return Ok(Vec::new());
        }
        let entries = self.log.read(|log| {
            let mut entries = Vec::new();
            let mut bytes = 0;
            for read in log.read(start, end) {
                let (id, payload) = read?;
                bytes += payload_bytes(&payload.0) + ENTRY_OVERHEAD_BYTES;
                if bytes > READ_BYTES_MAX && !entries.is_empty() {
                    break;
                }
                entries.push(entry((id, payload)));
            }
            Ok(entries)
        });
        entries.await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.log.read(|log| LogState {
            last_purged_log_id: log.log_state().purged().copied().map(Into::into),
            last_log_id: log.log_state().last().copied().map(Into::into),
        });
        Ok(state.await)
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &alias::VoteOf<TypeConfig>) -> io::Result<()> {
        self.write_vote(vote)?;
        self.flush().await
    }

    /// Lets a restart replay committed entries before serving. An index beyond the log is skipped
    /// and learned again later.
    async fn save_committed(&mut self, committed: Option<raft::LogId>) -> io::Result<()> {
        let Some(committed) = committed.map(LogId::from) else {
            return Ok(());
        };
        self.has_unsynced_commit.store(true, Ordering::Relaxed);
        self.write(move |log| {
            let state = log.log_state();
            if Some(&committed) <= state.last() && Some(&committed) > state.committed() {
                log.commit(committed)?;
            }
            Ok(())
        })
    }

    async fn read_committed(&mut self) -> io::Result<Option<raft::LogId>> {
        let committed = self.log.read(|log| log.log_state().committed().copied());
        Ok(committed.await.map(Into::into))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let request = self.request(Recipient::Raft(callback, self.monitor.start_sync()));
        let stored = |entry: LogEntry| (entry.log_id.into(), StoredPayload(entry.payload));
        let entries = Vec::from_iter(entries.into_iter().map(stored));
        let sizes = entries
            .iter()
            .map(|(_, payload)| payload_bytes(&payload.0) + RECORD_BYTES_MAX);
        self.write_sized(sizes.sum(), |log| log.append(entries).map(drop))?;
        self.sync(request)
    }

    async fn truncate_after(&mut self, last: Option<raft::LogId>) -> io::Result<()> {
        let first_gone = last.map_or(0, |last| last.index + 1);
        let last = self.get_log_state().await?.last_log_id;
        if last.is_none_or(|last| last.index < first_gone) {
            return Ok(());
        }
        self.write(move |log| log.truncate(first_gone).map(drop))?;
        self.flush().await
    }

    async fn purge(&mut self, upto: raft::LogId) -> io::Result<()> {
        self.write(move |log| log.purge(upto.into()).map(drop))?;
        self.sync(self.request(Recipient::Nobody))
    }
}
