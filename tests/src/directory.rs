//! Reads and copies data directories.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// A file's bytes and modification time.
type Content = (Vec<u8>, SystemTime);

/// Reads every file below a directory.
#[must_use]
pub fn read_files(directory: &Path) -> BTreeMap<PathBuf, Content> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() {
            files.extend(read_files(&path));
        } else {
            let changed = fs::metadata(&path).and_then(|file| file.modified());
            let bytes = fs::read(&path).expect("a file");
            files.insert(path, (bytes, changed.expect("a modification time")));
        }
    }
    files
}

/// Copies a directory recursively.
pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let path = entry.expect("a directory entry").path();
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_directory(&path, &target);
        } else {
            fs::copy(&path, target).expect("a copy");
        }
    }
}

/// The newest file of the write-ahead log in a data directory.
#[must_use]
pub fn last_log_file(data: &Path) -> PathBuf {
    let entries = fs::read_dir(data.join("log")).expect("the log");
    let paths = entries.map(|entry| entry.expect("a directory entry").path());
    let files = paths.filter(|path| path.extension().is_some_and(|end| end == "wal"));
    files.max().expect("a log file")
}
