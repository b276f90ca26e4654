//! Locks, validates, creates and opens the data directory.

use super::durable::{sync, write_durably};
use super::log::{self, LogStore};
use super::log_file;
use super::snapshot::Recovery;
use super::state_dir::{self, StateDir};
use super::state_machine::StateMachine;
use crate::format::raft::NodeId;
use crate::format::snapshot::Identity;
use crate::model::error::ReplicaError;
use crate::platform::runtime::random;
use rustix::process::geteuid;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) const LOG: &str = "log";
/// Locked while a process uses the directory.
pub(super) const LOCK: &str = "LOCK";
/// The identity of the data directory.
pub(super) const IDENTITY: &str = "IDENTITY";
/// Exists from before a restore changes anything until it has finished.
pub(super) const RESTORING: &str = "restore.partial";
/// A complete recovered store that is being moved into place.
pub(super) const RECOVERED: &str = "recover.ready";
/// Generated node ids: short enough to type, and unlikely ever to repeat in one cluster.
const AUTOMATIC_IDS: Range<NodeId> = 10_000_000..100_000_000;

/// The node id in a data directory, or a random one if it has none. Opening the node stores it.
///
/// # Errors
/// The directory's identity is corrupt or unreadable.
pub fn automatic_id(directory: &Path) -> Result<NodeId, ReplicaError> {
    let Range { start, end } = AUTOMATIC_IDS;
    Ok(match Store::identity(directory)? {
        Some(identity) => identity.node,
        None => start + random::<NodeId>() % (end - start),
    })
}

/// Keeps a half-built directory from being taken for an empty or damaged one.
pub(super) fn ensure_not_rebuilding(directory: &Path) -> Result<(), ReplicaError> {
    for (marker, command) in [(RESTORING, "restore"), (RECOVERED, "recover")] {
        if directory.join(marker).exists() {
            return Err(ReplicaError::Invalid {
                why: format!(
                    "`fermata {command}` has not finished in {}: wait for it, or run it again",
                    directory.display()
                ),
            });
        }
    }
    Ok(())
}

/// The expected owner of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster id, chosen at random at bootstrap.
    pub cluster: u128,
    /// The node id.
    pub node: NodeId,
}

/// An open data directory.
#[derive(Debug)]
pub struct Store {
    /// The identity of the data directory.
    pub identity: Identity,
    /// The Raft log.
    pub log: LogStore,
    /// The state machine at the newest snapshot. openraft replays the rest of the log.
    pub machine: StateMachine,
}

/// Exclusive lock on the data directory, held until both the log and the snapshots are closed.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    file: File,
}

impl DirectoryLock {
    pub(super) fn take(directory: &Path) -> Result<DirectoryLock, ReplicaError> {
        let path = directory.join(LOCK);
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(ReplicaError::io("opening", &path))?;
        file.try_lock().map_err(lock_error(directory))?;
        Ok(DirectoryLock { file })
    }

    /// Probes the disk. A sync with nothing to write may not reach the device.
    pub(super) fn write_and_sync(&self) -> io::Result<()> {
        self.file.write_all_at(b"\n", 0)?;
        self.file.sync_data()
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process between fork and exec shares the descriptor.
        let _ = self.file.unlock();
    }
}

/// Explains why the directory's lock could not be taken.
pub(super) fn lock_error(directory: &Path) -> impl FnOnce(TryLockError) -> ReplicaError {
    move |refused| match refused {
        TryLockError::WouldBlock => ReplicaError::InUse {
            directory: directory.to_path_buf(),
        },
        TryLockError::Error(cause) => ReplicaError::io("locking", &directory.join(LOCK))(cause),
    }
}

impl Store {
    /// Reads the identity without opening the store. `None` if the directory is empty, missing or
    /// only partly initialized.
    ///
    /// # Errors
    /// The identity file is corrupt or unreadable.
    pub fn identity(directory: &Path) -> Result<Option<Identity>, ReplicaError> {
        ensure_directory(directory)?;
        ensure_not_rebuilding(directory)?;
        let path = directory.join(LOG).join(IDENTITY);
        match fs::read(&path) {
            Ok(bytes) => match Identity::from_bytes(&bytes) {
                Ok(identity) => Ok(Some(identity)),
                Err(why) => Err(ReplicaError::Damaged {
                    file: path,
                    why: why.to_string(),
                }),
            },
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(cause) => Err(ReplicaError::io("reading", &path)(cause)),
        }
    }

    /// Opens the log and the newest snapshot, initializing the storage if it is empty or missing.
    ///
    /// # Errors
    /// It is locked, incomplete, corrupt or another node's. Nothing is changed then.
    pub fn open(directory: &Path, owner: Owner) -> Result<Store, ReplicaError> {
        ensure_directory(directory)?;
        let subdirectories = Subdirectories::under(directory);
        for directory in [directory, subdirectories.log.as_path()] {
            fs::create_dir_all(directory).map_err(ReplicaError::io("creating", directory))?;
            make_private(directory)?;
        }
        let lock = Arc::new(DirectoryLock::take(directory)?);
        let ours = subdirectories.check(owner)?;
        let log = match ours {
            Some(_) => {
                // First, because opening needs free space.
                state_dir::tidy(&subdirectories.state)?;
                Some(LogStore::open(&subdirectories.log, &lock)?)
            }
            None => None,
        };
        let mut state = StateDir::open(&subdirectories.state)?;
        make_private(&subdirectories.state)?;
        let (identity, log) = match (state.identity()?, ours.zip(log)) {
            (Some((theirs, _)), Some((ours, log))) if theirs == ours => (ours, log),
            (None | Some((_, false)), None) => subdirectories.make(&mut state, owner, &lock)?,
            (theirs, ours) => {
                return Err(subdirectories
                    .mismatch(theirs.map(|(theirs, _)| theirs), ours.map(|(ours, _)| ours)));
            }
        };
        state.ensure_not_rolled_back()?;
        let mut recovered = state.recover()?;
        let covered = recovered.as_ref().and_then(|found| found.manifest.last);
        if let Some(purged) = log.purged()
            && covered.is_none_or(|last| last.index < purged.index)
        {
            return Err(ReplicaError::NotWhole {
                file: subdirectories.state,
                why: format!(
                    "the log begins after entry {}, but no snapshot reaches that far",
                    purged.index
                ),
            });
        }
        let mut snapshots = state.accept(identity, recovered.as_mut())?;
        let arriving = snapshots.load_arriving()?;
        let machine = StateMachine::new(Recovery::serve(snapshots, lock, arriving)?, recovered)?;
        Ok(Store {
            identity,
            log,
            machine,
        })
    }
}

