//! Read-only inspection of a stopped node's data directory.
//!
//! Opening a store writes to it: the log truncates a torn tail, and an older release's database is replaced.
//! The directory is therefore copied under its lock, and the copy is opened as at startup. Errors
//! are the same and name the original files; automatic repairs are reported. The state is rebuilt
//! from the newest valid snapshot and the committed entries, and its invariants are checked.
//!
//! Limitations: the copy needs as much space as the original, and an older release's `state` counts
//! twice. Entries past the local commit index are counted but not applied. A node started
//! meanwhile finds its directory locked.

use super::data_dir::{self, Owner, Store};
use super::state_dir::{self, StateDir};
use super::state_machine::StateMachine;
use super::{files, log_file};
use crate::format::log::{LogId, MembershipRecord, Vote};
use crate::format::raft::LogEntry;
use crate::format::snapshot::{Identity, Manifest};
use crate::model::error::ReplicaError;
use fermata_pool::ClusterState;
use fermata_pool::query::JobCounts;
use openraft::EntryPayload;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftStateMachine};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The result of [`inspect`].
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The identity of the data directory.
    pub identity: Identity,
    /// The last vote, if any.
    pub vote: Option<Vote>,
    /// The log.
    pub log: LogFound,
    /// The snapshots, newest first. One, or two if a release up to 0.8.0 was killed during a build.
    pub snapshots: Vec<SnapshotFound>,
    /// The applied membership.
    pub members: MembershipRecord,
    /// The state.
    pub state: StateFound,
    /// Non-fatal corruption: one of several snapshots is invalid.
    pub flaw: Option<ReplicaError>,
}

/// A summary of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFound {
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry.
    pub last: Option<LogId>,
    /// The last entry known to be committed.
    pub committed: Option<LogId>,
    /// Number of entries read.
    pub entries: u64,
    /// Number of log files.
    pub files: u64,
    /// Total size of the log files.
    pub bytes: u64,
    /// Size of a torn final write, which startup cuts off.
    pub torn_bytes: u64,
}

/// A summary of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotFound {
    /// The last entry included, if any.
    pub last: Option<LogId>,
    /// Number of rows in the snapshot.
    pub rows: u64,
    /// The size in bytes.
    pub bytes: u64,
}

/// A summary of the state that the node would start with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateFound {
    /// The last entry that was applied.
    pub applied: Option<LogId>,
    /// The digest, equal on all nodes that applied the same entries (S37).
    pub digest: u64,
    /// Jobs by state.
    pub jobs: JobCounts,
    /// Pools.
    pub pools: u64,
    /// Open windows, of pools and buckets.
    pub windows: u64,
    /// Active overrides.
    pub overrides: u64,
    /// Workers.
    pub workers: u64,
    /// Events.
    pub events: u64,
}

/// Inspects a data directory through a copy in `scratch`, an empty directory that the caller
/// removes.
///
/// Also returns what `query` reads from the recovered state.
///
/// # Errors
/// The directory is uninitialized, locked, incomplete, corrupt or unreadable, or `scratch` is not
/// writable.
pub async fn inspect<T>(
    directory: &Path,
    scratch: &Path,
    query: impl FnOnce(&ClusterState) -> T,
) -> Result<(Inspection, T), ReplicaError> {
    if !directory.is_dir() {
        return Err(ReplicaError::Invalid {
            why: format!(
                "invalid data directory: {} is not a directory; expected the data directory of a stopped \
                 node",
                directory.display()
            ),
        });
    }
    let _lock = lock(directory)?;
    data_dir::ensure_not_rebuilding(directory)?;
    files::copy(directory, scratch)?;
    let found = inspect_copy(directory, scratch, query).await;
    found.map_err(|error| of_original(error, directory, scratch))
}

