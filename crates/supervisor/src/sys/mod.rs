//! Wrappers for Linux process interfaces.

pub(crate) mod lookup;
pub(crate) mod prctl;
pub(crate) mod procfs;
pub(crate) mod reexec;
pub(crate) mod rlimit;
pub(crate) mod runtime;
pub(crate) mod signals;
pub(crate) mod status;
