//! Tells the parent what an exit code cannot: that a signal ended the command or asked it to stop, or
//! that it left work unfinished.
//!
//! The reaper's exit code is the command's, so it uses the last line of the output, or dies of a signal.

use rustix::process::{Pid, Signal, WaitStatus, getpid};

use super::child::{Termination, try_report};
use crate::sys::status::shell_code;
use crate::sys::{procfs, signals};

/// Terminates a reaper that has killed the background work of a command that exited with 0. Neither the
/// command's exit code nor its output can imitate that.
pub const WORK_ABANDONED: Signal = Signal::ALARM;

/// The code of such a command: `EX_SOFTWARE`.
pub const CODE_ABANDONED: u8 = 70;

/// Starts the line that a reaper writes to the command's stderr after killing other leftover processes.
pub const LEFTOVER_WARNING: &str = "fermata: warning: killed processes that outlived the command";
const LEFTOVER_NAMES_MAX: usize = 5;

/// Ends the output of a job whose reaper got a termination signal, whether or not the worker sent it.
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
#[must_use]
pub fn killed_notice(signal: i32) -> String {
    match NAMES.iter().find(|(known, _)| known.as_raw() == signal) {
        Some((_, name)) => format!("killed by signal {signal} ({name})"),
        None => format!("killed by signal {signal}"),
    }
}

/// The processes that were killed because they outlived the command.
pub(super) struct Leftovers {
    names: Vec<String>,
    /// Whether they were in the command's session. Daemons have their own, and hold no unfinished work.
    is_work: bool,
}

impl Leftovers {
    pub(super) fn new(processes: impl IntoIterator<Item = Pid>, is_work: bool) -> Self {
        let names = processes.into_iter().filter_map(procfs::name);
        Self {
            names: names.take(LEFTOVER_NAMES_MAX).collect(),
            is_work,
        }
    }

    fn after(&self, text: &str) -> String {
        if self.names.is_empty() {
            return text.to_owned();
        }
        format!("{text}: {}", self.names.join(", "))
    }
}

/// Writes the notices, if there are any, and returns the reaper's exit code. The output of a job becomes
/// its description, whereas that of `exec` is the user's.
pub(super) fn report(
    status: WaitStatus,
    termination: Termination,
    leftovers: Option<Leftovers>,
    is_job: bool,
) -> u8 {
    let code = shell_code(status.exit_status(), status.terminating_signal());
    // The command's last line may lack its newline.
    let newline = if is_job { "\n" } else { "" };
    let was_stopped = termination.is_terminating || termination.must_kill;
    match leftovers {
        Some(leftovers) if leftovers.is_work && code == 0 && !was_stopped => {
            let what = leftovers.after("fermata: killed background work that outlived the command");
            try_report(&format!(
                "{newline}{what}; end the script with `wait`, or `kill` what it no longer needs"
            ));
            signals::send(getpid(), WORK_ABANDONED);
            // The signal may have been ignored since startup.
            return CODE_ABANDONED;
        }
        // The last line of a failed job is its error.
        Some(_) if is_job && code != 0 && !was_stopped => {}
        Some(leftovers) => _ = try_report(&leftovers.after(LEFTOVER_WARNING)),
        None => {}
    }
    if is_job {
        report_signal(status, termination, code)
    } else {
        code
    }
}

fn report_signal(status: WaitStatus, termination: Termination, code: u8) -> u8 {
    if termination.must_kill {
        // The worker says why it killed the command. If its watchdog did, the worker knows only this
        // code, and the command may have left background work.
        return if code == 0 && !termination.is_terminating {
            shell_code(None, Some(Signal::KILL.as_raw()))
        } else {
            code
        };
    }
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
