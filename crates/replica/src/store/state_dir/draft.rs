//! Writes a new database beside the current one, and replaces that with it.
//!
//! A database is several files, and `state` itself may be a mount point, so no single rename can
//! replace it. The new one becomes `next` once it is durable. Deleting the old data file then commits
//! the replacement, and moving the new one into its place ends it.
//!
//! Invariant: if `state` has a data file, it holds a whole database. Otherwise `next` does, and a
//! start completes the move. Until then, releases up to 0.8.0 refuse the directory.

use crate::model::error::ReplicaError;
use crate::store::database::Database;
use crate::store::database::closed::{self, DATA_FILE};
use crate::store::{durable, files};
use std::fs;
use std::path::{Path, PathBuf};

/// The syncs of [`Draft::publish`], including sled's own.
pub(crate) const FINISHING_SYNCS: u64 = 25;

const DRAFT_SUFFIX: &str = ".draft";
const NEXT: &str = "next";

/// A database that nothing depends on yet. Dropping it deletes it.
#[derive(Debug)]
pub(super) struct Draft {
    // Declared first, so that it is closed before its files are deleted.
    pub(super) database: Database,
    directory: TemporaryDirectory,
    state: PathBuf,
}

#[derive(Debug)]
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    fn create(state: &Path, number: u64) -> Result<TemporaryDirectory, ReplicaError> {
        let path = state.join(format!("{number}{DRAFT_SUFFIX}"));
        fs::create_dir(&path).map_err(ReplicaError::io("creating", &path))?;
        Ok(TemporaryDirectory(path))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = closed::await_closed(&self.0).and_then(|()| files::remove(&self.0)) {
            tracing::warn!(%error, "cannot remove an unfinished snapshot");
        }
    }
}

impl Draft {
    /// An empty database.
    pub(super) fn create(state: &Path, number: u64) -> Result<Draft, ReplicaError> {
        Draft::open(state, TemporaryDirectory::create(state, number)?)
    }

    /// A copy of the current database.
    pub(super) fn copy(state: &Path, number: u64) -> Result<Draft, ReplicaError> {
        let directory = TemporaryDirectory::create(state, number)?;
        closed::await_closed(state)?;
        closed::copy_side_files(state, &directory.0)?;
        files::copy(&state.join(DATA_FILE), &directory.0.join(DATA_FILE))?;
        Draft::open(state, directory)
    }

    fn open(state: &Path, directory: TemporaryDirectory) -> Result<Draft, ReplicaError> {
        Ok(Draft {
            database: Database::open(&directory.0, state)?,
            directory,
            state: state.to_path_buf(),
        })
    }

    /// Durably replaces the current database. If that is open, it stays readable until it is closed.
    pub(super) fn publish(self) -> Result<(), ReplicaError> {
        self.database.finish()?;
        durable::sync_tree(&self.directory.0)?;
        durable::rename(&self.directory.0, &self.state.join(NEXT))?;
        files::remove(&self.state.join(DATA_FILE))?;
        move_into_place(&self.state)
    }
}

/// Can be repeated after a crash at any point.
fn move_into_place(state: &Path) -> Result<(), ReplicaError> {
    let next = state.join(NEXT);
    // The old data file must be gone for good before the files that it needs are.
    durable::sync(state)?;
    for name in closed::side_files(state)? {
        files::remove(&state.join(name))?;
    }
    // These are small, and copying leaves `next` whole.
    closed::copy_side_files(&next, state)?;
    for name in closed::side_files(state)? {
        durable::sync_tree(&state.join(name))?;
    }
    durable::sync(state)?;
    durable::rename(&next.join(DATA_FILE), &state.join(DATA_FILE))?;
    files::remove(&next)
}

pub(in crate::store) fn has_database(state: &Path) -> bool {
    closed::exists(state) || closed::exists(&state.join(NEXT))
}

/// Whether this entry of `state` is a database that has not replaced the current one.
pub(in crate::store) fn is_draft(name: &str) -> bool {
    name == NEXT || name.ends_with(DRAFT_SUFFIX)
}

/// Completes a replacement that a crash interrupted after its commit, and deletes all other drafts.
pub(in crate::store) fn tidy(state: &Path) -> Result<(), ReplicaError> {
    let data_file = state.join(DATA_FILE);
    // An error must not pass for a missing file, or a draft that was never committed would count.
    let is_in_place = data_file
        .try_exists()
        .map_err(ReplicaError::io("reading", &data_file))?;
    let next = state.join(NEXT).join(DATA_FILE);
    if !is_in_place
        && next
            .try_exists()
            .map_err(ReplicaError::io("reading", &next))?
    {
        move_into_place(state)?;
    }
    // The previous process may have been killed between a rename and its sync.
    durable::sync(state)?;
    for name in files::names(state)? {
        if is_draft(&name) {
            files::remove(&state.join(name))?;
        }
    }
    Ok(())
}
