//! Wrappers for the system's process interfaces.

pub(crate) mod backend;
pub(crate) mod lookup;
#[cfg_attr(target_os = "linux", path = "os_linux.rs")]
#[cfg_attr(not(target_os = "linux"), path = "os_other.rs")]
pub(crate) mod os;
pub(crate) mod procfs;
pub(crate) mod reexec;
pub(crate) mod rlimit;
pub(crate) mod runtime;
pub(crate) mod signals;
pub(crate) mod status;
#[cfg(target_os = "linux")]
mod vfork;
