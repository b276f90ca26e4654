//! Runs a command and ensures that its whole process tree terminates.
//!
//! Each command runs under a *reaper*, a process that exits only after all descendants have.
//! Dropping the [`ProcessTree`] kills them. If the caller is killed or suspended, the reaper, the
//! [`Watchdog`] process and the kernel's parent-death signal take over.
//!
//! That guarantee needs Linux. On macOS the tree is the command's process group, and a descendant
//! that leaves the group keeps running; `reaper/group.rs` lists the differences.
//!
//! Executing the binary for each reaper would dominate the start latency, so a worker keeps a fork server.
//! The binary's only unsafe code is in this crate: that fork, the steps between fork and exec, and reading
//! or setting which signals are ignored.
//!
//! # Requirements
//!
//! Helper processes re-execute the current binary. Before it starts any thread, `main` must call
//! [`reset_signals`], then dispatch a first argument of [`KEEP_COMMAND`] to [`run_reaper`] and
//! [`WATCH_COMMANDS`] to [`run_watchdog`].
//!
//! Start commands from a thread that outlives them. After [`Watchdog::start`], spawn children only
//! through this crate, since others would be mistaken for orphans and killed.
//!
//! # Layers
//!
//! `parent` runs in the calling process and builds on `reaper` and `watchdog`, the two helper
//! processes. All three use `sys` and `error`.

mod error;
mod parent;
mod reaper;
mod sys;
mod watchdog;

pub use error::Error;
pub use parent::spawner::{Process, Reaper, Spawner};
pub use parent::start_gate::StartGate;
pub use parent::tree::ProcessTree;
pub use parent::watchdog::Watchdog;
pub use reaper::args::{ProcessGroup, ReaperArgs, command};
pub use reaper::child::SPAWN_FAILED;
pub use reaper::ending::{
    CODE_ABANDONED, LEFTOVER_WARNING, TERMINATED_NOTICE, WORK_ABANDONED, killed_notice,
};
pub use reaper::request::ExecRequest;
pub use reaper::run_reaper;
pub use sys::lookup::check_executable;
pub use sys::reexec::{KEEP_COMMAND, PRIVATE_VARIABLES, WATCH_COMMANDS};
pub use sys::rlimit::{open_file_limit, raise_open_file_limit};
pub use sys::signals::{ForwardedSignals, ShutdownSignals, is_termination, reset_signals};
pub use sys::status::{CODE_NOT_RUN, exit_code, is_resource_exhaustion, shell_code};
pub use watchdog::run_watchdog;
