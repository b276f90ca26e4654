//! The process's runtimes and resource limits, and the lifecycle of a node.

pub(crate) mod channel;
pub(crate) mod enclosing;
pub(crate) mod node;
pub(crate) mod notify;
pub(crate) mod open_files;
pub(crate) mod panics;
pub(crate) mod private_file;
pub(crate) mod progress_file;
pub(crate) mod report_file;
mod report_recovery;
pub(crate) mod runtime;
pub(crate) mod spawn_file;
