//! Sets the parent-death signal and the subreaper attribute.

use std::io;

use rustix::process::{Signal, getpid};

/// Sets the parent-death signal.
pub(crate) fn die_with_parent(parent: u32, signal: Signal) -> io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(signal))?;
    // No signal is sent if the parent had already exited.
    let lives = rustix::process::getppid()
        .and_then(|now| u32::try_from(now.as_raw_nonzero().get()).ok())
        .is_some_and(|now| now == parent);
    if lives {
        Ok(())
    } else {
        Err(io::Error::other("the parent process has exited"))
    }
}

/// Makes this process the parent of its orphaned descendants.
pub(crate) fn become_subreaper() -> io::Result<()> {
    Ok(rustix::process::set_child_subreaper(Some(getpid()))?)
}
