//! Stores snapshots and the identity in sled. No other file names sled.
//!
//! Each snapshot is a generation: its chunks are made durable first, then its manifest. The
//! previous generation stays until then, so an acknowledged snapshot always exists. Startup loads
//! the newest that verifies, down to the state's digest, and removes the others.
//!
//! One thread owns the database, so neither Raft nor the state machine blocks in sled. It deletes
//! old generations in small steps when idle.
//!
//! **Durable before acknowledged**: sled's `flush` uses `sync_file_range`, which flushes neither
//! the disk cache nor the file length, so [`Database::sync`] adds an `fdatasync`. A failed write or
//! sync ends the thread, since a retry could falsely succeed. Values stay within
//! [`STORED_CHUNK_BYTES_MAX`], because sled puts larger ones in separate, unsynced files.
//!
//! sled reuses freed space but never releases it, so [`compaction`] replaces a database that is
//! mostly empty.
//!
//! Limitations: sled's errors are passed through unchanged.

mod compaction;
mod worker;

pub(super) use compaction::discard_copy;

use super::durable;
use super::restore::restore_in_parallel;
use crate::format::record::{Kind, open, seal};
use crate::format::snapshot::{
    CHUNK_BYTES, Identity, Manifest, RollbackMarker, STORED_CHUNK_BYTES_MAX, stream_format,
};
use crate::format::wire::SnapshotOutline;
use crate::model::error::ReplicaError;
use fermata_pool::ClusterState;
use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Size of sled's page cache. Snapshots are read and written in order, so a larger one does not help.
const CACHE_BYTES: u64 = 4 << 20;
/// The log's `fdatasync` queues behind snapshot writes on the same disk. Syncing a whole snapshot
/// at once would stall commits for hundreds of milliseconds.
pub(crate) const SYNC_EVERY_BYTES: usize = 256 << 10;
/// Chunks deleted between checks for new requests.
const REMOVE_CHUNKS_MAX: usize = 64;

const KEY_BEGUN: &[u8] = b"begun";
const KEY_IDENTITY: &[u8] = b"identity";
pub(super) const KEY_PARTIAL: &[u8] = b"arriving";
const KEY_ROLLBACK: &[u8] = b"put_back";

/// How long sled's threads may outlive a closed database.
const CLOSING_MAX: Duration = Duration::from_secs(10);
const CLOSING_POLL: Duration = Duration::from_millis(1);

/// The snapshot loaded at startup.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) manifest: Manifest,
    pub(crate) generation: u64,
    pub(crate) state: ClusterState,
}

/// The snapshot database.
#[derive(Debug)]
pub(super) struct Database {
    directory: PathBuf,
    pub(super) db: sled::Db,
    pub(super) chunks: sled::Tree,
    pub(super) manifests: sled::Tree,
    /// sled's data file, kept open for syncing.
    file: File,
    pub(super) next: u64,
    /// The partially received generation, if any.
    pub(super) arriving: Option<u64>,
    /// Snapshot bytes written since the last sync.
    unsynced_bytes: usize,
}

/// The database's subdirectory.
pub(super) const FOLDER: &str = "state";

pub(super) fn exists(directory: &Path) -> bool {
    directory.join("db").exists()
}

impl Database {
    pub(super) fn open(directory: &Path) -> Result<Database, ReplicaError> {
        let failed = |cause| sled_error(directory, cause);
        await_closed(directory)?;
        let db = sled::Config::new()
            .path(directory)
            .cache_capacity(CACHE_BYTES)
            // sled's flusher thread reads the current write buffer without an epoch guard, so a flush
            // on this thread can free that buffer under it. Writes also collect garbage without it.
            .flush_every_ms(None)
            .open()
            .map_err(failed)?;
        let chunks = db.open_tree(b"chunks").map_err(failed)?;
        let manifests = db.open_tree(b"manifests").map_err(failed)?;
        let path = directory.join("db");
        let file = File::open(&path).map_err(ReplicaError::io("opening", &path))?;
        let mut next = 0;
        for tree in [&chunks, &manifests] {
            if let Some((key, _)) = tree.last().map_err(failed)? {
                next = next.max(key_number(&key) + 1);
            }
        }
        let database = Database {
            directory: directory.to_path_buf(),
            db,
            chunks,
            manifests,
            file,
            next,
            arriving: None,
            unsynced_bytes: 0,
        };
        database.sync()?;
        sync_tree(directory)?;
        Ok(database)
    }

