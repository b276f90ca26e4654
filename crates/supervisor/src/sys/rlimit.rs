//! Raises the open file limit for this process, but not for its commands.
//!
//! The usual soft limit of 1,024 protects programs that use `select`. A command may be one of them,
//! so it gets the original limit.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use super::backend::{Backend, backend};
use super::os;

static ORIGINAL: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit to the hard limit. Commands still get the original limit.
pub fn raise_open_file_limit() {
    let original = *ORIGINAL.get_or_init(|| getrlimit(Resource::Nofile));
    let limits = [original.maximum, os::OPEN_FILES_MAX];
    let highest = limits.into_iter().flatten().min().unwrap_or(u64::MAX);
    let raised = Rlimit {
        current: original.current.map(|current| current.max(highest)),
        ..original
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        warn!(%error, "cannot raise the open file limit");
    }
}

/// Gives a child the limit that this process started with. Only Linux can do that after the spawn.
pub(crate) fn restore_for_child(process: Pid) {
    if backend() == Backend::Subreaper
        && let Some(original) = ORIGINAL.get()
    {
        // The child may have exited already.
        let _ = os::set_open_file_limit(process, *original);
    }
}

/// The portable form of [`restore_for_child`], which makes the spawn slower.
#[expect(unsafe_code, reason = "must run between fork and exec")]
pub(super) fn restore_before_exec(command: &mut Command) {
    if let Some(&original) = ORIGINAL.get() {
        // SAFETY: the closure makes one system call.
        unsafe { command.pre_exec(move || Ok(setrlimit(Resource::Nofile, original)?)) };
    }
}

/// The current soft limit on open files.
pub fn open_file_limit() -> usize {
    let allowed = getrlimit(Resource::Nofile).current;
    allowed.map_or(usize::MAX, |files| {
        usize::try_from(files).unwrap_or(usize::MAX)
    })
}
