//! The reaper: a command's parent process, which outlives all of its descendants.
//!
//! A process can leave its process group (`timeout`, `setsid`, job control) and lose its parent,
//! but it cannot escape the nearest subreaper. Each command therefore gets one. The reaper forwards
//! signals, kills leftover processes, and only then exits with the command's code.
//!
//! It starts the command immediately or, if created in advance, when an [`ExecRequest`] arrives.
//! Until then signals have their default effect. A reaper can also act as a [`fork`] server.
//!
//! ```text
//! worker, exec ──► keep-command ──► command ──► …
//!   │ SIGPWR: kill all      ▲                   │ orphaned
//!   └─ (also sent on death) └───────────────────┘
//! ```
//!
//! Without subreapers, it tracks the command's process [`group`] instead.
//!
//! # Caveats
//!
//! - After [`KILL_TIMEOUT`](crate::sys::procfs::KILL_TIMEOUT), the reaper abandons processes that
//!   belong to another user, are in uninterruptible sleep, or fork faster than they can be killed.
//! - If the reaper gets SIGKILL, the kernel kills only the command. The reaper's parent kills the
//!   rest.
//! - The parent-death signal fires when the parent *thread* exits, so the reaper is
//!   single-threaded.
//! - The reaper handles no signals while the command is loading from a hung file system.
//! - Processes that a service starts for the command (a container daemon, `at`, systemd) are not
//!   descendants.

pub(crate) mod args;
pub(crate) mod child;
pub(crate) mod ending;
pub(crate) mod fork;
pub(crate) mod gate;
mod group;
pub(crate) mod request;

use std::fs::File;
use std::io::{self, stdin};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{Pid, getpid, getppid};

use crate::error::Error;
use crate::sys::backend::{Backend, backend};
use crate::sys::os::{self, KILL_ALL};
use crate::sys::runtime::block_on;
use crate::sys::signals::{self, IgnoredSignals};
use crate::sys::status::shell_code;
use args::{ProcessGroup, ReaperArgs, StartMode};
use child::{Listeners, Supervised};
use fork::Role;
use request::ExecRequest;

const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the reaper and returns the command's exit code. Call it before starting any thread.
///
/// # Errors
/// The reaper cannot be set up, or the command cannot be executed.
pub fn run_reaper(args: &ReaperArgs<'_>) -> Result<ExitCode, Error> {
    let group = match args.process_group {
        ProcessGroup::New => Ok(0),
        ProcessGroup::Inherited => group_of(args.parent),
    };
    let group = group.map_err(Error::cannot("find the command's process group"))?;
    // Do as much as possible before the fork and the request, since the rest delays the job.
    let ignored = IgnoredSignals::read();
    if args.mode == StartMode::ForkServer
        && fork::serve().map_err(Error::cannot("run the fork server"))? == Role::Server
    {
        return Ok(ExitCode::SUCCESS);
    }
    attach_to_parent(args.parent).map_err(Error::cannot("supervise the command"))?;
    block_on(async {
        // Blocking is fine, as nothing else runs here. Signals keep their default action until
        // there is a command to forward them to.
        let request = match args.mode {
            StartMode::Immediate => ExecRequest::default(),
            StartMode::OnRequest | StartMode::ForkServer => {
                read_request().map_err(Error::cannot("read the exec request"))?
            }
        };
        let mut signals = Listeners::new(ignored)?;
        if backend() == Backend::ProcessGroups {
            tokio::spawn(kill_all_when_orphaned(args.parent));
        }
        let started = {
            let mut starting = std::pin::pin!(Supervised::start(args, request, group));
            tokio::select! {
                biased;
                signal = signals.interruption() => Err(signal),
                started = &mut starting => Ok(started?),
            }
        };
        let code = match started {
            Ok(child) => {
                let (status, mut termination) = child.run(&mut signals).await;
                let is_job = args.mode != StartMode::Immediate;
                if is_job {
                    termination.await_own_signal(status, &mut signals).await;
                }
                let leftovers = child
                    .clean_up(&mut termination, args.grace, &mut signals)
                    .await;
                ending::report(status, termination, leftovers, is_job)
            }
            // Interrupted while retrying the spawn.
            Err(signal) => shell_code(None, Some(signal.as_raw())),
        };
        Ok(ExitCode::from(code))
    })
}

/// Makes this process a subreaper that is signalled when its parent dies, where that is possible.
/// Fails if the parent has already exited.
fn attach_to_parent(parent: u32) -> io::Result<()> {
    if backend() == Backend::Subreaper {
        os::set_parent_death_signal(KILL_ALL)?;
        os::become_subreaper()?;
    }
    if is_child_of(parent) {
        Ok(())
    } else {
        Err(io::Error::other("the parent process has exited"))
    }
}

fn is_child_of(parent: u32) -> bool {
    getppid().is_some_and(|now| u32::try_from(now.as_raw_nonzero().get()) == Ok(parent))
}

/// Replaces the parent-death signal.
async fn kill_all_when_orphaned(parent: u32) {
    while is_child_of(parent) {
        tokio::time::sleep(PARENT_POLL_INTERVAL).await;
    }
    signals::send(getpid(), KILL_ALL);
}

fn group_of(pid: u32) -> io::Result<i32> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let group = rustix::process::getpgid(pid)?;
    Ok(group.as_raw_nonzero().get())
}

/// Unbuffered, because the bytes after the request are the command's input.
fn read_request() -> io::Result<ExecRequest> {
    ExecRequest::read_from(File::from(stdin().as_fd().try_clone_to_owned()?))
}
