//! A handle for signalling a command and all its descendants.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::watchdog::Watchdog;
use crate::reaper::args::ProcessGroup;
use crate::reaper::ending::WORK_ABANDONED;
use crate::sys::backend::{Backend, backend};
use crate::sys::os::KILL_ALL;
use crate::sys::{rlimit, signals};

/// A command and its descendants, held by a reaper and registered with a watchdog. Dropping it
/// kills them all.
#[derive(Debug)]
pub struct ProcessTree {
    reaper: Pid,
    process_group: ProcessGroup,
    is_over: bool,
    watchdog: Watchdog,
}

impl ProcessTree {
    /// Spawns a reaper built by [`command`](crate::command).
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn start(
        mut reaper: Command,
        process_group: ProcessGroup,
        watchdog: &Watchdog,
    ) -> io::Result<(Child, Self)> {
        let child = reaper.spawn()?;
        let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
        let reaper = pid.and_then(Pid::from_raw).ok_or(io::ErrorKind::NotFound)?;
        rlimit::restore_for_child(reaper);
        Ok((child, Self::of(reaper, process_group, watchdog)))
    }

    /// Registers a reaper that is already running.
    pub(super) fn of(reaper: Pid, process_group: ProcessGroup, watchdog: &Watchdog) -> Self {
        watchdog.register(reaper, None);
        Self {
            reaper,
            process_group,
            is_over: false,
            watchdog: watchdog.clone(),
        }
    }

    /// Sets or replaces the time at which the watchdog kills the tree.
    pub fn set_deadline(&self, end: Instant) {
        self.watchdog.register(self.reaper, Some(end));
    }

    /// Whether the command was started in the caller's process group.
    pub fn shares_process_group(&self) -> bool {
        self.process_group == ProcessGroup::Inherited
    }

    /// Sends a signal for the reaper to forward.
    pub fn send(&self, signal: Signal) {
        signals::send(self.reaper, signal);
        // The reaper may have been suspended.
        signals::send(self.reaper, Signal::CONT);
    }

    /// Sends SIGTERM to the tree.
    pub fn terminate(&self) {
        self.send(Signal::TERM);
    }

    /// Sends SIGKILL to the tree.
    pub fn kill(&self) {
        self.send(KILL_ALL);
    }

    /// Cleans up after the reaper has exited. If it died from a signal, kills the orphans that it
    /// left.
    pub async fn finish(mut self, reaper: &io::Result<ExitStatus>) {
        self.is_over = true;
        self.watchdog.forget(self.reaper);
        if backend() == Backend::ProcessGroups {
            // This process adopts no orphans. The guard of a killed reaper kills them.
            return;
        }
        let is_own = |signal| signal == WORK_ABANDONED.as_raw();
        let ended_by_itself = matches!(reaper, Ok(status) if status.signal().is_none_or(is_own));
        let children = self.watchdog.children();
        if ended_by_itself {
            children.reap_orphans();
        } else {
            children.kill_orphans().await;
        }
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if !self.is_over {
            self.kill();
            // Nothing waits for the reaper now, so the watchdog enforces the kill.
            self.watchdog.kill_now(self.reaper);
        }
    }
}
