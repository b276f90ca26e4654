//! Finds what is left of a damaged log.

use crate::format::log::LogId;
use crate::format::raft::LogEntry;
use crate::model::error::ReplicaError;
use crate::store::data_dir::{DirectoryLock, LOG};
use crate::store::durable::sync;
use crate::store::log::LogStore;
use crate::store::log_file::{self, Record};
use openraft::entry::RaftEntry;
use raft_log::RaftLogAction;
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// Cuts the log of the data directory `copy` at its first damage, so that it opens. The damaged file and
/// all later ones are stored whole in the new directory `kept`. Returns whether it had any.
pub(super) fn cut_at_damage(copy: &Path, kept: &Path) -> Result<bool, ReplicaError> {
    let directory = copy.join(LOG);
    let Some(found) = log_file::first_damage(&directory)? else {
        return Ok(false);
    };
    fs::create_dir(kept).map_err(ReplicaError::io("creating", kept))?;
    for file in [&found.path].into_iter().chain(&found.later) {
        let target = kept.join(file.file_name().unwrap_or_default());
        fs::copy(file, &target).map_err(ReplicaError::io("copying", file))?;
        sync(&target)?;
        fs::remove_file(file).map_err(ReplicaError::io("removing", file))?;
    }
    sync(kept)?;
    let intact = &found.contents[..found.damage.offset];
    if intact.is_empty() {
        // If no file is left, this creates an empty log, and the snapshot is the whole state.
        LogStore::open(&directory, &Arc::new(DirectoryLock::take(copy)?))?;
    } else {
        fs::write(&found.path, intact).map_err(ReplicaError::io("writing", &found.path))?;
    }
    Ok(true)
}

/// The entries of a damaged log that continue a snapshot.
#[derive(Debug, Default)]
pub(super) struct Salvage {
    /// The index that follows the snapshot.
    first: u64,
    pub(super) entries: Vec<LogEntry>,
    /// The size of the damage, and of all that follows a missing entry.
    pub(super) dropped_bytes: u64,
    /// Whether there was damage since the last entry.
    has_gap: bool,
    has_ended: bool,
}

impl Salvage {
    /// Reads the log in `folder`, past any damage that has cost no entry after `snapshot`.
    pub(super) fn read(directory: &Path, snapshot: Option<LogId>) -> Result<Self, ReplicaError> {
        let mut salvage = Self {
            first: snapshot.map_or(0, |last| last.index + 1),
            ..Self::default()
        };
        let mut expected = None;
        for path in log_file::list(directory)? {
            let contents = fs::read(&path).map_err(ReplicaError::io("reading", &path))?;
            let (position, mut end) = (log_file::position(&path), 0);
            salvage.has_gap |= expected.is_some() && expected != position;
            expected = position.map(|position| position + contents.len() as u64);
            for (record, bytes) in log_file::readable_records(&contents) {
                salvage.skip(bytes.start - end);
                end = bytes.end;
                salvage.has_ended = salvage.has_ended || !salvage.add(record);
                if salvage.has_ended {
                    salvage.skip(bytes.len());
                }
            }
            salvage.skip(contents.len() - end);
        }
        Ok(salvage)
    }

    fn skip(&mut self, bytes: usize) {
        self.dropped_bytes += bytes as u64;
        self.has_gap |= bytes > 0;
    }

    /// Returns false if the record shows that an entry is missing.
    fn add(&mut self, record: Record) -> bool {
        match record {
            Record::Action(RaftLogAction::Append(id, payload)) => {
                self.truncate(id.index);
                let has_gap = std::mem::take(&mut self.has_gap);
                let Some(position) = id.index.checked_sub(self.first) else {
                    return true;
                };
                // The gap may have replaced the last entry, unless the same leader wrote this one.
                let last = self.entries.last().map(|it| LogId::from(it.log_id));
                let may_be_replaced = has_gap && last.is_some_and(|last| last.term != id.term);
                if position != self.entries.len() as u64 || may_be_replaced {
                    return false;
                }
                self.entries.push(LogEntry::new(id.into(), payload.0));
            }
            Record::Action(RaftLogAction::TruncateAfter(last)) => {
                self.truncate(last.map_or(0, |last| last.index + 1));
            }
            _ => {}
        }
        true
    }

    /// Removes the entries from this index on.
    fn truncate(&mut self, index: u64) {
        let kept = index.saturating_sub(self.first);
        self.entries
            .truncate(usize::try_from(kept).unwrap_or(usize::MAX));
    }
}
