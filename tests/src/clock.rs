//! A wall clock for one process, which a test can step.
//!
//! `libfaketime` adds the offset in a file to every reading of the wall clock. The monotonic clock
//! is unchanged, as it is when a real clock is set.

use std::fs;
use std::path::{Path, PathBuf};

/// Debian installs the thread-safe library in a per-architecture directory below this one.
const LIBRARIES: &str = "/usr/lib";
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// The clock of one process.
#[derive(Debug)]
pub struct WallClock {
    file: PathBuf,
}

impl WallClock {
    /// A clock with no offset, controlled by a file in `directory`.
    #[must_use]
    pub fn new(directory: &Path, name: &str) -> Self {
        let clock = Self {
            file: directory.join(format!("{name}.clock")),
        };
        clock.set(0);
        clock
    }

    /// The environment that gives a process this clock. Panics if libfaketime is missing.
    #[must_use]
    pub fn environment(&self) -> Vec<(String, String)> {
        let library = library().unwrap_or_else(|| {
            panic!("{LIBRARY} is not in {LIBRARIES}/*: install Debian's package faketime")
        });
        [
            ("LD_PRELOAD", library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.display().to_string()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            // Releases before 0.9.9 use the second name.
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("DONT_FAKE_MONOTONIC", "1".to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .to_vec()
    }

    /// Sets the offset from the system clock. A negative offset puts the clock behind.
    #[expect(
        clippy::disallowed_methods,
        reason = "the rename must be atomic, but need not be durable"
    )]
    pub fn set(&self, ahead_s: i64) {
        // The process reads the file constantly, so replace it atomically.
        let next = self.file.with_extension("next");
        let set = fs::write(&next, format!("{ahead_s:+}\n"));
        let set = set.and_then(|()| fs::rename(&next, &self.file));
        set.unwrap_or_else(|error| panic!("{}: {error}", self.file.display()));
    }
}

fn library() -> Option<PathBuf> {
    let directories = fs::read_dir(LIBRARIES).ok()?.filter_map(Result::ok);
    let mut libraries = directories.map(|directory| directory.path().join(LIBRARY));
    libraries.find(|library| library.is_file())
}
