//! Opens the write-ahead log, and cuts off a write that a power cut has torn (S176).
//!
//! The bytes are saved before they are cut, and every start takes the highest vote among them. A crash
//! during the repair therefore loses neither.

use super::durable::{read_number, sync, write_durably, write_number};
use super::log_file::{self, DamagedFile, LogTypes};
use crate::model::error::ReplicaError;
use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;
use std::fs::{self, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Holds the bytes that the latest repair cut off.
const TORN_TAIL: &str = "torn-tail";
/// Exists from before a truncation until the node has caught up.
const CATCHING_UP: &str = "catching-up";
/// Holds the number of repairs.
pub(super) const REPAIRS: &str = "repairs";

pub(super) fn is_catching_up(directory: &Path) -> bool {
    !matches!(directory.join(CATCHING_UP).try_exists(), Ok(false))
}

pub(super) fn mark_caught_up(directory: &Path) -> Result<(), ReplicaError> {
    let marker = directory.join(CATCHING_UP);
    fs::remove_file(&marker).map_err(ReplicaError::io("removing", &marker))?;
    sync(directory)
}

/// Opens the log in `folder` and syncs it, since the previous process may have died between a write
/// and its sync.
pub(super) fn open(
    directory: &Path,
    config: &Arc<raft_log::Config>,
) -> Result<RaftLog<LogTypes>, ReplicaError> {
    let open = || RaftLog::open(Arc::clone(config));
    let mut log = match open() {
        Err(cause) if is_damage(&cause) => {
            cut_torn_tail(directory, cause)?;
            open().map_err(|cause| open_error(directory, cause))
        }
        opened => opened.map_err(|cause| open_error(directory, cause)),
    }?;
    sync_log(&mut log).map_err(ReplicaError::io("syncing", directory))?;
    let saved = directory.join(TORN_TAIL);
    let vote = match fs::read(&saved) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => None,
        read => log_file::highest_vote(&read.map_err(ReplicaError::io("reading", &saved))?),
    };
    // If the removed write was synced after all, a candidate may be counting on this vote.
    if let Some(vote) = vote.filter(|vote| Some(vote) > log.log_state().vote()) {
        log.save_vote(vote)
            .and_then(|_| log.save_user_data(None))
            .and_then(|_| sync_log(&mut log))
            .map_err(ReplicaError::io("writing", directory))?;
    }
    Ok(log)
}

fn sync_log(log: &mut RaftLog<LogTypes>) -> io::Result<()> {
    log.flush(true, None)?;
    log.wait_worker_idle()
}

fn is_damage(cause: &io::Error) -> bool {
    matches!(
        cause.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::Other
    )
}

fn open_error(directory: &Path, cause: io::Error) -> ReplicaError {
    if !is_damage(&cause) {
        return ReplicaError::io("opening the log in", directory)(cause);
    }
    ReplicaError::Damaged {
        file: directory.to_path_buf(),
        why: cause.to_string(),
    }
}

/// Changes nothing if the log has any other damage. `cause` is why it did not open.
fn cut_torn_tail(directory: &Path, cause: io::Error) -> Result<(), ReplicaError> {
    let Some(found) = log_file::first_damage(directory)? else {
        return Err(open_error(directory, cause));
    };
    let DamagedFile { path, damage, .. } = &found;
    // A file gets its first record only after its predecessor has been synced.
    if !damage.is_torn || !found.later.is_empty() {
        return Err(ReplicaError::Damaged {
            file: found.path,
            why: found.damage.why,
        });
    }
    let tail = &found.contents[damage.offset..];
    write_durably(directory, TORN_TAIL, tail)?;
    write_durably(directory, CATCHING_UP, &[])?;
    write_number(directory, REPAIRS, read_number(directory, REPAIRS) + 1)?;
    if damage.offset == 0 {
        fs::remove_file(path).map_err(ReplicaError::io("removing", path))?;
        sync(directory)?;
    } else {
        let file = OpenOptions::new().write(true).open(path);
        file.and_then(|file| file.set_len(damage.offset as u64))
            .map_err(ReplicaError::io("truncating", path))?;
        sync(path)?;
    }
    tracing::warn!(
        file = %path.display(),
        offset = damage.offset,
        bytes = tail.len(),
        saved_in = %directory.join(TORN_TAIL).display(),
        "cut a torn write from the end of the log"
    );
    Ok(())
}
