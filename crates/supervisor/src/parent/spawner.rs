//! Creates reapers for repeated runs of one command, and keeps a spare one ready.
//!
//! Creating a process takes longer than confirming a job, so one reaper and its pipes are created
//! in advance. It belongs to no job until it receives an exec request. There is only one spare, so
//! the other jobs of a burst wait for their processes.

use std::ffi::OsString;
use std::io::{self, PipeReader, PipeWriter, pipe};
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::process::Child;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::fork_server::{ForkServer, Forked};
use super::tree::ProcessTree;
use super::watchdog::Watchdog;
use crate::error::Error;
use crate::reaper::args::{ProcessGroup, waiting_command};
use crate::sys::lookup::check_executable;

/// A failed fork server is replaced. After this many consecutive failures, forking is assumed to be
/// forbidden.
const FORK_FAILURES_MAX: usize = 10;

/// A reaper that is waiting for its [`ExecRequest`](crate::ExecRequest).
#[derive(Debug)]
pub struct Process {
    /// The process to wait for.
    pub reaper: Reaper,
    /// The handle for signalling the command.
    pub tree: ProcessTree,
    /// Takes the exec request, then the command's stdin.
    pub input: Sender,
    /// The combined stdout and stderr.
    pub output: Receiver,
}

/// A handle for awaiting a reaper's exit.
#[derive(Debug)]
pub struct Reaper(Origin);

#[derive(Debug)]
enum Origin {
    Forked(Forked),
    Spawned(Child),
    Reaped(ExitStatus),
}

impl Reaper {
    /// Waits for the exit. Cancel safe.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        match &mut self.0 {
            Origin::Forked(fork) => fork.wait().await,
            Origin::Spawned(child) => child.wait().await,
            Origin::Reaped(status) => Ok(*status),
        }
    }

    /// Whether it has exited. [`Self::wait`] still returns its status.
    pub fn has_ended(&mut self) -> bool {
        let ended = match &mut self.0 {
            Origin::Forked(fork) => fork.try_wait(),
            Origin::Spawned(child) => child.try_wait(),
            Origin::Reaped(_) => return true,
        };
        if let Ok(Some(status)) = ended {
            self.0 = Origin::Reaped(status);
        }
        !matches!(ended, Ok(None))
    }
}

/// The parent's ends of the pipes.
struct Pipes {
    input: Sender,
    output: Receiver,
}

struct ChildPipes {
    input: PipeReader,
    /// Shared by stdout and stderr, to preserve their order.
    output: PipeWriter,
}

impl Pipes {
    fn make() -> io::Result<(Self, ChildPipes)> {
        let (read, input) = pipe()?;
        let (output, write) = pipe()?;
        let ours = Self {
            input: Sender::from_owned_fd(input.into())?,
            output: Receiver::from_owned_fd(output.into())?,
        };
        let theirs = ChildPipes {
            input: read,
            output: write,
        };
        Ok((ours, theirs))
    }

    fn process(self, reaper: Reaper, tree: ProcessTree) -> Process {
        Process {
            reaper,
            tree,
            input: self.input,
            output: self.output,
        }
    }
}

/// Creates the processes for one command, at most one of them in advance.
#[derive(Debug)]
pub struct Spawner {
    command: Vec<OsString>,
    grace: Duration,
    watchdog: Watchdog,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The spare process and its creation time.
    spare: Option<(Process, Instant)>,
    fork_server: Option<ForkServer>,
    /// Consecutive failures.
    fork_failures: usize,
}

impl Spawner {
    /// Creates a spawner without starting a process.
    pub fn new(command: Vec<OsString>, grace: Duration, watchdog: Watchdog) -> Self {
        Self {
            command,
            grace,
            watchdog,
            state: Mutex::default(),
        }
    }

    /// Checks the command again.
    ///
    /// # Errors
    /// It is missing or not executable.
    pub fn check_executable(&self) -> Result<(), Error> {
        check_executable(&self.command)
    }

    /// The time between SIGTERM and SIGKILL.
    pub fn grace(&self) -> Duration {
        self.grace
    }

    /// The watchdog that the processes are registered with.
    pub fn watchdog(&self) -> &Watchdog {
        &self.watchdog
    }

    /// Returns the spare process or creates one. Requires a Tokio runtime.
    pub fn take(&self) -> io::Result<Process> {
        let mut state = self.state();
        let spare = state.spare.take();
        // When the deadline expires, the watchdog kills the spare too, but it may not have done so yet.
        let spare = spare.and_then(|(mut spare, made_at)| {
            let is_usable = !spare.reaper.has_ended() && !self.watchdog.has_expired_since(made_at);
            is_usable.then_some(spare)
        });
        match spare {
            Some(process) => Ok(process),
            None => self.make(&mut state),
        }
    }

    /// Creates a spare process if there is none. Requires a Tokio runtime.
    pub fn prepare(&self) {
        let mut state = self.state();
        if state.spare.is_none() {
            let made_at = Instant::now();
            let process = self.make(&mut state).map(|process| (process, made_at));
            state.spare = process
                .inspect_err(|error| warn!(%error, "cannot create a spare process"))
                .ok();
        }
    }

    fn make(&self, state: &mut State) -> io::Result<Process> {
        let (ours, theirs) = Pipes::make()?;
        if let Some(fork) = self.fork(state, &theirs) {
            let tree = ProcessTree::of(fork.pid(), ProcessGroup::New, &self.watchdog);
            return Ok(ours.process(Reaper(Origin::Forked(fork)), tree));
        }
        // A fork may exist although the request failed. Closing its input makes it exit.
        drop(ours);
        let (ours, theirs) = Pipes::make()?;
        let mut command = waiting_command(&self.command, self.grace);
        command
            .stdin(theirs.input)
            .stdout(theirs.output.try_clone()?)
            .stderr(theirs.output);
        let (child, tree) = ProcessTree::start(command, ProcessGroup::New, &self.watchdog)?;
        Ok(ours.process(Reaper(Origin::Spawned(child)), tree))
    }

    /// Forks a reaper, starting the fork server if necessary.
    fn fork(&self, state: &mut State, ends: &ChildPipes) -> Option<Forked> {
        if state.fork_server.is_none() && state.fork_failures < FORK_FAILURES_MAX {
            let fork_server = ForkServer::start(&self.command, self.grace, &self.watchdog);
            state.fork_server = fork_server
                .inspect_err(|error| debug!(%error, "fork server unavailable; spawning directly"))
                .ok();
        }
        match state.fork_server.as_mut()?.fork(&ends.input, &ends.output) {
            Ok(fork) => {
                state.fork_failures = 0;
                Some(fork)
            }
            Err(error) => {
                warn!(%error, "fork server failed; spawning directly");
                state.fork_failures += 1;
                if let Some(fork_server) = state.fork_server.take() {
                    fork_server.end(&self.watchdog);
                }
                None
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
