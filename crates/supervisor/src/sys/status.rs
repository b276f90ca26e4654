//! Interprets exit statuses and spawn errors.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::io::Errno;

/// The exit code for a command that could not be run.
pub const CODE_NOT_RUN: u8 = 125;

/// Converts an exit status as [`shell_code`] does.
pub fn exit_code(status: ExitStatus) -> u8 {
    shell_code(status.code(), status.signal())
}

/// The exit code, or 128 plus the signal number, as in a shell.
pub fn shell_code(exit: Option<i32>, signal: Option<i32>) -> u8 {
    let code = exit.or(signal.map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok())
        .unwrap_or(CODE_NOT_RUN)
}

/// Whether the system is out of file descriptors, processes or memory, which may be temporary.
pub fn is_resource_exhaustion(error: &io::Error) -> bool {
    let shortages = [Errno::MFILE, Errno::NFILE, Errno::AGAIN, Errno::NOMEM];
    Errno::from_io_error(error).is_some_and(|error| shortages.contains(&error))
}
