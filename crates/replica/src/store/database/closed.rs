//! The files of a database that is not open.

use crate::model::error::ReplicaError;
use crate::store::files;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

/// The file that holds a database's records.
pub(in crate::store) const DATA_FILE: &str = "db";
/// Holds the [`checksum`] of a finished database. sled ignores it.
const CHECKSUM_FILE: &str = "checksum";
const INDEX_PREFIX: &str = "snap.";
/// An index that sled was still writing. If it is torn, sled rejects the whole database.
const UNFINISHED_INDEX_SUFFIX: &str = ".generating";
const CHECKSUM_BLOCK_BYTES: u64 = 64 << 10;

/// How long sled's threads may outlive a closed database.
const CLOSING_MAX: Duration = Duration::from_secs(10);
const CLOSING_POLL: Duration = Duration::from_millis(1);

pub(in crate::store) fn exists(directory: &Path) -> bool {
    directory.join(DATA_FILE).exists()
}

/// The names that belong to the database in `directory`, apart from [`DATA_FILE`].
pub(in crate::store) fn side_files(directory: &Path) -> Result<Vec<String>, ReplicaError> {
    let mut names = files::names(directory)?;
    names.retain(|name| {
        ["conf", "blobs", CHECKSUM_FILE].contains(&name.as_str()) || name.starts_with(INDEX_PREFIX)
    });
    Ok(names)
}

pub(in crate::store) fn copy_side_files(from: &Path, to: &Path) -> Result<(), ReplicaError> {
    for name in side_files(from)? {
        if !name.ends_with(UNFINISHED_INDEX_SUFFIX) {
            files::copy(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}

/// Whether the database is finished, and has not changed since.
pub(in crate::store) fn is_finished(directory: &Path) -> Result<bool, ReplicaError> {
    match fs::read(directory.join(CHECKSUM_FILE)) {
        Ok(stored) => Ok(stored == checksum(directory)?.as_bytes()),
        // The other case is always safe, since it opens a copy.
        Err(_) => Ok(false),
    }
}

pub(super) fn mark_finished(directory: &Path, checksum: &str) -> Result<(), ReplicaError> {
    let path = directory.join(CHECKSUM_FILE);
    fs::write(&path, checksum).map_err(ReplicaError::io("writing", &path))
}

/// A checksum of the files that sled reads and writes when it opens the database.
pub(super) fn checksum(directory: &Path) -> Result<String, ReplicaError> {
    let mut hasher = crc32fast::Hasher::new();
    let names = side_files(directory)?;
    for name in names.iter().map(String::as_str).chain([DATA_FILE]) {
        let path = directory.join(name);
        if name != CHECKSUM_FILE && path.is_file() {
            hasher.update(name.as_bytes());
            hash_file(&path, &mut hasher).map_err(ReplicaError::io("reading", &path))?;
        }
    }
    Ok(format!("{:08x}\n", hasher.finalize()))
}

/// Skips trailing zeros. sled both truncates and zeroes the unused segments at the end of its file,
/// on two threads, so their number can differ after each opening.
fn hash_file(path: &Path, hasher: &mut crc32fast::Hasher) -> io::Result<()> {
    let (file, mut block) = (File::open(path)?, Vec::new());
    let zeros = vec![0; CHECKSUM_BLOCK_BYTES as usize];
    for number in 0_u64.. {
        block.clear();
        if (&file).take(CHECKSUM_BLOCK_BYTES).read_to_end(&mut block)? == 0 {
            break;
        }
        block.extend_from_slice(&zeros[block.len()..]);
        if block != zeros {
            hasher.update(&number.to_le_bytes());
            hasher.update(&block);
        }
    }
    Ok(())
}

/// Waits for sled's file lock. The data directory is already locked, so the holder can only be a
/// background thread of a database that this process closed; sled does not join those.
#[expect(
    clippy::disallowed_methods,
    reason = "opening is blocking anyway, and a lock release has no notification"
)]
pub(in crate::store) fn await_closed(directory: &Path) -> Result<(), ReplicaError> {
    if !exists(directory) {
        return Ok(());
    }
    let path = directory.join(DATA_FILE);
    let file = File::open(&path).map_err(ReplicaError::io("opening", &path))?;
    let begun = Instant::now();
    loop {
        // On NFS an exclusive lock needs write access. A shared one also conflicts with sled's.
        match file.try_lock_shared() {
            Ok(()) => return file.unlock().map_err(ReplicaError::io("unlocking", &path)),
            Err(TryLockError::WouldBlock) if begun.elapsed() < CLOSING_MAX => {
                std::thread::sleep(CLOSING_POLL);
            }
            Err(TryLockError::WouldBlock) => {
                return Err(ReplicaError::InUse {
                    directory: directory.to_path_buf(),
                });
            }
            Err(TryLockError::Error(cause)) => {
                return Err(ReplicaError::io("locking", &path)(cause));
            }
        }
    }
}
