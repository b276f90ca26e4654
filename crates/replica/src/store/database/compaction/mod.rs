//! Returns disk space by replacing the database with a copy of its live data.
//!
//! The copy is written to `state.partial` in small steps between requests, so snapshots can be
//! read, built and received meanwhile. Generations keep their numbers, so their handles stay valid.
//! Once the copy is durable and has been reopened, the two directories are exchanged atomically.
//!
//! Invariant: `state` is always a complete database, and nothing is ever read from a leftover
//! `state.partial`. A crash therefore needs no repair, and released binaries can open the directory.
//!
//! A failure before the exchange only discards the copy.
//!
//! Limitations: requests wait while the databases are reopened. On a file system without
//! `RENAME_EXCHANGE`, such as NFS, the database is never compacted.

#[cfg(test)]
mod tests;

use super::{Database, await_closed, chunk_key, key_number, sync_tree};
use crate::model::error::ReplicaError;
use crate::store::disk_space::{LOG_RESERVE_BYTES, STORED_FACTOR};
use crate::store::durable;
use crate::store::monitor::allocated_bytes;
use rustix::fs::{CWD, RenameFlags};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io, mem};

/// The database may take this multiple of its live data. It has room for two snapshots, which
/// overlap at every build; a limit near that would release space that the next build needs again.
const OVERHEAD_FACTOR_MAX: u64 = 3 * STORED_FACTOR;
/// It may take this much more, which also covers an empty database.
const SLACK_BYTES: u64 = 8 << 20;
/// Chunks copied between checks for new requests.
const COPY_CHUNKS_MAX: usize = 64;
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The progress of a compaction.
#[derive(Debug)]
pub(super) enum Compaction {
    Idle,
    /// The database is measured at this time.
    Due(Instant),
    /// Like `Due` now, after a snapshot was abandoned. No later one may come to reuse its space.
    Abandoned,
    Copying(Box<Replacement>),
    /// The directories cannot be exchanged, so every copy would be wasted.
    Unsupported,
}

impl Compaction {
    /// Asks for the database to be measured.
    pub(super) fn schedule(&mut self) {
        if matches!(self, Compaction::Idle) {
            *self = Compaction::Due(Instant::now());
        }
    }

    /// The time until the next step. `pause` applies between the steps of a copy.
    pub(super) fn wait(&self, pause: Duration) -> Duration {
        match self {
            Compaction::Idle | Compaction::Unsupported => Duration::MAX,
            Compaction::Due(at) => at.saturating_duration_since(Instant::now()),
            Compaction::Abandoned => Duration::ZERO,
            Compaction::Copying(_) => pause,
        }
    }

    /// Takes one step, and returns the database to use from then on. `removals` must be empty, and
    /// receives the generations that were deleted after they had been copied.
    ///
    /// # Errors
    /// The disk failed under the database in use.
    pub(super) fn step(
        &mut self,
        database: Database,
        removals: &mut Vec<u64>,
    ) -> Result<Database, ReplicaError> {
        match self.prepare(&database) {
            Ok(None) => Ok(database),
            Ok(Some(deleted)) => {
                removals.extend(deleted);
                database.replace(self)
            }
            Err(error) => {
                tracing::warn!(%error, "cannot compact the snapshot database; will retry");
                discard_copy(&database.directory);
                *self = Compaction::Due(Instant::now() + RETRY_INTERVAL);
                Ok(database)
            }
        }
    }

    /// Advances the copy. Once it is complete, returns its deleted generations.
    fn prepare(&mut self, database: &Database) -> Result<Option<Vec<u64>>, ReplicaError> {
        match mem::replace(self, Compaction::Idle) {
            unchanged @ (Compaction::Idle | Compaction::Unsupported) => *self = unchanged,
            due @ (Compaction::Due(_) | Compaction::Abandoned) => {
                let live = database.live_bytes()?;
                let factor = match due {
                    Compaction::Abandoned => STORED_FACTOR,
                    _ => OVERHEAD_FACTOR_MAX,
                };
                if used_bytes(&database.directory)? > live * factor + SLACK_BYTES {
                    *self = Compaction::begin(&database.directory, live)?;
                }
            }
            Compaction::Copying(mut replacement) => {
                ensure_room(&database.directory, 0)?;
                if !replacement.copy_chunks(database)? {
                    return replacement.finish(database).map(Some);
                }
                *self = Compaction::Copying(replacement);
            }
        }
        Ok(None)
    }

