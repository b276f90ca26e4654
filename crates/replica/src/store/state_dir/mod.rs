//! The `state` directory, which holds the database of the newest snapshot.
//!
//! ```text
//! db, conf, snap.*, blobs/, checksum   a finished database
//! N.draft/                             a database that is being written
//! next/                                a finished database that is being moved into place
//! N.arriving/                          a snapshot that is being received
//! rolled-back                          exists once the directory was found to be an old copy
//! ```
//!
//! Each snapshot is written to a database of its own, a [`Draft`], which is finished and synced
//! before it replaces the previous one. A start deletes all drafts without opening them.
//!
//! Invariant: no byte of `db` changes. A database that an older release has written, or that no
//! longer matches its checksum, is not finished, so opening would change it. A start opens a copy of
//! it as a draft, which replaces the original only if the store is found to be whole.
//!
//! Limitations: that start needs free space for the copy. Releases up to 0.8.0 can open the
//! directory, but do not read `rolled-back`.

mod draft;
mod snapshots;
mod spool;
mod worker;

pub(crate) use draft::FINISHING_SYNCS;
pub(super) use draft::{has_database, is_draft, tidy};
pub(super) use snapshots::Snapshots;

use self::draft::Draft;
use super::database::{Database, Recovered, closed};
use super::durable;
use crate::format::snapshot::{Identity, Manifest, RollbackMarker};
use crate::model::error::ReplicaError;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The directory's name within the data directory.
pub(super) const FOLDER: &str = "state";
const ROLLED_BACK: &str = "rolled-back";
/// The number of the snapshot that a start loads, and of the drafts that it makes.
const AT_START: u64 = 0;

/// The directory at startup, until the store is known to be whole.
#[derive(Debug)]
pub(super) struct StateDir {
    path: PathBuf,
    found: Found,
}

#[derive(Debug)]
enum Found {
    /// No database, or a new one that holds only an identity.
    Nothing,
    Finished(Database),
    Copy(Draft),
}

impl StateDir {
    /// Opens the database without changing it, if there is one. Creates a missing directory.
    pub(super) fn open(path: &Path) -> Result<StateDir, ReplicaError> {
        if !path.exists() {
            fs::create_dir_all(path).map_err(ReplicaError::io("creating", path))?;
            durable::sync(&path.with_file_name("."))?;
        }
        tidy(path)?;
        let found = if !closed::exists(path) {
            Found::Nothing
        } else if closed::is_finished(path)? {
            Found::Finished(Database::open(path, path)?)
        } else {
            Found::Copy(Draft::copy(path, AT_START)?)
        };
        let path = path.to_path_buf();
        Ok(StateDir { path, found })
    }

    fn database(&self) -> Option<&Database> {
        match &self.found {
            Found::Nothing => None,
            Found::Finished(database) => Some(database),
            Found::Copy(draft) => Some(&draft.database),
        }
    }

    /// The identity, and whether initialization finished.
    pub(super) fn identity(&self) -> Result<Option<(Identity, bool)>, ReplicaError> {
        self.database().map_or(Ok(None), Database::identity)
    }

    /// Loads the newest valid snapshot, if there is any.
    ///
    /// # Errors
    /// Snapshots exist, but none is valid.
    pub(super) fn recover(&self) -> Result<Option<Recovered>, ReplicaError> {
        self.database().map_or(Ok(None), Database::recover)
    }

    /// Verifies every snapshot against its manifest.
    pub(super) fn verified(&self) -> Result<Vec<Result<Manifest, ReplicaError>>, ReplicaError> {
        self.database().map_or(Ok(Vec::new()), Database::verified)
    }

    /// Durably replaces the database with one that holds only this identity.
    pub(super) fn initialize(
        &mut self,
        identity: &Identity,
        is_finished: bool,
    ) -> Result<(), ReplicaError> {
        self.found = Found::Nothing;
        let draft = Draft::create(&self.path, AT_START)?;
        draft.database.set_identity(identity, is_finished)?;
        draft.publish()
    }

    /// Fails if the directory is marked as rolled back.
    pub(super) fn ensure_not_rolled_back(&self) -> Result<(), ReplicaError> {
        let path = self.path.join(ROLLED_BACK);
        let record = match fs::read(&path) {
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => self
                .database()
                .map_or(Ok(None), Database::rollback_record)?,
            read => Some(read.map_err(ReplicaError::io("reading", &path))?),
        };
        let Some(record) = record else {
            return Ok(());
        };
        let marker = RollbackMarker::from_bytes(&record)?;
        Err(rollback_error(&self.path, &marker))
    }

    /// Ends the initialization or the migration of a store that is whole. `recovered` gets the number
    /// under which the result serves it.
    pub(super) fn accept(
        mut self,
        identity: Identity,
        recovered: Option<&mut Recovered>,
    ) -> Result<Snapshots, ReplicaError> {
        let mut snapshots = Snapshots::new(self.path.clone(), identity);
        let Some(recovered) = recovered else {
            let is_initialized = matches!(self.identity()?, Some((_, true)));
            if !(is_initialized && matches!(self.found, Found::Finished(_))) {
                self.initialize(&identity, true)?;
            }
            return Ok(snapshots);
        };
        match self.found {
            Found::Nothing => {}
            Found::Finished(database) => snapshots.load(database, recovered),
            Found::Copy(draft) => {
                draft.publish()?;
                tracing::info!("replaced the snapshot database with a verified copy");
                snapshots.load(Database::open(&self.path, &self.path)?, recovered);
            }
        }
        Ok(snapshots)
    }
}

/// Durably marks the directory as rolled back, and returns the error that stops the node.
fn mark_rolled_back(state: &Path, found: &RollbackMarker) -> Result<ReplicaError, ReplicaError> {
    durable::write_durably(state, ROLLED_BACK, &found.to_bytes()?)?;
    Ok(rollback_error(state, found))
}

fn rollback_error(state: &Path, found: &RollbackMarker) -> ReplicaError {
    ReplicaError::NotWhole {
        file: state.parent().unwrap_or(state).to_path_buf(),
        why: found.why(),
    }
}
