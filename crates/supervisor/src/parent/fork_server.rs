//! Creates reapers through a fork server, which is much faster than spawning them.
//!
//! Loading and linking the binary would dominate a job's start latency. A worker therefore starts
//! one reaper that forks on request ([`crate::reaper::fork`]). Each fork is an ordinary reaper
//! whose parent is the worker.
//!
//! ```text
//! worker ──► keep-command (fork server): receives descriptors, returns a pid
//!    └─────► keep-command (fork) ──► command ──► …
//! ```
//!
//! # Caveats
//!
//! - Forks have the environment and resource limits from when the fork server started, except for
//!   the open file limit, which is the worker's original one.
//! - If a sandbox forbids the fork, reapers are spawned normally. So is the next reaper after the
//!   fork server is killed.

use std::ffi::OsString;
use std::io::{self, IoSlice, Read, pipe};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use rustix::cmsg_space;
use rustix::io::retry_on_intr;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, sendmsg};
use rustix::process::{Pid, WaitOptions, WaitStatus, waitpid};
use tokio::net::unix::pipe::Receiver;

use super::watchdog::Watchdog;
use crate::reaper::args::fork_server_command;
use crate::reaper::fork::{DESCRIPTORS, FORK_FAILED, REQUEST};
use crate::sys::backend::{Backend, backend};
use crate::sys::{os, rlimit};

/// A fork server that takes longer is assumed to be suspended.
const FORK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct ForkServer {
    process: Child,
    requests: UnixStream,
}

/// A reaper created by the fork server.
#[derive(Debug)]
pub(crate) struct Forked {
    pid: Pid,
    /// Never written to. Reaches EOF when the process exits.
    exit_pipe: Receiver,
}

impl ForkServer {
    /// Starts a fork server for this command. Fails on unsupported platforms.
    pub(crate) fn start(
        argv: &[OsString],
        grace: Duration,
        watchdog: &Watchdog,
    ) -> io::Result<Self> {
        if backend() != Backend::Subreaper || !os::CAN_FORK_SIBLING {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (requests, socket) = UnixStream::pair()?;
        requests.set_read_timeout(Some(FORK_TIMEOUT))?;
        let process = fork_server_command(argv, grace)
            .stdin(OwnedFd::from(socket))
            .stdout(Stdio::null())
            .spawn()?;
        watchdog.children().add_helper(&process);
        rlimit::restore_for_child(Pid::from_child(&process));
        Ok(Self { process, requests })
    }

    /// Forks a reaper with this input and output. Requires a Tokio runtime. After an error, the
    /// fork server is unusable.
    pub(crate) fn fork(&mut self, input: &impl AsFd, output: &impl AsFd) -> io::Result<Forked> {
        let (exit_pipe, end) = pipe()?;
        let descriptors: [_; DESCRIPTORS] = [input.as_fd(), output.as_fd(), end.as_fd()];
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(DESCRIPTORS))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
        let request = [IoSlice::new(&REQUEST)];
        sendmsg(
            &self.requests,
            &request,
            &mut ancillary,
            os::SEND_WITHOUT_SIGPIPE,
        )?;
        let mut response = [0; size_of::<i32>()];
        self.requests.read_exact(&mut response)?;
        let pid = i32::from_le_bytes(response);
        let pid = Some(pid).filter(|pid| *pid != FORK_FAILED);
        let fork_failed =
            || io::Error::other("fork failed; the process limit may have been reached");
        let pid = pid.and_then(Pid::from_raw).ok_or_else(fork_failed)?;
        let exit_pipe = Receiver::from_owned_fd(exit_pipe.into())?;
        Ok(Forked { pid, exit_pipe })
    }

    /// Kills the fork server, but not its forks.
    pub(crate) fn end(mut self, watchdog: &Watchdog) {
        watchdog.children().kill_helper(&mut self.process);
    }
}

impl Forked {
    pub(crate) fn pid(&self) -> Pid {
        self.pid
    }

    /// Waits for the exit. Cancel safe. Fails if the process was already reaped.
    pub(crate) async fn wait(&self) -> io::Result<ExitStatus> {
        self.exit_pipe.readable().await?;
        // Blocks only briefly: descriptors close just before the process becomes waitable.
        let ended = retry_on_intr(|| waitpid(Some(self.pid), WaitOptions::empty()))?;
        ended.map(exit_status).ok_or(io::ErrorKind::NotFound.into())
    }

    /// Returns `None` while the process runs. Fails if it was already reaped.
    pub(crate) fn try_wait(&self) -> io::Result<Option<ExitStatus>> {
        let ended = waitpid(Some(self.pid), WaitOptions::NOHANG)?;
        Ok(ended.map(exit_status))
    }
}

fn exit_status((_, status): (Pid, WaitStatus)) -> ExitStatus {
    ExitStatus::from_raw(status.as_raw())
}