async fn inspect_copy<T>(
    directory: &Path,
    scratch: &Path,
    query: impl FnOnce(&ClusterState) -> T,
) -> Result<(Inspection, T), ReplicaError> {
    let files = log_files(scratch)?;
    let state = scratch.join(state_dir::FOLDER);
    let Some(identity) = Store::identity(scratch)? else {
        return Err(without_identity(directory, scratch, files.is_empty())?);
    };
    let (snapshots, mut flaw) = match state_dir::has_database(&state) {
        true => snapshots(&StateDir::open(&state)?)?,
        // `Store::open` reports the missing database.
        false => (Vec::new(), None),
    };
    let owner = Owner {
        cluster: identity.cluster,
        node: identity.node,
    };
    let mut store = Store::open(scratch, owner)?;
    let read = store.log.read_vote().await;
    let vote = read.map_err(ReplicaError::io("reading the log in", scratch))?;
    let mut log = LogFound {
        torn_bytes: torn_bytes(&files)?,
        files: files.len() as u64,
        bytes: files.values().sum(),
        ..LogFound::default()
    };
    replay(&mut store, &mut log, Replay::Committed)
        .await
        .map_err(ReplicaError::io("reading the log in", scratch))?;
    let (applied, membership) = store
        .machine
        .applied_state()
        .await
        .map_err(ReplicaError::io("reading the state in", scratch))?;
    let shared = store.machine.shared();
    let broken = shared.read(ClusterState::check_invariants);
    if let Err(why) = broken {
        return Err(ReplicaError::Damaged {
            file: scratch.to_path_buf(),
            why: format!("the recovered state violates an invariant: {why}"),
        });
    }
    if let Some(error) = flaw.take() {
        flaw = Some(of_original(error, directory, scratch));
    }
    let found = Inspection {
        identity,
        vote: vote.as_ref().map(Into::into),
        log,
        snapshots,
        members: MembershipRecord::from(membership.membership()),
        state: shared.read(|cluster_state| counted(cluster_state, applied.map(Into::into))),
        flaw,
    };
    Ok((found, shared.read(query)))
}

/// Keeps nodes out of the directory, without creating a missing lock file. The lock is shared,
/// because on NFS an exclusive one needs write access.
fn lock(directory: &Path) -> Result<Option<File>, ReplicaError> {
    let path = directory.join(data_dir::LOCK);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(ReplicaError::io("opening", &path)(cause)),
    };
    file.try_lock_shared()
        .map_err(data_dir::lock_error(directory))?;
    Ok(Some(file))
}

/// The log's files, with their lengths.
fn log_files(directory: &Path) -> Result<BTreeMap<PathBuf, u64>, ReplicaError> {
    let directory = directory.join(data_dir::LOG);
    let mut files = BTreeMap::new();
    if directory.exists() {
        for path in log_file::list(&directory)? {
            let length = length(&path)?.unwrap_or(0);
            files.insert(path, length);
        }
    }
    Ok(files)
}

fn length(file: &Path) -> Result<Option<u64>, ReplicaError> {
    match fs::metadata(file) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(cause) => Err(ReplicaError::io("reading", file)(cause)),
    }
}

/// Bytes that opening cut from the last file. Older files that it deletes had already been purged.
fn torn_bytes(before: &BTreeMap<PathBuf, u64>) -> Result<u64, ReplicaError> {
    let Some((file, bytes)) = before.last_key_value() else {
        return Ok(0);
    };
    Ok(bytes.saturating_sub(length(file)?.unwrap_or(0)))
}

/// Distinguishes an empty or partly initialized directory from one that lost its identity file.
fn without_identity(
    directory: &Path,
    scratch: &Path,
    has_no_log: bool,
) -> Result<ReplicaError, ReplicaError> {
    let state = scratch.join(state_dir::FOLDER);
    let is_unfinished = match state_dir::has_database(&state) {
        true => !matches!(StateDir::open(&state)?.identity()?, Some((_, true))),
        false => has_no_log,
    };
    if is_unfinished {
        return Ok(ReplicaError::NothingThere {
            directory: directory.to_path_buf(),
        });
    }
    let file = scratch.join(data_dir::LOG).join(data_dir::IDENTITY);
    Ok(ReplicaError::NotWhole {
        file,
        why: "file is missing, but the data directory has been used".to_owned(),
    })
}

