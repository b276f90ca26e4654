//! One sled database, with the node's identity and a snapshot. No other file names sled.
//!
//! No crash is safe for a database that is being written. sled syncs with `sync_file_range`, which
//! flushes neither the disk cache nor the file's length, and then reuses the segments that it takes
//! for replaced. So each database is written once, and counts only when it is finished.
//!
//! sled has no read-only mode. Opening zeroes the unused space, and writes a new index if the
//! database has changed. Reading splits and merges the nodes that it visits. [`Database::finish`]
//! therefore reopens and reads a database until that changes nothing. From then on, opening only
//! writes zeros over zeros, and reading writes nothing.
//!
//! Releases up to 0.8.0 kept several generations of snapshots in one database, so the keys have a
//! generation. They can open these databases too.
//!
//! Limitations: sled's errors are passed through unchanged.

pub(super) mod closed;

use super::restore::restore_in_parallel;
use crate::format::record::{Kind, open, seal};
use crate::format::snapshot::{
    CHUNK_BYTES, Identity, Manifest, STORED_CHUNK_BYTES_MAX, stream_format,
};
use crate::model::error::ReplicaError;
use fermata_pool::ClusterState;
use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Size of sled's page cache. Snapshots are read and written in order, so a larger one does not help.
const CACHE_BYTES: u64 = 4 << 20;
/// The log's `fdatasync` queues behind snapshot writes on the same disk. Syncing a whole snapshot
/// at once would stall commits for hundreds of milliseconds.
pub(crate) const SYNC_EVERY_BYTES: usize = 256 << 10;
/// A new database needs two or three. An older release's may need some for each level of its tree.
const REOPENINGS_MAX: usize = 32;
/// The generation of the snapshot in a new database.
pub(super) const GENERATION: u64 = 0;

const KEY_BEGUN: &[u8] = b"begun";
const KEY_IDENTITY: &[u8] = b"identity";
const KEY_ROLLBACK: &[u8] = b"put_back";

/// The snapshot loaded at startup.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) manifest: Manifest,
    pub(crate) generation: u64,
    pub(crate) state: ClusterState,
}

/// An open database.
#[derive(Debug)]
pub(super) struct Database {
    directory: PathBuf,
    /// The path that errors name, since `directory` may be temporary.
    name: PathBuf,
    db: sled::Db,
    chunks: sled::Tree,
    manifests: sled::Tree,
    /// sled's data file, kept open for syncing.
    file: File,
    /// Snapshot bytes written since the last sync.
    unsynced_bytes: usize,
}

impl Database {
    /// Opens or creates a database. Unless it is finished, a crash from here on can destroy it.
    pub(super) fn open(directory: &Path, name: &Path) -> Result<Database, ReplicaError> {
        let failed = |cause| sled_error(name, cause);
        closed::await_closed(directory)?;
        let db = sled::Config::new()
            .path(directory)
            .cache_capacity(CACHE_BYTES)
            // sled's flusher thread reads the current write buffer without an epoch guard, so a flush
            // on this thread can free that buffer under it. It also moves data in an idle database.
            .flush_every_ms(None)
            .open()
            .map_err(failed)?;
        let path = directory.join(closed::DATA_FILE);
        Ok(Database {
            directory: directory.to_path_buf(),
            name: name.to_path_buf(),
            chunks: db.open_tree(b"chunks").map_err(failed)?,
            manifests: db.open_tree(b"manifests").map_err(failed)?,
            db,
            file: File::open(&path).map_err(ReplicaError::io("opening", &path))?,
            unsynced_bytes: 0,
        })
    }

    /// Closes the database in a state that opening and reading do not change. The caller syncs its files.
    pub(super) fn finish(self) -> Result<(), ReplicaError> {
        let (directory, name) = (self.directory.clone(), self.name.clone());
        let unverified = |why| ReplicaError::io("verifying", &name)(io::Error::other(why));
        // The last leaf may be due for a split, which would cost further rounds below.
        self.chunks.last().map_err(|cause| self.failed(cause))?;
        let written = self.close()?;
        let mut previous = None;
        for _ in 0..REOPENINGS_MAX {
            let database = Database::open(&directory, &name)?;
            // The first round always changes the index, so it cannot be the last.
            if previous.is_some() {
                for key in database.chunks.iter().keys() {
                    key.map_err(|cause| database.failed(cause))?;
                }
            }
            // sled drops all that follows an unreadable record, and these were written last.
            if database.close()? != written {
                return Err(unverified("the new database differs from what was written"));
            }
            let checksum = closed::checksum(&directory)?;
            if previous.as_ref() == Some(&checksum) {
                return closed::mark_finished(&directory, &checksum);
            }
            previous = Some(checksum);
        }
        Err(unverified("the new database changes whenever it is opened"))
    }

    /// Returns the records other than chunks, once no thread writes to the files.
    fn close(self) -> Result<Vec<(sled::IVec, sled::IVec)>, ReplicaError> {
        let records: Result<_, _> = self.db.iter().chain(self.manifests.iter()).collect();
        let records = records.map_err(|cause| self.failed(cause))?;
        // Dropping would hide a failed write.
        self.sync()?;
        let directory = self.directory.clone();
        drop(self);
        closed::await_closed(&directory)?;
        Ok(records)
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

    /// Stores the identity, and whether initialization finished.
    pub(super) fn set_identity(
        &self,
        identity: &Identity,
        finished: bool,
    ) -> Result<(), ReplicaError> {
        let key = if finished { KEY_IDENTITY } else { KEY_BEGUN };
        self.db
            .insert(key, identity.to_bytes()?)
            .map_err(|cause| self.failed(cause))?;
        Ok(())
    }

    /// The record with which releases up to 0.8.0 marked a directory as rolled back.
    pub(super) fn rollback_record(&self) -> Result<Option<Vec<u8>>, ReplicaError> {
        let record = self.db.get(KEY_ROLLBACK);
        Ok(record
            .map_err(|cause| self.failed(cause))?
            .map(|it| it.to_vec()))
    }

    /// Loads the newest valid snapshot, if there is any.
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
                Ok(Some(found))
            }
        }
    }

    /// Verifies every snapshot against its manifest.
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

    /// Stores part of the snapshot's stream, from chunk `first` on.
    pub(super) fn write(&mut self, first: u64, stream: &[u8]) -> Result<(), ReplicaError> {
        for (chunk, body) in (first..).zip(stream.chunks(CHUNK_BYTES)) {
            let key = chunk_key(GENERATION, chunk);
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

    pub(super) fn set_manifest(&self, manifest: &Manifest) -> Result<(), ReplicaError> {
        let key = GENERATION.to_be_bytes();
        let record = manifest.to_bytes_for(self.format_of(GENERATION, manifest)?, &key)?;
        self.manifests
            .insert(key, record)
            .map_err(|cause| self.failed(cause))?;
        Ok(())
    }

    fn sync(&self) -> Result<(), ReplicaError> {
        self.db.flush().map_err(|cause| self.failed(cause))?;
        let path = self.directory.join(closed::DATA_FILE);
        self.file
            .sync_data()
            .map_err(ReplicaError::io("syncing", &path))
    }

    fn failed(&self, cause: sled::Error) -> ReplicaError {
        sled_error(&self.name, cause)
    }

    fn damaged(&self, why: impl Into<String>) -> ReplicaError {
        ReplicaError::Damaged {
            file: self.name.clone(),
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

fn key_number(key: &[u8]) -> u64 {
    key.first_chunk::<8>()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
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
