//! Lists, copies and removes files. Nothing here syncs.

use crate::model::error::ReplicaError;
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The sorted names in a directory. The store creates none that is not UTF-8, so those are omitted.
pub(super) fn names(directory: &Path) -> Result<Vec<String>, ReplicaError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(ReplicaError::io("reading", directory))? {
        let entry = entry.map_err(ReplicaError::io("reading", directory))?;
        names.extend(entry.file_name().into_string());
    }
    names.sort();
    Ok(names)
}

/// Copies a file or directory without permissions, so that the copy of a read-only one is writable.
pub(super) fn copy(from: &Path, to: &Path) -> Result<(), ReplicaError> {
    if from.is_dir() {
        fs::create_dir_all(to).map_err(ReplicaError::io("creating", to))?;
        for name in names(from)? {
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else {
        let mut original = File::open(from).map_err(ReplicaError::io("reading", from))?;
        let mut copy = File::create(to).map_err(ReplicaError::io("creating", to))?;
        io::copy(&mut original, &mut copy).map_err(ReplicaError::io("copying", from))?;
    }
    Ok(())
}

/// Removes a file or directory, if it exists.
pub(super) fn remove(path: &Path) -> Result<(), ReplicaError> {
    let removed = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match removed {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(ReplicaError::io("removing", path)),
    }
}