    /// The identity, and whether initialization finished.
    pub(super) fn identity(&self) -> Result<Option<(Identity, bool)>, ReplicaError> {
        for (key, finished) in [(KEY_IDENTITY, true), (KEY_BEGUN, false)] {
            if let Some(bytes) = self.db.get(key).map_err(|cause| self.failed(cause))? {
                let identity = Identity::from_bytes(&bytes)
                    .map_err(|why| self.damaged(format!("identity record: {why}")))?;
                return Ok(Some((identity, finished)));
            }
        }
        Ok(None)
    }

    /// Durably stores the identity, as provisional or finished.
    pub(super) fn set_identity(
        &self,
        identity: &Identity,
        finished: bool,
    ) -> Result<(), ReplicaError> {
        let key = if finished { KEY_IDENTITY } else { KEY_BEGUN };
        self.db
            .insert(key, identity.to_bytes()?)
            .map_err(|cause| self.failed(cause))?;
        self.sync()
    }

    /// Fails if the directory is marked as rolled back.
    pub(super) fn ensure_not_rolled_back(&self) -> Result<(), ReplicaError> {
        let mark = self.db.get(KEY_ROLLBACK);
        match mark.map_err(|cause| self.failed(cause))? {
            None => Ok(()),
            Some(bytes) => Err(self.rollback_error(&RollbackMarker::from_bytes(&bytes)?)),
        }
    }

    /// Durably marks the directory as rolled back, and returns the error that stops the node.
    fn mark_rolled_back(&self, found: &RollbackMarker) -> Result<ReplicaError, ReplicaError> {
        self.db
            .insert(KEY_ROLLBACK, found.to_bytes()?)
            .map_err(|cause| self.failed(cause))?;
        self.sync()?;
        Ok(self.rollback_error(found))
    }

    fn rollback_error(&self, found: &RollbackMarker) -> ReplicaError {
        ReplicaError::NotWhole {
            file: self
                .directory
                .parent()
                .unwrap_or(&self.directory)
                .to_path_buf(),
            why: found.why(),
        }
    }

    /// Loads the newest valid snapshot, if there is any, and removes the others.
    ///
    /// # Errors
    /// Snapshots exist, but none is valid.
    pub(super) fn recover(&self) -> Result<Option<Recovered>, ReplicaError> {
        let mut fault = None;
        let mut manifests = Vec::new();
        for entry in &self.manifests {
            let (key, record) = entry.map_err(|cause| self.failed(cause))?;
            let generation = key_number(&key);
            match Manifest::from_bytes(&key, &record) {
                Ok(manifest) => manifests.push((manifest, generation)),
                Err(why) => fault = Some(self.damaged(format!("snapshot {generation}: {why}"))),
            }
        }
        // Sort by log id first: a received snapshot can start before a local one and still be
        // newer.
        manifests.sort_by_key(|(manifest, generation)| (manifest.last, *generation));
        let mut found = None;
        while let Some((manifest, generation)) = manifests.pop() {
            match self.restore(generation, &manifest) {
                Ok(pool) => {
                    found = Some(Recovered {
                        manifest,
                        generation,
                        state: pool,
                    });
                    break;
                }
                // Not damage: falling back to an older snapshot would not help.
                Err(error @ ReplicaError::TooNew { .. }) => return Err(error),
                Err(error) => fault = Some(error),
            }
        }
        match (found, fault) {
            (None, Some(fault)) => Err(fault),
            (None, None) => Ok(None),
            (Some(found), fault) => {
                if let Some(error) = fault {
                    tracing::error!(%error, "corrupt snapshot; using the previous one");
                }
                for (_, generation) in manifests {
                    self.remove_manifest(generation)?;
                }
                Ok(Some(found))
            }
        }
    }

    /// Verifies every snapshot against its manifest, without removing any.
    pub(super) fn verified(&self) -> Result<Vec<Result<Manifest, ReplicaError>>, ReplicaError> {
        let mut found = Vec::new();
        for entry in &self.manifests {
            let (key, record) = entry.map_err(|cause| self.failed(cause))?;
            let generation = key_number(&key);
            let manifest = Manifest::from_bytes(&key, &record)
                .map_err(|why| self.damaged(format!("snapshot {generation}: {why}")));
            found.push(manifest.and_then(|manifest| {
                self.restore(generation, &manifest)?;
                Ok(manifest)
            }));
        }
        Ok(found)
    }

