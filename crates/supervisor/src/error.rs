//! The error type of this crate.

use std::ffi::OsString;
use std::io;

/// A failure to start or supervise a command.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("cannot {action}")]
    System {
        /// What was attempted, such as "start the watchdog".
        action: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// The command is missing or cannot be executed.
    #[error("cannot execute {program:?}")]
    Exec {
        /// The command's name or path.
        program: OsString,
        /// The underlying error.
        source: io::Error,
    },
}

impl Error {
    pub(crate) fn cannot(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { action, source }
    }
}
