//! Makes changes to files and directories durable.

use crate::model::error::ReplicaError;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

/// Writes a file atomically and durably.
#[expect(
    clippy::disallowed_methods,
    reason = "the file is synced before it, the directory after"
)]
pub(super) fn write_durably(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), ReplicaError> {
    let partial = folder.join(format!("{name}.partial"));
    let path = folder.join(name);
    let mut file = File::create(&partial).map_err(ReplicaError::io("creating", &partial))?;
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .map_err(ReplicaError::io("writing", &partial))?;
    fs::rename(&partial, &path).map_err(ReplicaError::io("renaming", &partial))?;
    sync(folder)
}

/// Syncs a file or directory.
pub(super) fn sync(path: &Path) -> Result<(), ReplicaError> {
    File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(ReplicaError::io("syncing", path))
}
