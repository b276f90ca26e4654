//! Kills the processes left behind by a killed reaper.
//!
//! The kernel kills only the command. Its descendants are reparented to this process, which is also
//! a subreaper and kills them before it reports the command's result.
//!
//! # Caveats
//!
//! - If this process is killed together with the reaper, the orphans keep running.
//! - Processes that cannot be signalled are abandoned after [`KILL_TIMEOUT`].
//! - Any child that is neither registered in [`Children`] nor inherited counts as an orphan, so
//!   this process must not spawn others. As PID 1 of a container it also adopts unrelated orphans,
//!   and kills them the next time a reaper is killed.

use std::collections::HashSet;
use std::process::Child;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, waitid, waitpid};
use tokio::time::{Instant, sleep};
use tracing::error;

use crate::sys::procfs::{self, KILL_TIMEOUT, POLL_INTERVAL, Process};
use crate::sys::signals;

/// Minimum interval between scans for exited orphans. A scan reads all of `/proc`, which is too
/// slow to repeat for each of a thousand commands that exit together.
const REAP_EVERY: Duration = Duration::from_secs(1);

/// Checks for a zombie child without reaping it.
const DEAD: WaitIdOptions = WaitIdOptions::EXITED
    .union(WaitIdOptions::NOHANG)
    .union(WaitIdOptions::NOWAIT);

/// The children that this process spawned and waits for elsewhere.
#[derive(Clone, Debug)]
pub(super) struct Children(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    children: HashSet<Pid>,
    /// Children from before this process called exec (`helper & exec fermata worker …`).
    inherited: HashSet<Pid>,
    reaped_at: Option<Instant>,
}

impl Children {
    /// Records existing children as inherited, so that they are never killed.
    pub(super) fn new() -> Self {
        let mut state = State::default();
        // Usually there are none, and scanning `/proc` would delay the command.
        if !matches!(waitid(WaitId::All, DEAD), Err(Errno::CHILD)) {
            let inherited = procfs::children(getpid()).into_iter();
            state.inherited = inherited.map(|child| child.pid).collect();
        }
        Self(Arc::new(Mutex::new(state)))
    }

    pub(super) fn add(&self, child: Pid) {
        self.lock().children.insert(child);
    }

    pub(super) fn remove(&self, child: Pid) {
        self.lock().children.remove(&child);
    }

    pub(super) fn add_helper(&self, helper: &Child) {
        self.add(Pid::from_child(helper));
    }

    pub(super) fn kill_helper(&self, helper: &mut Child) {
        let _ = helper.kill();
        let _ = helper.wait();
        self.remove(Pid::from_child(helper));
    }

    /// Kills all adopted orphans and their descendants.
    pub(super) async fn kill_orphans(&self) {
        let until = Instant::now() + KILL_TIMEOUT;
        loop {
            let left = self.live_orphans();
            if left.is_empty() {
                return;
            }
            if Instant::now() >= until {
                error!(
                    left = left.len(),
                    "cannot kill a command's orphaned processes"
                );
                return;
            }
            procfs::kill_descendants(left.iter().copied());
            for orphan in left {
                signals::send(orphan, Signal::KILL);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Reaps orphans that a reaper could not kill and that have since exited. Within [`REAP_EVERY`]
    /// of the last scan, they are left until the next command exits.
    pub(super) fn reap_orphans(&self) {
        let now = Instant::now();
        let reaped_at = self.lock().reaped_at;
        if reaped_at.is_some_and(|at| now < at + REAP_EVERY) {
            return;
        }
        // Skip the scan unless there is a zombie.
        if matches!(waitid(WaitId::All, DEAD), Ok(Some(_))) {
            self.lock().reaped_at = Some(now);
            self.live_orphans();
        }
    }

    /// Reaps dead orphans and returns the live ones.
    fn live_orphans(&self) -> Vec<Pid> {
        let children = self.lock().children.clone();
        let orphans = procfs::children(getpid()).into_iter();
        let orphans = orphans.filter(|child| !children.contains(&child.pid));
        let (dead, left): (Vec<Process>, Vec<Process>) = orphans.partition(|child| child.is_dead);
        let inherited = &mut self.lock().inherited;
        for orphan in dead {
            let _ = waitpid(Some(orphan.pid), WaitOptions::NOHANG);
            // An orphan may reuse the pid.
            inherited.remove(&orphan.pid);
        }
        let left = left.into_iter().map(|orphan| orphan.pid);
        left.filter(|orphan| !inherited.contains(orphan)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
