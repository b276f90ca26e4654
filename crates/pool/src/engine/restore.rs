//! Rebuilds a [`ClusterState`] and its indexes from snapshot rows, and verifies the digest.

use crate::engine::ClusterState;
use crate::model::format::FORMAT_FIRST;
use crate::schema::rows::Row;
use core::fmt;

/// Why a snapshot cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// A row is out of order or refers to a missing row.
    Inconsistent(&'static str),
    /// The rows do not match the snapshot's digest.
    Digest,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestoreError::Inconsistent(what) => write!(f, "inconsistent snapshot: {what}"),
            RestoreError::Digest => f.write_str("snapshot digest mismatch"),
        }
    }
}

impl core::error::Error for RestoreError {}

/// Builds a [`ClusterState`] from snapshot rows in their original order.
#[derive(Debug, Default)]
pub struct Restore {
    state: ClusterState,
    digest: Option<u64>,
}

impl Restore {
    /// Adds the next row.
    ///
    /// # Errors
    /// The row is inconsistent with earlier rows.
    pub fn push(&mut self, row: Row<'_>) -> Result<(), RestoreError> {
        let state = &mut self.state;
        if self.digest.is_none() != matches!(row, Row::Header(..)) {
            return Err(RestoreError::Inconsistent(
                "the header is not the first row",
            ));
        }
        if row.format() > state.header.format.max(FORMAT_FIRST) {
            return Err(RestoreError::Inconsistent(
                "a row is newer than the snapshot's format",
            ));
        }
        state
            .jobs
            .check_references(&row)
            .map_err(RestoreError::Inconsistent)?;
        if let Row::Job(_, job) = &row
            && job
                .pool
                .is_some_and(|number| state.windows.scope(number).is_none())
        {
            return Err(RestoreError::Inconsistent("a job's pool is missing"));
        }
        if let Row::Header(header, digest) = row {
            (state.header, self.digest) = (*header, Some(digest));
        } else if let Some(part) = row.kind().and_then(|kind| state.part_with(kind)) {
            part.load(row);
        }
        Ok(())
    }

    /// Verifies the digest and finishes the indexes.
    ///
    /// # Errors
    /// The rows are inconsistent or do not match the digest.
    pub fn finish(mut self) -> Result<ClusterState, RestoreError> {
        if self.digest != Some(self.state.digest()) {
            return Err(RestoreError::Digest);
        }
        self.state.rebuild_indexes();
        if self.state.jobs.interner().has_unused() {
            return Err(RestoreError::Inconsistent("a job spec is unused"));
        }

        Ok(self.state)
    }

    /// Finishes a partial copy for a dry run, without verification.
    pub(crate) fn finish_partial(mut self) -> ClusterState {
        self.state.rebuild_indexes();
        self.state.is_partial = true;
        self.state.ledger.is_absent = true;
        self.state.usage.is_disabled = true;
        self.state
    }
}

impl ClusterState {
    /// Derives the indexes of a state whose rows have just been loaded.
    pub(super) fn rebuild_indexes(&mut self) {
        self.access.rebuild_indexes();
        self.access.index_audit_records(self.features());
        self.definitions.rebuild_indexes();
        self.definitions.order_ancestors(self.features());
        self.fleet.rebuild_indexes();
        self.jobs.rebuild_indexes();
        self.usage.rebuild_indexes();
        self.ledger.rebuild_indexes();
        self.windows.rebuild_indexes();
        self.receipts.rebuild_indexes();
        self.triggers.rebuild_indexes();
        self.share_budget();
        self.scheduler().rebuild_indexes();
    }
}
