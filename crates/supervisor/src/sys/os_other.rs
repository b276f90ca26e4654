//! The items of `os_linux.rs` for macOS. Only the subreaper back end calls the functions.

use std::io;
use std::process::Command;

use rustix::net::{RecvFlags, SendFlags};
use rustix::process::{Pid, Rlimit, Signal};
use rustix::time::ClockId;

/// There is no SIGPWR. Users do not send SIGPROF either, and it also terminates an idle reaper.
pub(crate) const KILL_ALL: Signal = Signal::PROF;
/// Unlike on Linux, it counts system suspend.
pub(crate) const CLOCK: ClockId = ClockId::Monotonic;
/// `OPEN_MAX`. The hard limit is usually unlimited, which `setrlimit` may reject as a soft limit.
pub(crate) const OPEN_FILES_MAX: Option<u64> = Some(10_240);
pub(crate) const CAN_FORK_SIBLING: bool = false;
pub(crate) const SEND_WITHOUT_SIGPIPE: SendFlags = SendFlags::empty();
pub(crate) const RECEIVE_CLOSE_ON_EXEC: RecvFlags = RecvFlags::empty();

pub(crate) fn set_parent_death_signal(_: Signal) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn become_subreaper() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn tie_to_reaper(_: Pid) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn spawn_in_session(_: &Command) -> io::Result<Pid> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn set_open_file_limit(_: Pid, _: Rlimit) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn fork_sibling() -> io::Result<Option<Pid>> {
    Err(io::ErrorKind::Unsupported.into())
}
