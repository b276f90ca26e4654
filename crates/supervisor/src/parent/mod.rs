//! The handles used by the process that starts commands.

mod fork_server;
mod orphans;
pub(crate) mod spawner;
pub(crate) mod start_gate;
pub(crate) mod tree;
pub(crate) mod watchdog;
