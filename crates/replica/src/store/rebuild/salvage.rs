//! Cuts a copy of a damaged log back to the part before the damage.

use crate::model::error::ReplicaError;
use crate::store::data_dir::{DirectoryLock, LOG};
use crate::store::durable::sync;
use crate::store::log::LogStore;
use crate::store::log_file;
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// Cuts the log of the data directory `copy` at its first damage, if it has any. The damaged file and
/// all later ones are stored whole in the new directory `kept`. Returns the number of bytes cut.
pub(super) fn salvage(copy: &Path, kept: &Path) -> Result<Option<u64>, ReplicaError> {
    let folder = copy.join(LOG);
    let Some(found) = log_file::first_damage(&folder)? else {
        return Ok(None);
    };
    fs::create_dir(kept).map_err(ReplicaError::io("creating", kept))?;
    let mut bytes = 0;
    for file in [&found.path].into_iter().chain(&found.later) {
        let target = kept.join(file.file_name().unwrap_or_default());
        bytes += fs::copy(file, &target).map_err(ReplicaError::io("copying", file))?;
        sync(&target)?;
        fs::remove_file(file).map_err(ReplicaError::io("removing", file))?;
    }
    sync(kept)?;
    let intact = &found.contents[..found.damage.offset];
    if intact.is_empty() {
        // If no file is left, this creates an empty log, and the snapshot is the whole state.
        LogStore::open(&folder, &Arc::new(DirectoryLock::take(copy)?))?;
    } else {
        fs::write(&found.path, intact).map_err(ReplicaError::io("writing", &found.path))?;
    }
    Ok(Some(bytes - intact.len() as u64))
}
