//! Turns a backup or a survivor's data directory into the only node of a new cluster (S60).
//!
//! The state is read and verified in memory first. The new store is then built in a subdirectory,
//! since the data directory may be a mount point, and moved into place. After a crash, a node
//! refuses to start until the same command has been run again.
//!
//! A backup is a snapshot with a header. It becomes the first snapshot of the new cluster, whose log
//! indexes continue above the old ones.

mod salvage;
mod seed;
mod source;

use self::source::Source;
use super::data_dir::{self, DirectoryLock, LOCK, LOG, Owner, RECOVERED, RESTORING, Store};
use super::durable::{self, rename};
use super::files::remove;
use super::inspection::{self, StateFound};
use super::state_dir;
use crate::format::log::LogId;
use crate::format::raft::NodeId;
use crate::model::error::ReplicaError;
use crate::platform::environment::Environment;
use crate::platform::runtime::random;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Working space of a recovery. The old store is intact while this exists.
const RECOVERING: &str = "recover.partial";
/// The highest first index. It leaves 10^15 entries that are exact in JavaScript.
pub const FIRST_INDEX_MAX: u64 = 8_000_000_000_000_000;
/// How far the clock may be behind the old cluster's before it counts as wrong.
const CLOCK_BEHIND_US_MAX: i64 = 60_000_000;

/// The result of [`restore`] or [`recover`].
#[derive(Clone, Copy, Debug)]
pub struct Rebuilt {
    /// The new cluster and its only node.
    pub owner: Owner,
    /// The cluster that the state came from.
    pub old_cluster: u128,
    /// Changes after this time may be missing, in Unix microseconds.
    pub state_at_us: i64,
    /// Every new start has a higher log index than this.
    pub index: u64,
    /// The state, at its position in the old cluster's log.
    pub state: StateFound,
    /// The size of the damaged parts of the log and of all that followed a lost entry, if [`recover`] found any.
    pub dropped_log_bytes: Option<u64>,
}

impl Rebuilt {
    /// Where [`recover`] keeps the damaged log file of a data directory, and the later ones.
    #[must_use]
    pub fn damaged_files(&self, directory: &Path) -> PathBuf {
        directory.join(format!("damaged-{:032x}", self.old_cluster))
    }
}

/// Restores a backup into an empty or missing directory. New log indexes exceed `after_index`.
/// Blocks the thread.
///
/// # Errors
/// The backup is invalid, the directory is not empty or the clock is wrong, and nothing was
/// changed; or the disk failed.
pub async fn restore(
    backup: &Path,
    directory: &Path,
    node: NodeId,
    after_index: Option<u64>,
) -> Result<Rebuilt, ReplicaError> {
    if node == 0 {
        return Err(invalid(
            "invalid node: got 0, expected at least 1".to_owned(),
        ));
    }
    ensure_empty(directory)?;
    let source = source::read_backup(backup)?;
    let rebuilt = plan(&source, node, after_index)?;
    create(directory)?;
    let _lock = DirectoryLock::take(directory)?;
    ensure_empty(directory)?;
    let staging = directory.join(RESTORING);
    create(&staging)?;
    for name in [LOG, state_dir::FOLDER] {
        remove(&staging.join(name))?;
    }
    seed::write(&staging, source, rebuilt.owner, rebuilt.index).await?;
    install(&staging, directory)?;
    Ok(rebuilt)
}

/// Replaces a stopped node's store with that of a new cluster, keeping its state and node id. Of a
/// damaged log, it keeps the entries before the first one that is missing from both the log and the
/// snapshot. New log indexes exceed `after_index`. Blocks the thread.
///
/// # Errors
/// The node is running, no state can be read or the clock is wrong, and nothing was changed; or the
/// disk failed.
pub async fn recover(directory: &Path, after_index: Option<u64>) -> Result<Rebuilt, ReplicaError> {
    let identity = || {
        let data_dir = directory.to_path_buf();
        Store::identity(directory)?.ok_or(ReplicaError::NothingThere {
            directory: data_dir,
        })
    };
    let (working, staging) = (directory.join(RECOVERING), directory.join(RECOVERED));
    if !staging.exists() {
        // Leave no lock file in an unrelated directory.
        identity()?;
    }
    let _lock = DirectoryLock::take(directory)?;
    if staging.exists() {
        install(&staging, directory)?;
    }
    let identity = identity()?;
    remove(&working)?;
    let built = async {
        let (copy, new) = (working.join("old"), working.join("new"));
        let damaged = working.join("damaged");
        let source = source::read_directory(directory, (&copy, &damaged), identity).await?;
        remove(&copy)?;
        let rebuilt = plan(&source, identity.node, after_index)?;
        let digest = seed::write(&new, source, rebuilt.owner, rebuilt.index).await?;
        // The old store is about to be deleted, and may be the last copy.
        seed::verify(&new, rebuilt.owner, digest)?;
        if rebuilt.dropped_log_bytes.is_some() {
            let kept = rebuilt.damaged_files(directory);
            remove(&kept)?;
            rename(&damaged, &kept)?;
        }
        rename(&new, &staging)?;
        Ok::<_, ReplicaError>(rebuilt)
    };
    let built = Box::pin(built).await;
    let removed = remove(&working);
    let rebuilt = built?;
    removed?;
    install(&staging, directory)?;
    Ok(rebuilt)
}

