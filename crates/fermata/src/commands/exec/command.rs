//! Runs a command under a permit, forwards signals to it and stops it if the permit is lost.

use std::ffi::OsString;
use std::future::pending;
use std::io::{self, IsTerminal, stdin};
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use fermata_api::jobs::Job;
use fermata_client::permit::PermitLease;
use fermata_client::{Permit, PermitStop};
use fermata_supervisor::{
    CODE_ABANDONED, ForwardedSignals, ProcessGroup, ProcessTree, StartGate, WORK_ABANDONED,
    Watchdog, exit_code, is_termination,
};
use rustix::process::Signal;
use tokio::process::Child;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use crate::error::CommandError;

/// Upper bound of [`kill_margin`].
pub(super) const KILL_MARGIN: Duration = Duration::from_secs(1);

/// How long before lease expiry the command is killed.
pub(super) fn kill_margin(lease: Duration) -> Duration {
    KILL_MARGIN.min(lease / 12)
}

#[derive(Debug)]
pub(super) struct Running {
    child: Child,
    tree: ProcessTree,
    /// Holds back a command that will get its keyboard signals from the terminal.
    gate: Option<StartGate>,
    watchdog: Watchdog,
    grace: Duration,
    kill_margin: Duration,
    kill_at: Option<Instant>,
    /// Whether the process tree has been asked to terminate.
    is_terminating: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Exit {
    /// The exit code, or 128 plus the signal number.
    pub(super) code: u8,
    /// Whether it exited with 0 but left background work, which was killed.
    pub(super) has_abandoned_work: bool,
    /// Whether it was stopped because the permit was lost or about to expire.
    pub(super) was_lost: bool,
    /// Whether a termination signal arrived, whose sender is now waiting for this process to exit.
    pub(super) was_signalled: bool,
}

impl Running {
    pub(super) fn start(
        argv: &[OsString],
        variables: &[(&str, Option<&str>)],
        permit: Option<&Permit>,
        grace: Duration,
        kill_margin: Duration,
    ) -> Result<Self, CommandError> {
        let watchdog = Watchdog::start()?;
        if permit.is_some_and(|permit| !permit.is_held()) {
            // This process was suspended after it acquired the permit.
            return Err(CommandError::PermitLost { has_run: false });
        }
        let spawn = || -> io::Result<_> {
            let place = match stdin().is_terminal() {
                true => ProcessGroup::Inherited,
                false => ProcessGroup::New,
            };
            let mut command = fermata_supervisor::command(argv, place, grace);
            set_environment(&mut command, permit.map(Permit::started_job), variables);
            let gate = match place {
                ProcessGroup::Inherited => Some(StartGate::attach(&mut command)?),
                ProcessGroup::New => None,
            };
            Ok((ProcessTree::start(command, place, &watchdog)?, gate))
        };
        let ((child, tree), gate) = spawn().map_err(CommandError::cannot("start the command"))?;
        let running = Self {
            child,
            tree,
            gate,
            watchdog,
            grace,
            kill_margin,
            kill_at: None,
            is_terminating: false,
        };
        if let Some(permit) = permit {
            running.set_deadline(permit.lease_ends());
        }
        Ok(running)
    }

    /// Sets the watchdog's deadline between our own kill time and lease expiry.
    fn set_deadline(&self, lease_ends: Instant) {
        self.tree.set_deadline(lease_ends - self.kill_margin / 2);
    }

