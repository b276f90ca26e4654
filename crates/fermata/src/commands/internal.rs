//! The internal subcommands that run the reaper and the watchdog.
//!
//! They are on a job's start path, so they bypass clap, whose setup takes longer than spawning a
//! process. [`fermata_supervisor`] writes and parses their positional arguments.

use std::ffi::OsString;
use std::process::ExitCode;

use fermata_supervisor::{KEEP_COMMAND, ReaperArgs, WATCH_COMMANDS, run_reaper, run_watchdog};

use crate::error::CommandError;
use crate::output::logging::LogArgs;

/// Runs an internal subcommand. Returns `None` for any other command line.
pub(crate) fn run(argv: &[OsString]) -> Option<Result<ExitCode, CommandError>> {
    let (name, arguments) = argv.split_first()?;
    let name = name.to_str()?;
    let run = match name {
        KEEP_COMMAND => keep_command,
        WATCH_COMMANDS => watch_commands,
        _ => return None,
    };
    // Otherwise `ps` would show `exe`, from `/proc/self/exe`.
    #[cfg(target_os = "linux")]
    if let Ok(name) = std::ffi::CString::new(name) {
        let _ = rustix::thread::set_name(&name);
    }
    Some(run(arguments))
}

fn keep_command(arguments: &[OsString]) -> Result<ExitCode, CommandError> {
    let args = ReaperArgs::read(arguments);
    let args = args.ok_or_else(|| invalid_arguments(KEEP_COMMAND, arguments))?;
    Ok(run_reaper(&args)?)
}

fn watch_commands(arguments: &[OsString]) -> Result<ExitCode, CommandError> {
    if !arguments.is_empty() {
        return Err(invalid_arguments(WATCH_COMMANDS, arguments));
    }
    // The watchdog must run even if logging fails.
    let _log = LogArgs::default().start_quietly();
    Ok(run_watchdog()?)
}

fn invalid_arguments(name: &'static str, arguments: &[OsString]) -> CommandError {
    CommandError::Setting {
        name,
        given: arguments.join(" ".as_ref()).to_string_lossy().into_owned(),
        allowed: "but this subcommand is for internal use only".to_owned(),
    }
}
