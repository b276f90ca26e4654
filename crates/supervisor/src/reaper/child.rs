//! Spawns the reaper's command, forwards signals to it and kills its descendants.

use std::fs::File;
use std::io::{self, Write, stderr};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process_group, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};

use super::args::{ProcessGroup, ReaperArgs, StartMode};
use super::ending::Leftovers;
use super::gate;
use super::group::GuardedGroup;
use super::request::ExecRequest;
use crate::error::Error;
use crate::sys::backend::{Backend, backend};
use crate::sys::os::{self, KILL_ALL};
use crate::sys::procfs::{self, KILL_TIMEOUT, POLL_INTERVAL};
use crate::sys::signals::{
    self, ForwardedSignals, IgnoredSignals, allow_terminal_output, is_termination,
};
use crate::sys::status::{is_resource_exhaustion, shell_code};

/// Terminates a reaper that could not serve its [`ExecRequest`] because of a transient error. An
/// exit code would be indistinguishable from the command's own.
pub const SPAWN_FAILED: Signal = Signal::VTALARM;

/// Delay before signalling descendants outside the command's process group. Usually there are none,
/// and scanning `/proc` for each of a thousand terminating commands would take a minute.
const DESCENDANT_SIGNAL_DELAY: Duration = Duration::from_millis(100);

/// How long after the command's SIGTERM the reaper's may come, if a service manager sends both.
const OWN_SIGNAL_WAIT: Duration = Duration::from_millis(200);

/// How long leftover processes get to finish after a command that exited by itself. A shell does
/// not wait for `>(gzip >file)`, for example. It is short because a daemon holds the slot this long.
const LEFTOVER_GRACE: Duration = Duration::from_secs(2);

/// Rounds of killing direct children before each `/proc` scan. A process that forks and exits every
/// few milliseconds would outrun the scan.
const FAST_KILL_ROUNDS: usize = 64;

/// How long to retry a spawn that fails because resources are exhausted or the binary is being
/// written.
const START_TIME_MAX: Duration = Duration::from_secs(5);
const START_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Listeners {
    passed: ForwardedSignals,
    kill_all: unix::Signal,
    /// SIGCHLD.
    ended: unix::Signal,
}

impl Listeners {
    pub(super) fn new(ignored: IgnoredSignals) -> Result<Self, Error> {
        let listen = |kind| unix::signal(kind).map_err(Error::cannot("listen for signals"));
        Ok(Self {
            passed: ForwardedSignals::except(ignored)?,
            kill_all: listen(SignalKind::from_raw(KILL_ALL.as_raw()))?,
            ended: listen(SignalKind::child())?,
        })
    }