    /// Waits for the command to exit, stopping it if necessary.
    pub(super) async fn supervise(
        mut self,
        mut permit: Option<&mut Permit>,
        signals: &mut ForwardedSignals,
    ) -> Result<Exit, CommandError> {
        let mut lease = permit.as_deref().map(Permit::lease);
        let mut was_lost = false;
        let mut was_signalled = match self.gate.take() {
            Some(gate) => gate.open(signals.interruption()).await,
            None => false,
        };
        let mut was_forwarded = false;
        let status = loop {
            let kill_at = self.kill_at;
            tokio::select! {
                status = self.child.wait() => break status,
                stop = must_stop(permit.as_deref_mut()) => {
                    was_lost |= stop != PermitStop::Cancelled;
                    self.stop(stop, lease.as_ref());
                }
                ends = renewed(lease.as_mut()) => self.set_deadline(ends),
                signal = signals.next() => {
                    if is_termination(signal) {
                        was_signalled = true;
                        was_forwarded |= self.forward(signal, was_forwarded);
                    } else if !self.is_keyboard_signal(signal) {
                        self.tree.send(signal);
                    }
                }
                () = sleep_until(kill_at.unwrap_or_else(Instant::now)), if kill_at.is_some() => {
                    self.tree.kill();
                    self.kill_at = None;
                }
            }
        };
        self.tree.finish(&status).await;
        let status = status.map_err(CommandError::cannot("wait for the command"))?;
        tokio::select! {
            had_to_kill = self.watchdog.shutdown() => was_lost |= had_to_kill,
            _ = signals.interruption() => was_signalled = true,
        }
        let has_abandoned_work = status.signal() == Some(WORK_ABANDONED.as_raw());
        Ok(Exit {
            code: if has_abandoned_work {
                CODE_ABANDONED
            } else {
                exit_code(status)
            },
            has_abandoned_work,
            was_lost,
            was_signalled,
        })
    }

    /// Whether this is a keyboard signal that the terminal also delivers to the command.
    fn is_keyboard_signal(&self, signal: Signal) -> bool {
        self.tree.shares_process_group() && matches!(signal, Signal::INT | Signal::QUIT)
    }

    /// Forwards a termination signal. Returns false for a keyboard signal, which never escalates.
    fn forward(&mut self, signal: Signal, is_second: bool) -> bool {
        if self.is_keyboard_signal(signal) {
            // The reaper knows whether the terminal delivered it. The command may survive it and
            // receive it again.
            self.tree.send(signal);
            return false;
        }
        info!(?signal, "forwarding signal");
        self.is_terminating = true;
        match is_second {
            true => self.tree.kill(),
            false => self.tree.send(signal),
        }
        true
    }

    fn stop(&mut self, stop: PermitStop, lease: Option<&PermitLease>) {
        let grace_ends = Instant::now() + self.grace;
        self.kill_at = match (stop, lease) {
            (PermitStop::Cancelled, _) => {
                warn!("job was cancelled or exceeded its time limit; stopping the command");
                Some(grace_ends)
            }
            (PermitStop::Lapsing, Some(lease)) => {
                warn!("cannot renew the permit; stopping the command");
                let last = lease.ends() - self.kill_margin;
                Some(self.kill_at.unwrap_or(grace_ends).min(grace_ends).min(last))
            }
            (PermitStop::Lapsing | PermitStop::Lost, _) => {
                warn!("permit lost; killing the command");
                return self.tree.kill();
            }
        };
        // The reaper would escalate a second SIGTERM to SIGKILL.
        if !std::mem::replace(&mut self.is_terminating, true) {
            self.tree.terminate();
        }
    }
}

async fn must_stop(permit: Option<&mut Permit>) -> PermitStop {
    match permit {
        Some(permit) => permit.must_stop().await,
        None => pending().await,
    }
}

async fn renewed(lease: Option<&mut PermitLease>) -> Instant {
    match lease {
        Some(lease) => {
            lease.renewed().await;
            lease.ends()
        }
        None => pending().await,
    }
}

/// Sets the permit's variables and the given ones. Those without a value are removed, since they
/// may come from an outer `fermata exec`.
fn set_environment(
    command: &mut tokio::process::Command,
    job: Option<&Job>,
    variables: &[(&str, Option<&str>)],
) {
    let place = job.and_then(|job| job.start_index);
    let index = place.map(|place| format!("{}.{}", place.index, place.ordinal));
    let of_permit = [
        ("FERMATA_PERMIT", job.map(|job| &*job.id)),
        ("FERMATA_PERMIT_INDEX", index.as_deref()),
    ];
    for (name, value) in of_permit.iter().chain(variables) {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
}