    fn begin(directory: &Path, live_bytes: u64) -> Result<Compaction, ReplicaError> {
        if let Err(cause) = probe_exchange(directory)? {
            return Ok(Compaction::after_failed_exchange(cause));
        }
        ensure_room(directory, live_bytes * STORED_FACTOR)?;
        Ok(Compaction::Copying(Box::new(Replacement::create(
            directory,
        )?)))
    }

    fn after_failed_exchange(error: Errno) -> Compaction {
        let lacks_exchange = [Errno::INVAL, Errno::NOSYS, Errno::NOTSUP].contains(&error);
        // For example, the directory is a mount point, or in a lower layer of an overlay.
        let is_immovable = [Errno::BUSY, Errno::XDEV, Errno::PERM].contains(&error);
        if lacks_exchange || is_immovable {
            tracing::warn!(
                %error,
                "the file system cannot exchange directories, so the snapshot database will not shrink"
            );
            return Compaction::Unsupported;
        }
        tracing::warn!(%error, "cannot compact the snapshot database; will retry");
        Compaction::Due(Instant::now() + RETRY_INTERVAL)
    }
}

/// An unfinished copy of the database.
#[derive(Debug)]
pub(super) struct Replacement {
    copy: Database,
    /// The next chunk to copy, by generation. Chunks are only ever appended to a generation.
    positions: BTreeMap<u64, u64>,
}

impl Replacement {
    fn create(directory: &Path) -> Result<Replacement, ReplicaError> {
        let original =
            fs::symlink_metadata(directory).map_err(ReplicaError::io("reading", directory))?;
        if original.is_symlink() {
            // The exchange would move the data to the link's file system.
            let cause = io::Error::other("it is a symbolic link");
            return Err(ReplicaError::io("replacing", directory)(cause));
        }
        remove_copy(directory)?;
        let path = copy_path(directory);
        fs::create_dir(&path)
            .and_then(|()| fs::set_permissions(&path, original.permissions()))
            .map_err(ReplicaError::io("creating", &path))?;
        Ok(Replacement {
            copy: Database::open(&path)?,
            positions: BTreeMap::new(),
        })
    }

