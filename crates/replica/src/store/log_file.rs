//! Reads the files of the write-ahead log, and tells a torn write from other damage.
//!
//! A power cut can lose any sectors of the write that was being synced, which then read as zeros.
//! None of that write was acknowledged, so the file may be cut at its first unreadable record. Zeros in
//! an earlier write are lost data.
//!
//! To tell the two apart, each write ends with a *sync marker*. The next write begins only after the
//! sync, so any byte after a marker proves that everything before it was durable. The marker is a
//! checkpoint record, which every release can read.
//!
//! Limitation: zeros that leave no such marker after them look like a torn write, even if they were synced.

use super::group_sync::Flushed;
use crate::format::log::{LogId, StoredPayload, Vote, payload_bytes};
use crate::model::error::ReplicaError;
use raft_log::codeq::Decode;
use raft_log::{RaftLogAction, RaftWalTypes, WALRecord};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Size of a log file. Small, because space is reclaimed one file at a time.
pub const CHUNK_BYTES: usize = 16 << 20;
/// An entry's size without its payload.
pub(super) const ENTRY_OVERHEAD_BYTES: u64 = 32;
/// The smallest unit that a disk writes whole or not at all.
pub const SECTOR_BYTES: usize = 512;
/// Every record begins with this many zeros, as part of its type.
const LEADING_ZEROS: usize = 3;

/// The type configuration of the write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogTypes;

impl raft_log::Types for LogTypes {
    type LogId = LogId;
    type LogPayload = StoredPayload;
    type Vote = Vote;
    type Callback = Flushed;
    type UserData = ();

    fn log_index(log_id: &LogId) -> u64 {
        log_id.index
    }

    fn payload_size(payload: &StoredPayload) -> u64 {
        payload_bytes(&payload.0) + ENTRY_OVERHEAD_BYTES
    }
}

/// One record of a log file.
pub type Record = WALRecord<RaftWalTypes<LogTypes>>;

/// The first unreadable record of a log file.
#[derive(Clone, Debug)]
pub struct Damage {
    /// Where the record begins.
    pub offset: usize,
    /// Whether a power cut during the file's last write explains it.
    pub is_torn: bool,
    /// What is wrong with it.
    pub why: String,
}

/// Finds the first unreadable record in the contents of a log file.
#[must_use]
pub fn examine(file: &[u8]) -> Option<Damage> {
    let mut rest = file;
    loop {
        let offset = file.len() - rest.len();
        let Err(error) = Record::decode(&mut rest) else {
            if rest.is_empty() {
                return None;
            }
            continue;
        };
        let failed_at = file.len() - rest.len();
        let is_torn = error.kind() == io::ErrorKind::UnexpectedEof
            || (has_zeroed_sector(file, offset, failed_at) && !was_synced(file, offset));
        return Some(Damage {
            offset,
            is_torn,
            why: format!("cannot read the record at byte {offset}: {error}"),
        });
    }
}

/// Whether one of the sectors with the bytes `start..end` holds only zeros from `start` on.
fn has_zeroed_sector(file: &[u8], start: usize, end: usize) -> bool {
    (start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES)).any(|sector| {
        let from = start.max(sector * SECTOR_BYTES);
        let part = &file[from..file.len().min((sector + 1) * SECTOR_BYTES)];
        let is_record_type = from == start && part.len() <= LEADING_ZEROS;
        !is_record_type && part.iter().all(|byte| *byte == 0)
    })
}

/// Whether the records after `offset` show that a later write began.
fn was_synced(file: &[u8], offset: usize) -> bool {
    let is_cut_short = file.len().is_multiple_of(SECTOR_BYTES) || file.len() >= CHUNK_BYTES;
    let rest = &file[offset..];
    readable_records(rest).any(|(record, bytes)| match record {
        Record::Checkpoint(_) => bytes.end < rest.len(),
        // A whole write without a marker is from 0.5.0 or earlier, so any record may have been synced.
        Record::Action(_) => bytes.end == rest.len() && !is_cut_short,
    })
}

/// The intact records in a damaged part of a log, each with its byte range.
pub(super) fn readable_records(bytes: &[u8]) -> impl Iterator<Item = (Record, Range<usize>)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let found = (end..bytes.len()).find_map(|start| {
            let mut rest = &bytes[start..];
            // Skips runs of zeros quickly.
            let may_begin = start == end || matches!(rest, [0, 0, 0, _, 1..=u8::MAX, ..]);
            let record = may_begin.then(|| Record::decode(&mut rest).ok())??;
            Some((record, start..bytes.len() - rest.len()))
        })?;
        end = found.1.end;
        Some(found)
    })
}

/// The highest vote that is still readable in a damaged part of a log.
#[must_use]
pub fn highest_vote(bytes: &[u8]) -> Option<Vote> {
    let votes = readable_records(bytes).filter_map(|(record, _)| match record {
        Record::Action(RaftLogAction::SaveVote(vote)) => Some(vote),
        Record::Checkpoint(state) => state.vote().copied(),
        Record::Action(_) => None,
    });
    votes.max()
}

/// The log's files, oldest first.
pub(super) fn list(directory: &Path) -> Result<Vec<PathBuf>, ReplicaError> {
    let failed = |cause| ReplicaError::io("reading", directory)(cause);
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if is_log_file(&path) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn is_log_file(path: &Path) -> bool {
    path.extension().is_some_and(|end| end == "wal")
}

/// The position of a file's first byte in the whole log, which is its name.
pub(super) fn position(file: &Path) -> Option<u64> {
    let name = file.file_stem()?.to_str()?;
    name.replace(['r', '-', '_'], "").parse().ok()
}

/// The first damage of a whole log.
#[derive(Debug)]
pub(super) struct DamagedFile {
    pub(super) path: PathBuf,
    pub(super) contents: Vec<u8>,
    pub(super) damage: Damage,
    /// The files that follow it.
    pub(super) later: Vec<PathBuf>,
}

/// Reads the log in `folder` up to its first unreadable record or missing part.
pub(super) fn first_damage(directory: &Path) -> Result<Option<DamagedFile>, ReplicaError> {
    let mut files = list(directory)?.into_iter();
    let mut expected = None;
    while let Some(path) = files.next() {
        let contents = fs::read(&path).map_err(ReplicaError::io("reading", &path))?;
        let position = position(&path);
        let damage = if expected.is_some() && expected != position {
            Some(Damage {
                offset: 0,
                is_torn: false,
                why: "the part of the log before it is missing".to_owned(),
            })
        } else {
            examine(&contents)
        };
        if let Some(damage) = damage {
            return Ok(Some(DamagedFile {
                path,
                contents,
                damage,
                later: files.collect(),
            }));
        }
        expected = position.map(|position| position + contents.len() as u64);
    }
    Ok(None)
}
