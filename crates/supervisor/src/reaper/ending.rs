//! Tells the worker what an exit code cannot: that a signal ended the command, or asked it to stop.
//!
//! The reaper's exit code is the command's, so it uses the last line of the output.

use rustix::process::{Signal, WaitStatus};

use super::child::{Termination, try_report};
use crate::sys::status::shell_code;

/// Ends the output of a job whose reaper got a termination signal, whether or not the worker sent it.
#[doc(hidden)]
pub const TERMINATED_NOTICE: &str = "fermata: the command was interrupted by a termination signal";

/// `EX_TEMPFAIL`, which the worker would have made of an interrupted command's 0.
const CODE_INTERRUPTED: u8 = 75;

const NAMES: [(Signal, &str); 12] = [
    (Signal::HUP, "SIGHUP"),
    (Signal::INT, "SIGINT"),
    (Signal::QUIT, "SIGQUIT"),
    (Signal::ILL, "SIGILL"),
    (Signal::ABORT, "SIGABRT"),
    (Signal::BUS, "SIGBUS"),
    (Signal::FPE, "SIGFPE"),
    (Signal::KILL, "SIGKILL, perhaps for lack of memory"),
    (Signal::SEGV, "SIGSEGV"),
    (Signal::PIPE, "SIGPIPE"),
    (Signal::TERM, "SIGTERM"),
    (Signal::XCPU, "SIGXCPU"),
];

/// The error of a command that this signal has killed.
#[doc(hidden)]
#[must_use]
pub fn killed_notice(signal: i32) -> String {
    match NAMES.iter().find(|(known, _)| known.as_raw() == signal) {
        Some((_, name)) => format!("killed by signal {signal} ({name})"),
        None => format!("killed by signal {signal}"),
    }
}

/// Writes the notice, if there is one, and returns the reaper's exit code.
pub(super) fn report(status: WaitStatus, termination: Termination) -> u8 {
    let code = shell_code(status.exit_status(), status.terminating_signal());
    if termination.must_kill {
        // The worker says why it killed the command.
        return code;
    }
    // The command's last line may lack its newline.
    if termination.is_terminating {
        let is_reported = try_report(&format!("\n{TERMINATED_NOTICE}"));
        return if code == 0 && !is_reported {
            CODE_INTERRUPTED
        } else {
            code
        };
    }
    // A shell passes on its child's SIGKILL as a code. Programs use other such codes for their own errors.
    let kill = Signal::KILL.as_raw();
    let passed_on = (code == shell_code(None, Some(kill))).then_some(kill);
    if let Some(signal) = status.terminating_signal().or(passed_on) {
        try_report(&format!("\n{}", killed_notice(signal)));
    }
    code
}
