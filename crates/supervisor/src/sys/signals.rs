//! Sends signals, and listens for shutdown signals and for signals to forward to a command.
//!
//! The first SIGTERM, SIGINT or SIGHUP requests a graceful shutdown, and the second forces it.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{Signal as Listening, SignalKind, signal};
use tracing::warn;

use crate::error::Error;

/// Signals this close together count as one. `timeout` signals its command and then, milliseconds
/// later, the command's process group.
const DEBOUNCE: Duration = Duration::from_millis(200);
const TERMINATION: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::HUP];
/// Signals whose meaning is up to the command and which never escalate. For example, a JVM dumps
/// its threads on SIGQUIT.
const PASSTHROUGH: [Signal; 3] = [Signal::QUIT, Signal::USR1, Signal::USR2];

/// Whether this is SIGTERM, SIGINT or SIGHUP.
pub fn is_termination(signal: Signal) -> bool {
    TERMINATION.contains(&signal)
}

/// Signals a process, unless it no longer exists.
pub(crate) fn send(pid: Pid, signal: Signal) {
    match kill_process(pid, signal) {
        Ok(()) | Err(Errno::SRCH) => {}
        Err(error) => warn!(%error, ?pid, ?signal, "cannot signal process"),
    }
}

#[derive(Debug, Default)]
struct Debouncer {
    received_at: Option<Instant>,
}

impl Debouncer {
    fn is_duplicate(&mut self) -> bool {
        let is_duplicate = self.received_at.is_some_and(|at| at.elapsed() < DEBOUNCE);
        if !is_duplicate {
            self.received_at = Some(Instant::now());
        }
        is_duplicate
    }
}

/// A listener for SIGTERM, SIGINT and SIGHUP.
#[derive(Debug)]
pub struct ShutdownSignals(ForwardedSignals);

impl ShutdownSignals {
    /// Installs the handlers. An ignored SIGHUP stays ignored. Requires a Tokio runtime.
    pub fn new() -> Result<Self, Error> {
        let ignored = IgnoredSignals(IgnoredSignals::read().0 & mask(Signal::HUP));
        ForwardedSignals::listen(TERMINATION, ignored).map(Self)
    }

    /// Like [`Self::new`], for a process that handles SIGHUP itself.
    pub fn except_hangup() -> Result<Self, Error> {
        ForwardedSignals::listen([Signal::TERM, Signal::INT], IgnoredSignals(0)).map(Self)
    }

    /// Waits for a signal and returns its name. Cancel safe.
    pub async fn next(&mut self) -> &'static str {
        match self.0.next().await {
            Signal::TERM => "SIGTERM",
            Signal::INT => "SIGINT",
            _ => "SIGHUP",
        }
    }
}

/// A listener for signals to forward to a command. Signals ignored at startup, as under `nohup`,
/// stay ignored, also by the command.
#[derive(Debug)]
pub struct ForwardedSignals {
    listening: Vec<(Signal, Listening)>,
    debouncer: Debouncer,
}

impl ForwardedSignals {
    /// Installs the handlers. Requires a Tokio runtime.
    pub fn new() -> Result<Self, Error> {
        Self::except(IgnoredSignals::read())
    }

    /// Like [`Self::new`], with a mask that was read earlier.
    pub(crate) fn except(ignored: IgnoredSignals) -> Result<Self, Error> {
        Self::listen(TERMINATION.into_iter().chain(PASSTHROUGH), ignored)
    }

    fn listen(
        signals: impl IntoIterator<Item = Signal>,
        ignored: IgnoredSignals,
    ) -> Result<Self, Error> {
        let listening = signals
            .into_iter()
            .filter(|number| ignored.0 & mask(*number) == 0)
            .map(|number| Ok((number, signal(SignalKind::from_raw(number.as_raw()))?)))
            .collect::<io::Result<_>>();
        Ok(Self {
            listening: listening.map_err(Error::cannot("listen for signals"))?,
            debouncer: Debouncer::default(),
        })
    }

    /// Waits for a signal that should end this process while no command is running. Cancel safe.
    pub async fn interruption(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if is_termination(signal) || signal == Signal::QUIT {
                return signal;
            }
        }
    }

    /// Waits for the next signal. Cancel safe.
    pub async fn next(&mut self) -> Signal {
        loop {
            let signal = poll_fn(|context| {
                let received = self.listening.iter_mut().find_map(|(number, listening)| {
                    matches!(listening.poll_recv(context), Poll::Ready(Some(()))).then_some(*number)
                });
                received.map_or(Poll::Pending, Poll::Ready)
            });
            let signal = signal.await;
            if !is_termination(signal) || !self.debouncer.is_duplicate() {
                return signal;
            }
        }
    }
}

fn mask(number: Signal) -> u64 {
    1 << (number.as_raw() - 1)
}

/// The mask of signals that were ignored at startup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IgnoredSignals(u64);

impl IgnoredSignals {
    pub(crate) fn read() -> Self {
        let handled = TERMINATION.into_iter().chain(PASSTHROUGH);
        Self(
            handled
                .filter(|signal| is_ignored(signal.as_raw()))
                .map(mask)
                .sum(),
        )
    }
}

#[expect(unsafe_code, reason = "no safe API reads a signal's disposition")]
pub(super) fn is_ignored(signal: std::ffi::c_int) -> bool {
    // SAFETY: without a new action, the call only fills in the current one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Unblocks all signals and restores the default for SIGCHLD, since a parent can leak either
/// setting to its children. Call it before starting any thread.
#[expect(
    unsafe_code,
    reason = "no safe API resets inherited signal state, and a missed SIGCHLD would hold a slot forever"
)]
pub fn reset_signals() {
    // SAFETY: `sigemptyset` initializes the set before it is read. No handler is installed, and no
    // other thread exists yet.
    unsafe {
        let mut none = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
    }
}

/// Lets a background process write to a terminal in `tostop` mode, which would otherwise suspend
/// it. Children inherit this, so call it after spawning them.
#[expect(
    unsafe_code,
    reason = "no safe API ignores a signal, and a handler would restart the write"
)]
pub(crate) fn allow_terminal_output() {
    // SAFETY: no handler is installed.
    unsafe { libc::signal(libc::SIGTTOU, libc::SIG_IGN) };
}