fn plan(source: &Source, node: NodeId, after_index: Option<u64>) -> Result<Rebuilt, ReplicaError> {
    let now_us = Environment::machine().wall.now_us();
    Ok(Rebuilt {
        owner: Owner {
            cluster: random(),
            node,
        },
        old_cluster: source.cluster,
        state_at_us: source.at_us,
        index: first_index(source.last, source.at_us, now_us, after_index)?,
        state: inspection::counted(&source.pool, Some(source.last)),
        dropped_log_bytes: source.dropped_log_bytes,
    })
}

/// The new log starts at the Unix time in microseconds. No cluster commits an entry per
/// microsecond, so this exceeds every index of the old cluster and of earlier restores, which a
/// fixed offset from the backup would not.
fn first_index(
    last: LogId,
    state_at_us: i64,
    now_us: i64,
    after: Option<u64>,
) -> Result<u64, ReplicaError> {
    let now = u64::try_from(now_us).unwrap_or(0);
    let is_behind = state_at_us.saturating_sub(now_us) > CLOCK_BEHIND_US_MAX || now <= last.index;
    if is_behind && after.is_none() {
        return Err(invalid(
            "this machine's clock is behind the old cluster, so fencing tokens could repeat: set \
             the clock, or pass --after-index with a value above every start index in use"
                .to_owned(),
        ));
    }
    let index = now.max(last.index).max(after.unwrap_or(0));
    if index > FIRST_INDEX_MAX {
        return Err(invalid(format!(
            "invalid first log index: got {index}, expected at most {FIRST_INDEX_MAX}; check the clock"
        )));
    }
    Ok(index)
}

/// Accepts a new file system, and the leftovers of an interrupted restore.
fn ensure_empty(directory: &Path) -> Result<(), ReplicaError> {
    data_dir::ensure_directory(directory)?;
    let entries = match fs::read_dir(directory) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(ReplicaError::io("reading", directory))?,
    };
    let is_interrupted = directory.join(RESTORING).exists();
    for entry in entries {
        let name = entry
            .map_err(ReplicaError::io("reading", directory))?
            .file_name();
        match name.to_str() {
            Some(LOCK | "lost+found") => {}
            Some(RESTORING | LOG | state_dir::FOLDER) if is_interrupted => {}
            _ => {
                return Err(invalid(format!(
                    "invalid data directory: {} contains {name:?}; expected an empty directory or a new path",
                    directory.display()
                )));
            }
        }
    }
    Ok(())
}

/// Moves a complete store into place. Can be repeated after a crash at any point.
fn install(staging: &Path, directory: &Path) -> Result<(), ReplicaError> {
    for name in [state_dir::FOLDER, LOG] {
        let (new, old) = (staging.join(name), directory.join(name));
        if new
            .try_exists()
            .map_err(ReplicaError::io("reading", &new))?
        {
            remove(&old)?;
            rename(&new, &old)?;
        }
    }
    remove(staging)?;
    durable::sync(directory)
}

fn create(directory: &Path) -> Result<(), ReplicaError> {
    if directory.exists() {
        return Ok(());
    }
    // As private as the backup.
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(ReplicaError::io("creating", directory))?;
    durable::sync(&directory.join(".."))
}

fn invalid(why: String) -> ReplicaError {
    ReplicaError::Invalid { why }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_needs_an_explicit_index() {
        const TAKEN: u64 = 1_800_000_000_000_000;
        let first = |index, now: u64, after| {
            first_index(LogId { term: 1, index }, TAKEN as i64, now as i64, after).ok()
        };
        assert_eq!(first(9, TAKEN + 5, None), Some(TAKEN + 5));
        assert_eq!(first(9, TAKEN + 5, Some(10)), Some(TAKEN + 5));
        assert_eq!(first(9, TAKEN - 61_000_000, None), None);
        assert_eq!(first(TAKEN + 9, TAKEN + 5, None), None);
        assert_eq!(first(TAKEN + 9, 0, Some(TAKEN + 99)), Some(TAKEN + 99));
        assert_eq!(first(9, FIRST_INDEX_MAX + 1, None), None);
    }
}
