//! Starts helper processes by re-executing the current binary.

use std::os::unix::process::CommandExt;
use std::process::Command;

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

/// Runs this binary with an internal subcommand, even if the file has since been replaced.
pub(crate) fn helper(subcommand: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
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
