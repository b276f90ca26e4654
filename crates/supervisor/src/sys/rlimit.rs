//! Raises the open file limit for this process, but not for its commands.
//!
//! The usual soft limit of 1,024 protects programs that use `select`. A command may be one of them,
//! so it gets the original limit.

use std::sync::OnceLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

static ORIGINAL: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit to the hard limit. Commands still get the original limit.
pub fn raise_open_file_limit() {
    let original = *ORIGINAL.get_or_init(|| getrlimit(Resource::Nofile));
    let raised = Rlimit {
        current: original.maximum,
        ..original
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        warn!(%error, "cannot raise the open file limit");
    }
}

/// Gives a child the limit that this process started with.
pub(crate) fn restore_for_child(process: Pid) {
    if let Some(original) = ORIGINAL.get() {
        // The child may have exited already.
        let _ = rustix::process::prlimit(Some(process), Resource::Nofile, *original);
    }
}

/// The current soft limit on open files.
pub fn open_file_limit() -> usize {
    let allowed = getrlimit(Resource::Nofile).current;
    allowed.map_or(usize::MAX, |files| {
        usize::try_from(files).unwrap_or(usize::MAX)
    })
}