    /// Copies and syncs one batch of chunks. Returns false if none were left.
    fn copy_chunks(&mut self, original: &Database) -> Result<bool, ReplicaError> {
        for generation in original.generations()? {
            let position = self.positions.entry(generation).or_default();
            let first = *position;
            let rest = chunk_key(generation, first)..=chunk_key(generation, u64::MAX);
            for entry in original.chunks.range(rest).take(COPY_CHUNKS_MAX) {
                let (key, record) = entry.map_err(|cause| original.failed(cause))?;
                *position = key_number(key.get(8..).unwrap_or_default()) + 1;
                let inserted = self.copy.chunks.insert(key, record);
                inserted.map_err(|cause| self.copy.failed(cause))?;
            }
            if *position > first {
                self.copy.sync()?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds the manifests and other records, and leaves the copy durable and closed. Returns the
    /// generations that only the copy still has.
    fn finish(self, original: &Database) -> Result<Vec<u64>, ReplicaError> {
        let Replacement {
            copy,
            mut positions,
        } = self;
        for (from, to) in [
            (&original.manifests, &copy.manifests),
            (&*original.db, &*copy.db),
        ] {
            for entry in from {
                let (key, record) = entry.map_err(|cause| original.failed(cause))?;
                to.insert(key, record).map_err(|cause| copy.failed(cause))?;
            }
        }
        copy.sync()?;

        // The original is about to be deleted, so check what a restart would find.
        let copy = Database::open(&copy.close()?)?;
        let mut is_same = copy.identity()? == original.identity()?
            && copy.manifests.len() == original.manifests.len();
        for generation in original.generations()? {
            is_same &= copy.held(generation)? == original.held(generation)?;
            positions.remove(&generation);
        }
        if !is_same {
            let cause = io::Error::other("the copy differs from the original");
            return Err(ReplicaError::io("verifying", &copy.directory)(cause));
        }
        let path = copy.close()?;
        sync_tree(&path)?;
        sync_parent(&path)?;
        Ok(positions.into_keys().collect())
    }
}

impl Database {
    fn live_bytes(&self) -> Result<u64, ReplicaError> {
        let generations = self.generations()?.into_iter();
        generations.map(|generation| self.held(generation)).sum()
    }

    /// Returns the directory once no thread writes to it.
    fn close(self) -> Result<PathBuf, ReplicaError> {
        let directory = self.directory.clone();
        drop(self);
        await_closed(&directory)?;
        Ok(directory)
    }

    /// Switches to the finished copy. Both are closed meanwhile, since sled finds files by path.
    fn replace(self, compaction: &mut Compaction) -> Result<Database, ReplicaError> {
        let (next, arriving) = (self.next, self.arriving);
        // Closing would hide a failed write, and this database stays if the exchange fails.
        self.sync()?;
        let directory = self.close()?;
        match exchange(&directory) {
            Ok(()) => tracing::info!("snapshot database compacted"),
            Err(cause) => *compaction = Compaction::after_failed_exchange(cause),
        }
        // The exchange must be durable before the next write is acknowledged.
        sync_parent(&directory)?;
        // Opening needs some free space, so delete first.
        discard_copy(&directory);
        let mut database = Database::open(&directory)?;
        database.next = next;
        database.arriving = arriving;
        Ok(database)
    }
}

fn copy_path(directory: &Path) -> PathBuf {
    directory.with_extension("partial")
}

fn exchange(directory: &Path) -> Result<(), Errno> {
    rustix::fs::renameat_with(
        CWD,
        copy_path(directory),
        CWD,
        directory,
        RenameFlags::EXCHANGE,
    )
}

/// Exchanges two empty directories in the copy's place, where a restart deletes any leftovers.
fn probe_exchange(directory: &Path) -> Result<Result<(), Errno>, ReplicaError> {
    remove_copy(directory)?;
    let probe = copy_path(directory).join("probe");
    for path in [&probe, &copy_path(&probe)] {
        fs::create_dir_all(path).map_err(ReplicaError::io("creating", path))?;
    }
    let exchanged = exchange(&probe);
    remove_copy(directory)?;
    Ok(exchanged)
}

/// Deletes the copy of the database in `folder`, if there is one. A failure only wastes space.
pub(in crate::store) fn discard_copy(directory: &Path) {
    if let Err(error) = remove_copy(directory) {
        tracing::warn!(%error, "cannot remove a copy of the snapshot database");
    }
}

fn remove_copy(directory: &Path) -> Result<(), ReplicaError> {
    let path = copy_path(directory);
    if !path.exists() {
        return Ok(());
    }
    await_closed(&path)?;
    // The previous process may have died between the exchange and its sync.
    sync_parent(directory)?;
    fs::remove_dir_all(&path).map_err(ReplicaError::io("removing", &path))
}

fn sync_parent(directory: &Path) -> Result<(), ReplicaError> {
    durable::sync(&directory.with_file_name("."))
}

fn used_bytes(directory: &Path) -> Result<u64, ReplicaError> {
    allocated_bytes(directory).map_err(ReplicaError::io("measuring", directory))
}

/// Fails unless `bytes` can be written without using the log's reserve.
fn ensure_room(directory: &Path, bytes: u64) -> Result<(), ReplicaError> {
    let found = rustix::fs::statvfs(directory)
        .map_err(|cause| ReplicaError::io("measuring", directory)(cause.into()))?;
    let available = found.f_bavail.saturating_mul(found.f_frsize);
    let needed = bytes.saturating_add(LOG_RESERVE_BYTES);
    // A file system that reports no size is not full.
    if found.f_blocks > 0 && available < needed {
        let why = format!("{needed} bytes of free space are needed, but {available} are available");
        let cause = io::Error::new(io::ErrorKind::StorageFull, why);
        return Err(ReplicaError::io("copying", directory)(cause));
    }
    Ok(())
}
