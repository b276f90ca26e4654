//! The temporary files through which a command and its worker or `exec` exchange data.
//!
//! Each gets a random path of its own. Other users can neither guess the path nor have a file of
//! theirs accepted.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::OFlags;
use rustix::process::geteuid;

/// A path in the temporary directory. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct PrivatePath(String);

impl PrivatePath {
    pub(crate) fn new(prefix: &str) -> Self {
        // The command may change its working directory.
        let directory = std::path::absolute(std::env::temp_dir()).ok();
        let directory = directory.as_deref().and_then(Path::to_str);
        let (directory, name) = (directory.unwrap_or("/tmp"), rand::random::<u128>());
        Self(format!("{directory}/{prefix}{name:032x}.json"))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Drop for PrivatePath {
    fn drop(&mut self) {
        // Usually there is no file.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Fails if the temporary directory is missing, read-only or full.
pub(crate) fn check_writable() -> io::Result<()> {
    let path = PrivatePath::new("fermata-probe-");
    open(path.as_str(), true)?.write_all(b"\n")
}

/// Opens a file of this user. For writing, it is created if necessary.
pub(crate) fn open(path: impl AsRef<Path>, for_writing: bool) -> io::Result<File> {
    // Opening a FIFO would otherwise block the worker.
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = File::options()
        .read(true)
        .write(for_writing)
        .create(for_writing)
        .mode(0o600)
        .custom_flags(flags.bits().cast_signed())
        .open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.uid() != geteuid().as_raw() {
        return Err(io::Error::other("not a regular file of this user"));
    }
    Ok(file)
}

pub(super) fn read_all(file: &File, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        return Err(io::Error::other(format!("more than {bytes_max} bytes")));
    }
    Ok(bytes)
}
