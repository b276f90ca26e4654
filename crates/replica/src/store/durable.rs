//! Makes changes to files and directories durable.

use super::files;
use crate::model::error::ReplicaError;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

/// Writes a file atomically and durably.
pub(super) fn write_durably(
    directory: &Path,
    name: &str,
    bytes: &[u8],
) -> Result<(), ReplicaError> {
    let partial = directory.join(format!("{name}.partial"));
    let path = directory.join(name);
    let mut file = File::create(&partial).map_err(ReplicaError::io("creating", &partial))?;
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .map_err(ReplicaError::io("writing", &partial))?;
    rename(&partial, &path)
}

pub(super) fn write_number(directory: &Path, name: &str, number: u64) -> Result<(), ReplicaError> {
    write_durably(directory, name, format!("{number}\n").as_bytes())
}

/// 0 if the file is missing or damaged, since only metrics use these numbers.
pub(super) fn read_number(directory: &Path, name: &str) -> u64 {
    let text = fs::read_to_string(directory.join(name)).unwrap_or_default();
    text.trim().parse().unwrap_or(0)
}

/// Syncs a file or directory.
pub(super) fn sync(path: &Path) -> Result<(), ReplicaError> {
    File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(ReplicaError::io("syncing", path))
}

/// Syncs a file, or a directory and everything in it.
pub(super) fn sync_tree(path: &Path) -> Result<(), ReplicaError> {
    if path.is_dir() {
        for name in files::names(path)? {
            sync_tree(&path.join(name))?;
        }
    }
    sync(path)
}

/// Durably renames a file or directory, which must be synced already.
#[expect(
    clippy::disallowed_methods,
    reason = "the caller has synced the files, and the directory is synced here"
)]
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), ReplicaError> {
    fs::rename(from, to).map_err(ReplicaError::io("renaming", from))?;
    sync(&to.with_file_name("."))
}