/// Keeps other users from the jobs' params. Another user's directory, such as a mounted volume, stays as it is.
fn make_private(data_dir: &Path) -> Result<(), ReplicaError> {
    let metadata = fs::metadata(data_dir).map_err(ReplicaError::io("reading", data_dir))?;
    if metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o077 != 0 {
        let private = fs::Permissions::from_mode(metadata.mode() & 0o7700);
        // Some filesystems have no permissions to set.
        if let Err(error) = fs::set_permissions(data_dir, private) {
            tracing::warn!(%error, directory = %data_dir.display(), "cannot keep other users from reading the data");
        }
    }
    Ok(())
}

/// The log and snapshot directories.
struct Subdirectories {
    log: PathBuf,
    state: PathBuf,
}

impl Subdirectories {
    fn under(directory: &Path) -> Subdirectories {
        Subdirectories {
            log: directory.join(LOG),
            state: directory.join(state_dir::FOLDER),
        }
    }

    /// Validates the log's identity and files before anything is opened.
    fn check(&self, owner: Owner) -> Result<Option<Identity>, ReplicaError> {
        let file = self.log.join(IDENTITY);
        let directory = self.log.parent().unwrap_or(&self.log);
        let identity = Store::identity(directory)?;
        if let Some(identity) = identity {
            let differs = if identity.cluster != owner.cluster {
                Some(("cluster", hex(identity.cluster), hex(owner.cluster)))
            } else if identity.node != owner.node {
                Some(("node", identity.node.to_string(), owner.node.to_string()))
            } else {
                None
            };
            if let Some((what, found, wanted)) = differs {
                return Err(ReplicaError::Foreign {
                    file,
                    what,
                    found,
                    wanted,
                });
            }
            if !state_dir::has_database(&self.state) {
                return Err(ReplicaError::NotWhole {
                    file: self.state.clone(),
                    why: "the log exists, but the snapshots are missing".to_owned(),
                });
            }
            match self.first_log_file()? {
                None => {
                    return Err(ReplicaError::NotWhole {
                        file: self.log.clone(),
                        why: "its files (r-*.wal) are missing".to_owned(),
                    });
                }
                Some(first) => log::check_first_record(&first)?,
            }
        }
        Ok(identity)
    }

    fn first_log_file(&self) -> Result<Option<PathBuf>, ReplicaError> {
        Ok(log_file::list(&self.log)?.into_iter().next())
    }

    /// The error for a log and snapshot database that were not created together.
    fn mismatch(&self, theirs: Option<Identity>, ours: Option<Identity>) -> ReplicaError {
        let (file, why) = match (theirs, ours) {
            (Some(theirs), Some(ours)) => (
                self.log.join(IDENTITY),
                format!(
                    "the log belongs to store {}, but the snapshots belong to store {}",
                    hex(ours.store),
                    hex(theirs.store)
                ),
            ),
            (Some(_), None) => (
                self.log.join(IDENTITY),
                "file is missing, but the snapshot database is initialized".to_owned(),
            ),
            (None, _) => (
                self.state.clone(),
                "this snapshot database does not belong to the log".to_owned(),
            ),
        };
        ReplicaError::NotWhole { file, why }
    }

    /// Initializes the directory, or repeats an interrupted initialization. The log's identity is
    /// written last; nothing is acknowledged before it exists.
    fn make(
        &self,
        state: &mut StateDir,
        owner: Owner,
        lock: &Arc<DirectoryLock>,
    ) -> Result<(Identity, LogStore), ReplicaError> {
        if state.identity()?.is_none() && self.first_log_file()?.is_some() {
            return Err(ReplicaError::NotWhole {
                file: self.log.join(IDENTITY),
                why: "file is missing, but a log exists".to_owned(),
            });
        }
        let identity = Identity {
            cluster: owner.cluster,
            node: owner.node,
            store: random(),
        };
        state.initialize(&identity, false)?;
        let log = LogStore::open(&self.log, lock)?;
        write_durably(&self.log, IDENTITY, &identity.to_bytes()?)?;
        if let Some(directory) = self.log.parent() {
            sync(directory)?;
        }
        Ok((identity, log))
    }
}

/// Reports a non-directory path as a configuration error instead of a disk failure.
pub(super) fn ensure_directory(path: &Path) -> Result<(), ReplicaError> {
    if path.exists() && !path.is_dir() {
        return Err(ReplicaError::Invalid {
            why: format!(
                "invalid data directory: {} is not a directory; expected a directory or a new path",
                path.display()
            ),
        });
    }
    Ok(())
}

fn hex(id: u128) -> String {
    format!("{id:032x}")
}
