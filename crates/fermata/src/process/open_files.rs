//! Fits the number of connections and jobs to the open file limit.

use std::io;

use fermata_supervisor::{open_file_limit, raise_open_file_limit};
use tracing::warn;

use crate::error::CommandError;

/// Reserved for the log, snapshots, peers and start actions. Clients must not use them up, since a
/// node that cannot write its log has to stop.
const NODE_FILES: usize = 512;
const NODE_FILES_MIN: usize = 1_024;
/// Per running job: its output and its exit notification.
const JOB_FILES: usize = 2;
/// Reserved for a worker's connections, its journal and spawns in progress.
const WORKER_FILES: usize = 64;

/// Needed for signals, processes and connections when running commands. Some libraries panic
/// without them.
const EXECUTING_FILES: usize = 32;

/// Fails if too few file descriptors are available to run commands.
pub(crate) fn check_available() -> Result<(), CommandError> {
    // Open them for real, since inherited descriptors also count against the limit.
    let pipes: io::Result<Vec<_>> = (0..EXECUTING_FILES / 2).map(|_| io::pipe()).collect();
    pipes.map(drop).map_err(CommandError::cannot(
        "open the 32 files needed to run commands (check `ulimit -n`)",
    ))
}

/// Raises the limit and returns how many of the `wanted` connections fit. Fails if it is too low
/// for a node.
pub(crate) fn connection_capacity(wanted: usize) -> Result<usize, CommandError> {
    raise_open_file_limit();
    let allowed = open_file_limit();
    if allowed < NODE_FILES_MIN {
        return Err(CommandError::TooFewFiles {
            allowed,
            needed: NODE_FILES_MIN,
        });
    }
    let connections = wanted.min(allowed - NODE_FILES);
    // A small reduction does not deserve a warning.
    if connections < wanted / 2 {
        warn!(
            connections,
            wanted, "reducing the connection limit: the open file limit is {allowed}"
        );
    }
    Ok(connections)
}

/// Raises the limit and returns how many of the `wanted` jobs fit, at least one.
pub(crate) fn job_capacity(wanted: u64) -> u64 {
    raise_open_file_limit();
    let allowed = open_file_limit();
    let room = allowed.saturating_sub(WORKER_FILES) / JOB_FILES;
    let jobs = wanted.min(u64::try_from(room).unwrap_or(u64::MAX)).max(1);
    if jobs < wanted {
        warn!(
            jobs,
            wanted, "reducing job capacity: the open file limit is {allowed}"
        );
    }
    jobs
}
