//! Writes the state as a sequence of rows.
//!
//! A walk is an incremental scan that sees all tables as they were when it began, while later
//! entries are applied. It covers the header and tables; `engine/restore.rs` rebuilds the indexes.

use crate::engine::ClusterState;
use crate::schema::header::Header;
use crate::schema::rows::{Row, RowKind};
use crate::schema::tables::Tables;
use alloc::boxed::Box;
use core::fmt;

/// Another snapshot scan is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalkUnderWay;

impl fmt::Display for WalkUnderWay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a snapshot scan is already in progress")
    }
}

impl core::error::Error for WalkUnderWay {}

/// The progress of a snapshot scan.
#[derive(Debug)]
pub(crate) struct WalkState {
    /// The captured header and digest, until they are emitted.
    header: Option<(Box<Header>, u64)>,
    /// The table being scanned.
    table: usize,
    /// The state that the scan began on, if it has been replaced since.
    replaced: Option<Box<ClusterState>>,
}

impl ClusterState {
    /// Starts a point-in-time scan and returns its number of rows.
    ///
    /// # Errors
    /// Another scan is in progress.
    pub fn begin_walk(&mut self) -> Result<u64, WalkUnderWay> {
        if self.walk.is_some() {
            return Err(WalkUnderWay);
        }
        let header = Some((Box::new(self.header.clone()), self.digest()));
        self.walk = Some(WalkState {
            header,
            table: 0,
            replaced: None,
        });
        self.parts_mut().into_iter().for_each(Tables::begin_walk);
        let rows: usize = self.parts().map(Tables::row_count).iter().sum();
        let header = 1;
        Ok(header + rows as u64)
    }

    /// Emits the next rows in [`Row`] order, up to `rows_max` (treated as at least 1). Returns
    /// false if the scan is finished or none is in progress.
    pub fn walk(&mut self, rows_max: usize, emit: &mut dyn FnMut(&Row<'_>)) -> bool {
        let mut left = rows_max.max(1);
        while left > 0 {
            let Some(walk) = &mut self.walk else {
                return false;
            };
            if let Some(replaced) = &mut walk.replaced {
                let continues = replaced.walk(left, emit);
                self.walk.take_if(|_| !continues);
                return continues;
            }
            if let Some((header, digest)) = walk.header.take() {
                emit(&Row::Header(header, digest));
                left -= 1;
                continue;
            }
            let kind = RowKind::ALL[walk.table];
            let given = self
                .part_with(kind)
                .map_or(0, |part| part.walk(kind, left, emit));
            if given < left
                && let Some(walk) = &mut self.walk
            {
                walk.table += 1;
                if walk.table == RowKind::ALL.len() {
                    self.walk = None;
                    return false;
                }
            }
            left -= given;
        }
        true
    }

    /// Replaces the state. A scan in progress finishes on the old one.
    pub(super) fn replace_with(&mut self, new: ClusterState) {
        let old = core::mem::replace(self, new);
        self.walk = old.walk.is_some().then(|| WalkState {
            header: None,
            table: 0,
            replaced: Some(Box::new(old)),
        });
    }

    #[cfg(test)]
    pub(crate) fn count_rows(&mut self, kind: RowKind) -> usize {
        let mut count = 0;
        self.begin_walk().unwrap();
        self.walk(usize::MAX, &mut |row| {
            count += usize::from(row.kind() == Some(kind));
        });
        count
    }

    /// Cancels the current scan, if any.
    pub fn end_walk(&mut self) {
        self.walk = None;
        self.parts_mut().into_iter().for_each(Tables::end_walk);
    }
}
