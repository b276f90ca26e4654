//! A child process that logs to a file and is killed on drop.

use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Overrides the binary under test.
const BINARY_VARIABLE: &str = "FERMATA_BIN";
/// How much of a log a failure message shows.
const LOG_TAIL_BYTES: usize = 4_000;

/// The binary under test: `FERMATA_BIN`, or else the `fermata` that cargo built with this executable.
///
/// # Panics
/// The binary does not exist.
#[must_use]
pub fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os(BINARY_VARIABLE).map(PathBuf::from) {
        assert!(
            path.is_file(),
            "{BINARY_VARIABLE}: {} is not a file",
            path.display()
        );
        return path;
    }
    // Cargo puts binaries in the profile's directory, and tests and examples at various depths below it.
    let executable = std::env::current_exe().expect("the path of this executable");
    let mut candidates = executable.ancestors().map(|it| it.join("fermata"));
    candidates.find(|it| it.is_file()).unwrap_or_else(|| {
        panic!(
            "no `fermata` binary above {}: run `cargo build --workspace` with the same profile, or \
             set {BINARY_VARIABLE}",
            executable.display()
        )
    })
}

/// The exit status and output of a process.
#[derive(Debug)]
pub struct Exit {
    /// The exit status.
    pub status: ExitStatus,
    /// Its stdout and stderr.
    pub output: String,
}

impl fmt::Display for Exit {
    /// Includes the end of the output, because CI does not keep the log files.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = tail(self.output.as_bytes());
        write!(formatter, "{}; its log:\n{log}", self.status)
    }
}

fn tail(bytes: &[u8]) -> String {
    let tail = &bytes[bytes.len().saturating_sub(LOG_TAIL_BYTES)..];
    String::from_utf8_lossy(tail).into_owned()
}

/// A running process, killed on drop.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command`, and appends its output to `NAME.log` in `directory`.
    #[must_use]
    pub fn start(name: &str, mut command: Command, directory: &Path) -> Self {
        let log = directory.join(format!("{name}.log"));
        let output = File::options().create(true).append(true).open(&log);
        let output = output.expect("a writable directory");
        let errors = output.try_clone().expect("a file has a second handle");
        let child = command
            .stdin(std::process::Stdio::null())
            .stdout(output)
            .stderr(errors)
            .kill_on_drop(true)
            .spawn();
        let child = child.unwrap_or_else(|error| panic!("{command:?} cannot be started: {error}"));
        Self {
            name: name.to_owned(),
            child,
            log,
        }
    }

    /// The process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id().expect("a process that was not waited for")
    }

    /// Whether the process has exited.
    pub fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends SIGKILL and waits for the exit.
    pub async fn kill(mut self) {
        self.child.kill().await.expect("a child can be killed");
    }

    /// Sends SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGTERM and waits for the exit. Panics after `deadline`.
    pub async fn stop(self, deadline: Duration) -> Exit {
        self.signal(Signal::TERM);
        self.wait_for_exit(deadline).await
    }

    /// Waits for the exit. Panics after `deadline`.
    pub async fn wait_for_exit(mut self, deadline: Duration) -> Exit {
        match timeout(deadline, self.child.wait()).await {
            Ok(status) => Exit {
                status: status.expect("a child can be waited for"),
                output: self.output(),
            },
            Err(_) => panic!(
                "{} did not exit within {deadline:?}; its log:\n{}",
                self.name,
                self.log_tail()
            ),
        }
    }

    /// The output of this process and of earlier ones with the same name.
    #[must_use]
    pub fn output(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The end of the output, for failure messages.
    #[must_use]
    pub fn log_tail(&self) -> String {
        tail(&fs::read(&self.log).unwrap_or_default())
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.id()).ok().and_then(Pid::from_raw);
        let pid = pid.expect("the id of a process is positive");
        kill_process(pid, signal).expect("a child can be signalled");
    }
}
