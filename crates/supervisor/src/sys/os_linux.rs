//! The constants and system calls that only Linux has. `os_other.rs` has the same items.

use std::ffi::c_long;
use std::io;

use rustix::net::{RecvFlags, SendFlags};
use rustix::process::{Pid, Resource, Rlimit, Signal, getpid};
use rustix::time::ClockId;

pub(crate) use super::vfork::spawn_in_session;

/// Makes a reaper kill its process tree. Users do not send SIGPWR, so it need not be forwarded, and
/// its default action terminates an idle reaper.
pub(crate) const KILL_ALL: Signal = Signal::POWER;
/// Counts system suspend, so that overdue commands are killed on resume.
pub(crate) const CLOCK: ClockId = ClockId::Boottime;
/// Only the hard limit bounds the soft limit on open files.
pub(crate) const OPEN_FILES_MAX: Option<u64> = None;
/// On s390x, `clone` takes its arguments in a different order.
pub(crate) const CAN_FORK_SIBLING: bool = cfg!(not(target_arch = "s390x"));
pub(crate) const SEND_WITHOUT_SIGPIPE: SendFlags = SendFlags::NOSIGNAL;
pub(crate) const RECEIVE_CLOSE_ON_EXEC: RecvFlags = RecvFlags::CMSG_CLOEXEC;

/// No signal is sent if the parent has already exited.
pub(crate) fn set_parent_death_signal(signal: Signal) -> io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(signal)).map_err(Into::into)
}

/// Makes this process the parent of its orphaned descendants.
pub(crate) fn become_subreaper() -> io::Result<()> {
    Ok(rustix::process::set_child_subreaper(Some(getpid()))?)
}

/// Makes Linux kill this process when the reaper exits. It runs between fork and exec, so it must not allocate or lock.
pub(crate) fn tie_to_reaper(reaper: Pid) -> io::Result<()> {
    set_parent_death_signal(Signal::KILL)?;
    // The binary's allocator turns huge pages off, and commands must not inherit that.
    // A sandbox may forbid the call, which is no reason to fail the command.
    let _ = rustix::thread::disable_transparent_huge_pages(false);
    match rustix::process::getppid() {
        Some(parent) if parent == reaper => Ok(()),
        _ => Err(rustix::io::Errno::SRCH.into()),
    }
}

pub(crate) fn set_open_file_limit(process: Pid, limit: Rlimit) -> io::Result<()> {
    rustix::process::prlimit(Some(process), Resource::Nofile, limit)?;
    Ok(())
}

/// Forks a sibling process. Returns its pid in the caller and `None` in the sibling.
#[expect(
    unsafe_code,
    reason = "there is no safe fork; spawning instead would add 1.5 ms to each job"
)]
pub(crate) fn fork_sibling() -> io::Result<Option<Pid>> {
    // SAFETY: only the fork server calls this. It has one thread and no runtime, so no lock is held
    // and no update is in progress. The fork shares no memory and, given no stack, continues from
    // here.
    let pid = unsafe {
        let flags = c_long::from(libc::CLONE_PARENT | libc::SIGCHLD);
        let none: c_long = 0;
        libc::syscall(libc::SYS_clone, flags, none, none, none, none)
    };
    match i32::try_from(pid) {
        Ok(number) if number >= 0 => Ok(Pid::from_raw(number)),
        _ => Err(io::Error::last_os_error()),
    }
}