    fn restore(&self, generation: u64, manifest: &Manifest) -> Result<ClusterState, ReplicaError> {
        let format = self.format_of(generation, manifest)?;
        let fault = |why| {
            if format > FORMAT_LATEST {
                ReplicaError::TooNew {
                    format,
                    most: FORMAT_LATEST,
                }
            } else {
                self.damaged(format!("snapshot {generation}: {why}"))
            }
        };
        let chunks = (0..manifest.chunks()).map(|chunk| self.chunk(generation, chunk));
        restore_in_parallel(chunks, manifest, fault)
    }

    fn format_of(&self, generation: u64, manifest: &Manifest) -> Result<u32, ReplicaError> {
        if manifest.bytes == 0 {
            return Ok(FORMAT_FIRST);
        }
        Ok(stream_format(&self.chunk(generation, 0)?).unwrap_or(FORMAT_FIRST))
    }

    pub(super) fn chunk(&self, generation: u64, chunk: u64) -> Result<Vec<u8>, ReplicaError> {
        let key = chunk_key(generation, chunk);
        let record = self
            .chunks
            .get(key)
            .map_err(|cause| self.failed(cause))?
            .ok_or_else(|| {
                self.damaged(format!("chunk {chunk} of snapshot {generation} is missing"))
            })?;
        let (_version, body) = open(Kind::Chunk, &key, &record).map_err(|why| {
            self.damaged(format!("chunk {chunk} of snapshot {generation}: {why}"))
        })?;
        Ok(body.to_vec())
    }

    /// Allocates a generation. Finishes pending removals first, so that they cannot pile up.
    fn begin(
        &mut self,
        arriving: Option<Box<SnapshotOutline>>,
        removals: &mut Vec<u64>,
    ) -> Result<u64, ReplicaError> {
        while let Some(&generation) = removals.last() {
            while self.remove_chunks(generation)? {}
            removals.pop();
        }
        let generation = self.next;
        self.next += 1;
        if let Some(outline) = arriving {
            self.record_partial(generation, *outline)?;
        }
        Ok(generation)
    }

