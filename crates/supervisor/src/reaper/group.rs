//! Tracks a command's descendants by its process group, where there are no subreapers.
//!
//! There is no parent-death signal either. A *guard*, a shell that reads a pipe from the reaper,
//! takes its place: it kills the group if the reaper dies.
//!
//! # Caveats
//!
//! - A descendant that leaves the group (`setsid`, `timeout`, job control) is never signalled, and
//!   does not fail a command that it outlives.
//! - A command in the terminal's process group has no group of its own, so only the command itself
//!   is signalled.
//! - Nothing waits for the guard, so a killed reaper's slot may be free a moment before its command
//!   has died.

use std::io::{self, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::time::{Instant, sleep};

use super::args::ProcessGroup;
use crate::sys::procfs::{self, KILL_TIMEOUT, POLL_INTERVAL};

/// When the pipe closes, passes its last line to `kill`, unless that line is empty.
const GUARD_SCRIPT: &str = r#"
while read -r line; do target=$line; done
[ -z "$target" ] || kill -s KILL -- "$target"
"#;
/// A sign, a pid and a newline.
const LINE_BYTES_MAX: usize = 12;

#[derive(Debug)]
pub(super) struct GuardedGroup {
    guard: Child,
    input: PipeWriter,
    /// `None` if the command has no group of its own, or has not started.
    id: Option<Pid>,
}

impl GuardedGroup {
    /// Starts the guard of a command that is about to be spawned.
    pub(super) fn new(command: &mut Command, process_group: ProcessGroup) -> io::Result<Self> {
        let (lines, input) = io::pipe()?;
        let guard = Command::new("/bin/sh")
            .args(["-c", GUARD_SCRIPT])
            .env_clear()
            .stdin(lines)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        announce_before_exec(command, input.try_clone()?, process_group);
        Ok(Self {
            guard,
            input,
            id: None,
        })
    }

    pub(super) fn track(&mut self, command: Pid, process_group: ProcessGroup) {
        self.id = (process_group == ProcessGroup::New).then_some(command);
    }

    /// Whether a live process that can be signalled remains.
    pub(super) fn has_members(&self) -> bool {
        // Unlike macOS, Linux counts zombies, and init may take seconds to reap an orphan.
        self.id
            .is_some_and(|id| test_kill_process_group(id).is_ok() && !procfs::has_only_zombies(id))
    }

    /// Kills the members. Returns false if some remain after [`KILL_TIMEOUT`].
    pub(super) async fn kill(&self) -> bool {
        let until = Instant::now() + KILL_TIMEOUT;
        // The id cannot be reused until the group is empty, which ends the loop.
        while self
            .id
            .is_some_and(|id| kill_process_group(id, Signal::KILL).is_ok())
            && self.has_members()
        {
            if Instant::now() >= until {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Lets the guard exit without killing anything, since the id may soon be reused.
    pub(super) fn release(mut self) {
        // The guard may have been killed.
        let _ = self.input.write_all(b"\n");
        drop(self.input);
        let _ = self.guard.wait();
    }
}

/// Makes the command itself tell the guard what to kill, so that it never runs unguarded.
#[expect(unsafe_code, reason = "must run between fork and exec")]
fn announce_before_exec(command: &mut Command, mut guard: PipeWriter, process_group: ProcessGroup) {
    let sign = match process_group {
        ProcessGroup::New => "-",
        ProcessGroup::Inherited => "",
    };
    // SAFETY: the closure formats on its own stack and makes system calls. It does not allocate or
    // lock.
    unsafe {
        command.pre_exec(move || {
            let mut line = [0; LINE_BYTES_MAX];
            let mut rest = &mut line[..];
            writeln!(rest, "{sign}{}", std::process::id())?;
            let length = LINE_BYTES_MAX - rest.len();
            guard.write_all(&line[..length])
        });
    }
}
