//! Starts helper processes by re-executing the current binary.

use std::env::current_exe;
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::backend::{Backend, backend};
use super::rlimit;

/// The internal subcommand that runs a reaper.
pub const KEEP_COMMAND: &str = "keep-command";

/// The internal subcommand that runs a watchdog.
pub const WATCH_COMMANDS: &str = "watch-commands";

/// Variables that helpers and commands do not inherit: credentials, and the socket through which
/// they could impersonate this service to systemd.
pub const PRIVATE_VARIABLES: &[&str] = &[
    "FERMATA_API_KEY",
    "FERMATA_API_KEY_FILE",
    "FERMATA_BOOTSTRAP_KEY",
    "FERMATA_BOOTSTRAP_KEY_FILE",
    "FERMATA_TLS_KEY",
    "NOTIFY_SOCKET",
    "OTEL_EXPORTER_OTLP_HEADERS",
    "OTEL_EXPORTER_OTLP_LOGS_HEADERS",
    "OTEL_EXPORTER_OTLP_METRICS_HEADERS",
    "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
];

/// The `argv[0]` of helper processes.
const PROGRAM: &str = "fermata";

/// Runs this binary with an internal subcommand.
pub(crate) fn helper(subcommand: &str) -> Command {
    let mut command = match backend() {
        // Works even if the file has since been replaced.
        Backend::Subreaper => Command::new("/proc/self/exe"),
        Backend::ProcessGroups => {
            let mut command = Command::new(current_exe().unwrap_or_else(|_| PROGRAM.into()));
            rlimit::restore_before_exec(&mut command);
            command
        }
    };
    command
        .arg0(PROGRAM)
        .arg(subcommand)
        // Shield the helper from signals to our process group, such as Ctrl-C.
        .process_group(0);
    for name in PRIVATE_VARIABLES {
        command.env_remove(name);
    }
    command
}