    fn write(&mut self, generation: u64, first: u64, stream: &[u8]) -> Result<(), ReplicaError> {
        for (chunk, body) in (first..).zip(stream.chunks(CHUNK_BYTES)) {
            let key = chunk_key(generation, chunk);
            let record = seal(Kind::Chunk, &key, body);
            debug_assert!(record.len() <= STORED_CHUNK_BYTES_MAX);
            self.chunks
                .insert(key, record)
                .map_err(|cause| self.failed(cause))?;
        }
        self.unsynced_bytes += stream.len();
        if self.unsynced_bytes >= SYNC_EVERY_BYTES {
            self.sync()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    fn complete(&mut self, generation: u64, manifest: &Manifest) -> Result<(), ReplicaError> {
        let key = generation.to_be_bytes();
        let record = manifest.to_bytes_for(self.format_of(generation, manifest)?, &key)?;
        self.sync()?;
        self.manifests
            .insert(key, record)
            .map_err(|cause| self.failed(cause))?;
        self.sync()?;
        self.clear_partial(generation)
    }

    fn read(&self, generation: u64, offset: u64, bytes: usize) -> Result<Vec<u8>, ReplicaError> {
        let chunk_bytes = CHUNK_BYTES as u64;
        let mut stream = Vec::with_capacity(bytes + 2 * CHUNK_BYTES);
        let skipped = (offset % chunk_bytes) as usize;
        for chunk in offset / chunk_bytes.. {
            if stream.len() >= skipped + bytes {
                break;
            }
            stream.extend_from_slice(&self.chunk(generation, chunk)?);
        }
        stream.truncate(skipped + bytes);
        stream.drain(..skipped);
        Ok(stream)
    }

    fn remove(&mut self, generation: u64) -> Result<(), ReplicaError> {
        self.clear_partial(generation)?;
        self.remove_manifest(generation)
    }

    fn remove_manifest(&self, generation: u64) -> Result<(), ReplicaError> {
        self.manifests
            .remove(generation.to_be_bytes())
            .map_err(|cause| self.failed(cause))?;
        Ok(())
    }

    /// Deletes one batch of a generation's chunks. Returns false when none remain.
    fn remove_chunks(&self, generation: u64) -> Result<bool, ReplicaError> {
        let range = generation.to_be_bytes().to_vec()..(generation + 1).to_be_bytes().to_vec();
        let mut removed = 0;
        for key in self.chunks.range(range).keys().take(REMOVE_CHUNKS_MAX) {
            let key = key.map_err(|cause| self.failed(cause))?;
            self.chunks
                .remove(key)
                .map_err(|cause| self.failed(cause))?;
            removed += 1;
        }
        Ok(removed == REMOVE_CHUNKS_MAX)
    }

    /// Deletes one batch and syncs, to keep each burst of IO small.
    fn remove_step(&self, generation: u64) -> Result<bool, ReplicaError> {
        let more = self.remove_chunks(generation)?;
        self.sync()?;
        Ok(more)
    }

    /// The generations that have chunks.
    fn generations(&self) -> Result<Vec<u64>, ReplicaError> {
        let mut found = Vec::new();
        let mut from = 0_u64;
        while let Some(key) = self.chunks.range(from.to_be_bytes()..).keys().next() {
            let generation = key_number(&key.map_err(|cause| self.failed(cause))?);
            found.push(generation);
            from = generation + 1;
        }
        Ok(found)
    }

    /// Orphaned generations: chunks with no manifest and no transfer to resume.
    fn leftovers(&self) -> Result<Vec<u64>, ReplicaError> {
        let mut found = Vec::new();
        for generation in self.generations()? {
            let whole = self
                .manifests
                .contains_key(generation.to_be_bytes())
                .map_err(|cause| self.failed(cause))?;
            if !whole && self.arriving != Some(generation) {
                found.push(generation);
            }
        }
        Ok(found)
    }

    /// Makes all earlier changes durable.
    fn sync(&self) -> Result<(), ReplicaError> {
        self.db.flush().map_err(|cause| self.failed(cause))?;
        self.file
            .sync_data()
            .map_err(ReplicaError::io("syncing", &self.directory.join("db")))?;
        let blobs = self.directory.join("blobs");
        if fs::read_dir(&blobs).is_ok_and(|mut files| files.next().is_some()) {
            sync_tree(&blobs)?;
        }
        Ok(())
    }

    pub(super) fn failed(&self, cause: sled::Error) -> ReplicaError {
        sled_error(&self.directory, cause)
    }

    pub(super) fn damaged(&self, why: impl Into<String>) -> ReplicaError {
        ReplicaError::Damaged {
            file: self.directory.clone(),
            why: why.into(),
        }
    }
}

pub(super) fn chunk_key(generation: u64, chunk: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&generation.to_be_bytes());
    key[8..].copy_from_slice(&chunk.to_be_bytes());
    key
}

pub(super) fn key_number(key: &[u8]) -> u64 {
    key.first_chunk::<8>()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Waits for sled's file lock. The data directory is already locked, so the holder can only be a
/// background thread of a database that this process closed; sled does not join those.
#[expect(
    clippy::disallowed_methods,
    reason = "opening is blocking anyway, and a lock release has no notification"
)]
pub(super) fn await_closed(directory: &Path) -> Result<(), ReplicaError> {
    if !exists(directory) {
        return Ok(());
    }
    let path = directory.join("db");
    let file = File::open(&path).map_err(ReplicaError::io("opening", &path))?;
    let begun = Instant::now();
    loop {
        // On NFS an exclusive lock needs write access. A shared one also conflicts with sled's.
        match file.try_lock_shared() {
            Ok(()) => return file.unlock().map_err(ReplicaError::io("unlocking", &path)),
            Err(TryLockError::WouldBlock) if begun.elapsed() < CLOSING_MAX => {
                std::thread::sleep(CLOSING_POLL);
            }
            Err(TryLockError::WouldBlock) => {
                return Err(ReplicaError::InUse {
                    directory: directory.to_path_buf(),
                });
            }
            Err(TryLockError::Error(cause)) => {
                return Err(ReplicaError::io("locking", &path)(cause));
            }
        }
    }
}

/// Syncs a directory recursively.
fn sync_tree(path: &Path) -> Result<(), ReplicaError> {
    let entries = fs::read_dir(path).map_err(ReplicaError::io("reading", path))?;
    for entry in entries {
        let inner = entry.map_err(ReplicaError::io("reading", path))?.path();
        if inner.is_dir() {
            sync_tree(&inner)?;
        } else {
            durable::sync(&inner)?;
        }
    }
    durable::sync(path)
}

fn sled_error(directory: &Path, cause: sled::Error) -> ReplicaError {
    match cause {
        sled::Error::Corruption { .. } | sled::Error::ReportableBug(_) => ReplicaError::Damaged {
            file: directory.to_path_buf(),
            why: cause.to_string(),
        },
        other => ReplicaError::Sled {
            directory: directory.to_path_buf(),
            cause: Arc::new(other.into()),
        },
    }
}