/// Returns the valid snapshots, newest first, and the error of an invalid one.
fn snapshots(state: &StateDir) -> Result<(Vec<SnapshotFound>, Option<ReplicaError>), ReplicaError> {
    let (mut found, mut flaw) = (Vec::new(), None);
    for snapshot in state.verified()? {
        match snapshot {
            Ok(Manifest {
                last, rows, bytes, ..
            }) => found.push(SnapshotFound { last, rows, bytes }),
            Err(error) => flaw = Some(error),
        }
    }
    found.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.last));
    Ok((found, flaw))
}

/// Which entries to apply.
#[derive(Clone, Copy)]
pub(super) enum Replay {
    Committed,
    All,
}

/// Decodes every entry, and applies the selected ones that are not yet in the snapshot.
pub(super) async fn replay(
    store: &mut Store,
    found: &mut LogFound,
    which: Replay,
) -> io::Result<()> {
    let state = store.log.get_log_state().await?;
    let committed = store.log.read_committed().await?;
    let (applied, _) = store.machine.applied_state().await?;
    found.purged = state.last_purged_log_id.map(Into::into);
    found.last = state.last_log_id.map(Into::into);
    found.committed = committed.map(Into::into);
    let until = match which {
        Replay::Committed => committed,
        Replay::All => state.last_log_id,
    };
    let mut next = state.last_purged_log_id.map_or(0, |id| id.index + 1);
    let end = state.last_log_id.map_or(0, |id| id.index + 1);
    while next < end {
        let entries = store.log.limited_get_log_entries(next, end).await?;
        let Some(last) = entries.last() else {
            // A log that was truncated may end before the record of its last purge.
            if state.last_log_id <= applied {
                break;
            }
            return Err(io::Error::other(format!("entry {next} is missing")));
        };
        next = last.log_id.index + 1;
        found.entries += entries.len() as u64;
        let (due, skipped): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .partition(|entry| Some(entry.log_id) > applied && Some(entry.log_id) <= until);
        apply(&mut store.machine, due).await?;
        for entry in skipped {
            if let EntryPayload::Normal(proposal) = entry.payload {
                proposal.take_entry()?;
            }
        }
    }
    Ok(())
}

pub(super) async fn apply(machine: &mut StateMachine, entries: Vec<LogEntry>) -> io::Result<()> {
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(futures_util::stream::iter(entries)).await
}

pub(super) fn counted(state: &ClusterState, applied: Option<LogId>) -> StateFound {
    let now = state.stamp().at;
    let count = |count: usize| count as u64;
    StateFound {
        applied,
        digest: state.digest(),
        jobs: state.job_counts(),
        pools: count(state.pools("", now).count()),
        windows: count(
            state
                .window_ids("")
                .filter(|id| state.window_usage(id, now).is_some())
                .count(),
        ),
        overrides: count(state.overrides("").count()),
        workers: count(state.workers("").count()),
        events: count(state.events("").count()),
    }
}

/// Rewrites an error's path from the copy to the original.
pub(super) fn of_original(error: ReplicaError, directory: &Path, scratch: &Path) -> ReplicaError {
    let original = |path: PathBuf| match path.strip_prefix(scratch) {
        Ok(rest) if rest.as_os_str().is_empty() => directory.to_path_buf(),
        Ok(rest) => directory.join(rest),
        Err(_) => path,
    };
    match error {
        ReplicaError::NotWhole { file, why } => ReplicaError::NotWhole {
            file: original(file),
            why,
        },
        ReplicaError::Damaged { file, why } => ReplicaError::Damaged {
            file: original(file),
            why,
        },
        ReplicaError::Io { doing, file, cause } => ReplicaError::Io {
            doing,
            file: original(file),
            cause,
        },
        ReplicaError::Sled { directory, cause } => ReplicaError::Sled {
            directory: original(directory),
            cause,
        },
        other => other,
    }
}