    /// Waits for a signal that cancels a command that has not started yet.
    pub(super) async fn interruption(&mut self) -> Signal {
        tokio::select! {
            _ = self.kill_all.recv() => Signal::KILL,
            signal = self.passed.interruption() => signal,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Termination {
    /// The command received Ctrl-C from the terminal.
    is_interrupted: bool,
    /// The tree was asked to terminate.
    pub(super) is_terminating: bool,
    pub(super) must_kill: bool,
    pending: Option<PendingSignal>,
}

impl Termination {
    /// Notices a termination signal that was sent to every process, and has reached the command first.
    pub(super) async fn await_own_signal(&mut self, status: WaitStatus, signals: &mut Listeners) {
        if self.is_terminating || self.must_kill {
            return;
        }
        let code = shell_code(status.exit_status(), status.terminating_signal());
        let pause = async {
            if code == shell_code(None, Some(Signal::TERM.as_raw())) {
                sleep(OWN_SIGNAL_WAIT).await;
            } else {
                // Any wait would delay every job. This lets the runtime read a signal that has arrived.
                yield_now().await;
            }
        };
        tokio::select! {
            biased;
            signal = signals.passed.next() => self.is_terminating = is_termination(signal),
            () = pause => {}
        }
    }

    /// Resolves when the pending signal is due.
    async fn pending_due(self) -> PendingSignal {
        match self.pending {
            Some(pending) => {
                sleep_until(pending.at).await;
                pending
            }
            None => std::future::pending().await,
        }
    }
}

/// A signal still to be sent to descendants outside the command's process group.
#[derive(Clone, Copy, Debug)]
struct PendingSignal {
    signal: Signal,
    at: Instant,
    /// Processes started at or after this clock tick are cleaning up in response to the signal, and
    /// do not get it.
    tick: u64,
}

impl PendingSignal {
    fn after(time: Duration, signal: Signal) -> Self {
        Self {
            signal,
            at: Instant::now() + time,
            tick: procfs::ticks(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    Forwarded,
    Terminal,
}

enum Reaped {
    Command(WaitStatus),
    /// Some children are still running.
    Others,
    /// No children remain.
    NoChildren,
}

#[derive(Debug)]
pub(super) struct Supervised {
    command: Pid,
    process_group: ProcessGroup,
    /// The terminal's process group, if the command started in it.
    terminal: Option<Pid>,
    /// Tracks the descendants if this process is not a subreaper.
    guarded: Option<GuardedGroup>,
}

impl Supervised {
    /// Spawns the command. Error messages become the job's output.
    pub(super) async fn start(
        args: &ReaperArgs<'_>,
        request: ExecRequest,
        group: i32,
    ) -> Result<Self, Error> {
        let mut command = Command::new(args.program);
        command.args(args.arguments);
        if args.process_group == ProcessGroup::Inherited {
            command.process_group(group);
        }
        for (name, value) in request.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        prepare(&mut command, args.process_group);
        if args.process_group == ProcessGroup::Inherited
            && let Some(socket) = gate::inherited()
        {
            gate::wait_before_exec(&mut command, socket);
        }
        let mut guarded = (backend() == Backend::ProcessGroups)
            .then(|| GuardedGroup::new(&mut command, args.process_group))
            .transpose()
            .map_err(Error::cannot("supervise the command"))?;
        let until = Instant::now() + START_TIME_MAX;
        let child = loop {
            let spawned = match (backend(), args.process_group) {
                (Backend::Subreaper, ProcessGroup::New) => os::spawn_in_session(&command),
                _ => command.spawn().map(|child| Pid::from_child(&child)),
            };
            match spawned {
                Err(error) if is_transient(&error) && Instant::now() < until => {
                    sleep(START_PAUSE).await;
                }
                spawned => break spawned,
            }
        };
        let child = child.map_err(|source| {
            let program = args.program.to_owned();
            if is_transient(&source) && args.mode != StartMode::Immediate {
                // The signal terminates this process before the caller can print the error.
                report(&format!("error: cannot execute {program:?}: {source}"));
                signals::send(getpid(), SPAWN_FAILED);
            }
            Error::Exec { program, source }
        })?;
        if let Some(guarded) = &mut guarded {
            guarded.track(child, args.process_group);
        }
        allow_terminal_output();
        release_input().map_err(Error::cannot("supervise the command"))?;
        Ok(Self {
            command: child,
            process_group: args.process_group,
            terminal: Pid::from_raw(group)
                .filter(|_| args.process_group == ProcessGroup::Inherited),
            guarded,
        })
    }

    /// Forwards signals until the command exits.
    pub(super) async fn run(&self, signals: &mut Listeners) -> (WaitStatus, Termination) {
        let mut termination = Termination::default();
        loop {
            if let Reaped::Command(status) = self.reap() {
                return (status, termination);
            }
            tokio::select! {
                _ = signals.ended.recv() => {}
                _ = signals.kill_all.recv() => {
                    // Any other descendants are killed after the command exits.
                    self.send(Signal::KILL);
                    termination.must_kill = true;
                }
                signal = signals.passed.next() => {
                    // Read the tick first: the command may start its cleanup before `forward` returns.
                    let pending = PendingSignal::after(DESCENDANT_SIGNAL_DELAY, signal);
                    match self.forward(signal) {
                        Delivery::Forwarded if is_termination(signal) => {
                            termination.is_terminating = true;
                            termination.pending = Some(pending);
                        }
                        Delivery::Forwarded => {}
                        Delivery::Terminal => termination.is_interrupted = true,
                    }
                }
                pending = termination.pending_due() => {
                    self.signal_descendants(pending);
                    termination.pending = None;
                }
            }
        }
    }

    /// Ends the supervision of a command that has exited, once its descendants are gone. Returns
    /// those that it had to kill, unless it was told to kill at once.
    pub(super) async fn clean_up(
        self,
        termination: &mut Termination,
        grace: Duration,
        signals: &mut Listeners,
    ) -> Option<Leftovers> {
        let remain =
            !termination.must_kill && self.await_leftovers(termination, grace, signals).await;
        let leftovers = remain.then(|| self.leftovers());
        if remain || termination.must_kill {
            self.kill_descendants(&mut signals.ended).await;
        }
        if let Some(guarded) = self.guarded {
            guarded.release();
        }
        leftovers
    }

    /// Waits for leftover processes, and returns whether any remain. After a termination signal they
    /// get all of `grace`, because a shell exits immediately while its children are still shutting
    /// down.
    ///
    /// The parent and the watchdog still see a running command, so they enforce the lease.
    async fn await_leftovers(
        &self,
        termination: &mut Termination,
        grace: Duration,
        signals: &mut Listeners,
    ) -> bool {
        if termination.is_interrupted && !termination.is_terminating {
            // A shell's background jobs ignore SIGINT.
            termination.is_terminating = true;
            termination.pending = Some(PendingSignal::after(Duration::ZERO, Signal::TERM));
        }
        let grace = match termination.is_terminating {
            true => grace,
            false => LEFTOVER_GRACE,
        };
        let until = Instant::now() + grace;
        let mut is_over = false;
        while self.has_leftovers() {
            if is_over || termination.must_kill {
                return true;
            }
            tokio::select! {
                // A signal to all processes also ends the leftovers, whose SIGCHLD must not hide it.
                biased;
                _ = signals.kill_all.recv() => termination.must_kill = true,
                // A termination signal ends the grace period.
                signal = signals.passed.next() => {
                    is_over = is_termination(signal);
                    termination.is_terminating |= is_over;
                }
                () = sleep_until(until) => is_over = true,
                pending = termination.pending_due() => {
                    self.signal_descendants(pending);
                    termination.pending = None;
                }
                _ = signals.ended.recv() => {}
                // Only a subreaper gets SIGCHLD for the command's orphans.
                () = sleep(POLL_INTERVAL), if self.guarded.is_some() => {}
            }
        }
        false
    }

    fn has_leftovers(&self) -> bool {
        match &self.guarded {
            Some(guarded) => guarded.has_members(),
            None => !matches!(self.reap(), Reaped::NoChildren),
        }
    }

    fn leftovers(&self) -> Leftovers {
        if self.guarded.is_some() {
            // A daemon has left the group. The names are unknown where there is no `/proc`.
            let alive = procfs::members(self.command).filter(|process| !process.is_dead);
            return Leftovers::new(alive.map(|process| process.pid), true);
        }
        let session = match self.process_group {
            ProcessGroup::New => Some(self.command.as_raw_nonzero().get()),
            ProcessGroup::Inherited => procfs::own_session(),
        };
        let mut work = procfs::descendants([getpid()], true);
        work.retain(|process| Some(process.session) == session);
        if work.is_empty() {
            Leftovers::new(procfs::own_children(), false)
        } else {
            Leftovers::new(work.iter().map(|process| process.pid), true)
        }
    }

    fn reap(&self) -> Reaped {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.command => return Reaped::Command(status),
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => return Reaped::Others,
                Err(_) => return Reaped::NoChildren,
            }
        }
    }

    /// Forwards a signal unless the terminal already delivered it.
    fn forward(&self, signal: Signal) -> Delivery {
        if signal == Signal::INT && self.is_in_terminal_group() {
            return Delivery::Terminal;
        }
        if is_termination(signal) {
            self.send(signal);
        } else {
            // Descendants might not handle this signal and would die from it.
            signals::send(self.command, signal);
        }
        Delivery::Forwarded
    }

    /// Whether the command is still in the terminal's process group. `timeout`, for example, leaves
    /// it.
    fn is_in_terminal_group(&self) -> bool {
        let group = rustix::process::getpgid(Some(self.command)).ok();
        self.terminal.is_some() && group == self.terminal
    }

    /// Signals the command, or its process group if it has its own.
    fn send(&self, signal: Signal) {
        // A suspended process handles the signal only after SIGCONT.
        for signal in [signal, Signal::CONT] {
            match self.process_group {
                // The group may be empty.
                ProcessGroup::New => drop(kill_process_group(self.command, signal)),
                ProcessGroup::Inherited => signals::send(self.command, signal),
            }
        }
    }

    /// Signals the other descendants. Nested reapers are signalled by their own parents.
    fn signal_descendants(&self, PendingSignal { signal, tick, .. }: PendingSignal) {
        if self.guarded.is_some() {
            // Without a subreaper, descendants outside the process group cannot be found.
            return;
        }
        let is_signalled = |process: &procfs::Process| match self.process_group {
            ProcessGroup::New => process.group == self.command,
            ProcessGroup::Inherited => process.pid == self.command,
        };
        let others = procfs::descendants([getpid()], false);
        let others = others.iter().filter(|process| process.started < tick);
        for process in others.filter(|process| !is_signalled(process)) {
            signals::send(process.pid, signal);
            signals::send(process.pid, Signal::CONT);
        }
    }

    async fn kill_descendants(&self, ended: &mut unix::Signal) {
        if let Some(guarded) = &self.guarded {
            if !guarded.kill().await {
                report("fermata: cannot kill the processes that the command started");
            }
            return;
        }
        let until = Instant::now() + KILL_TIMEOUT;
        loop {
            for _ in 0..FAST_KILL_ROUNDS {
                if matches!(self.reap(), Reaped::NoChildren) {
                    return;
                }
                procfs::kill_own_children();
            }
            // Kill individually, since the process group id may have been reused.
            let left = procfs::kill_descendants([getpid()]);
            if Instant::now() >= until {
                report(&format!(
                    "fermata: cannot kill {left} processes that the command started"
                ));
                return;
            }
            tokio::select! {
                _ = ended.recv() => {}
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }
}

/// Writes a line to stderr unless it stays full, because a blocked reaper would hold the slot.
fn report(line: &str) {
    try_report(line);
}

/// Like [`report`], and returns whether it wrote the line.
pub(super) fn try_report(line: &str) -> bool {
    let mut output = stderr();
    let timeout = Timespec {
        tv_sec: 1,
        tv_nsec: 0,
    };
    let ready = retry_on_intr(|| poll(&mut [PollFd::new(&output, PollFlags::OUT)], Some(&timeout)));
    ready == Ok(1) && output.write_all(format!("{line}\n").as_bytes()).is_ok()
}

fn is_transient(error: &io::Error) -> bool {
    is_resource_exhaustion(error) || error.kind() == io::ErrorKind::ExecutableFileBusy
}

/// Leaves the command as the only reader of stdin, so that the writer notices when it closes.
fn release_input() -> io::Result<()> {
    let nothing = File::open("/dev/null")?;
    Ok(rustix::stdio::dup2_stdin(nothing)?)
}

/// Does for [`Command::spawn`] what [`os::spawn_in_session`] does by itself. A command with its own process group also
/// gets its own session: in the terminal's session, a prompt would silently suspend it forever.
#[expect(
    unsafe_code,
    reason = "must run between fork and exec; a wrapper binary would add 1.5 ms to each start"
)]
fn prepare(command: &mut Command, process_group: ProcessGroup) {
    let reaper = getpid();
    let is_subreaper = backend() == Backend::Subreaper;
    // SAFETY: the closure runs after fork, where it must not allocate or lock. It only makes system
    // calls, and its errors are plain error numbers.
    unsafe {
        command.pre_exec(move || {
            if is_subreaper {
                return os::tie_to_reaper(reaper);
            }
            if process_group == ProcessGroup::New {
                rustix::process::setsid()?;
            }
            if rustix::process::getppid() == Some(reaper) {
                Ok(())
            } else {
                Err(Errno::SRCH.into())
            }
        });
    }
}
