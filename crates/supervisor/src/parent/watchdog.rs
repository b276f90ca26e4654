//! Starts the watchdog, sends it deadlines and replaces it if it fails.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::io::ioctl_fionbio;
use rustix::process::Pid;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout};
use tracing::{error, info, warn};

use super::orphans::Children;
use crate::error::Error;
use crate::sys::backend::{Backend, backend};
use crate::sys::os::become_subreaper;
use crate::sys::reexec::{WATCH_COMMANDS, helper};
use crate::watchdog::protocol::{CODE_KILLED, Lifetime, Message, raw_pid};

/// How long to wait for the watchdog to exit. It may have been suspended.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to the watchdog process, which kills commands if this process cannot.
#[derive(Clone, Debug)]
pub struct Watchdog {
    connection: Arc<Mutex<Connection>>,
    deadline: Arc<Mutex<SharedDeadline>>,
    /// The helper processes and the registered reapers.
    children: Children,
}

/// The deadline of all commands that have none of their own.
#[derive(Debug, Default)]
struct SharedDeadline {
    end: Option<Instant>,
    /// When a deadline that had already passed was last replaced.
    expired_until: Option<Instant>,
}

impl SharedDeadline {
    fn set(&mut self, end: Instant, now: Instant) {
        if self.was_expired_between(now, now) {
            self.expired_until = Some(now);
        }
        self.end = Some(end);
    }

    fn was_expired_between(&self, since: Instant, now: Instant) -> bool {
        self.end.is_some_and(|end| end <= now) || self.expired_until > Some(since)
    }
}

impl Watchdog {
    /// Spawns a watchdog and, on Linux, makes this process a subreaper.
    ///
    /// # Errors
    /// Either step fails.
    pub fn start() -> Result<Self, Error> {
        let children = Children::new();
        let sent = BTreeMap::new();
        if backend() == Backend::Subreaper {
            become_subreaper().map_err(Error::cannot("start the watchdog"))?;
        }
        let process = spawn(&children, &sent).map_err(Error::cannot("start the watchdog"))?;
        Ok(Self {
            connection: Arc::new(Mutex::new(Connection { process, sent })),
            deadline: Arc::default(),
            children,
        })
    }

    /// Sets or replaces the deadline for all commands that have none of their own.
    pub fn set_deadline(&self, end: Instant) {
        self.deadline().set(end, Instant::now());
        self.send(Message {
            target: None,
            lifetime: Lifetime::until(end),
        });
    }

    /// Whether the shared deadline has passed, in which case the watchdog kills those commands.
    pub fn is_expired(&self) -> bool {
        self.has_expired_since(Instant::now())
    }

    /// Like [`Self::is_expired`], but also if a new deadline has replaced the expired one since then.
    pub fn has_expired_since(&self, since: Instant) -> bool {
        self.deadline().was_expired_between(since, Instant::now())
    }

    /// Registers a command or updates its deadline. With `None` it may run as long as this process.
    pub(super) fn register(&self, target: Pid, until: Option<Instant>) {
        self.children.add(target);
        let lifetime = until.map_or(Lifetime::WithParent, Lifetime::until);
        let target = Some(target);
        self.send(Message { target, lifetime });
    }

    /// Has the watchdog kill a command, without waiting.
    pub(super) fn kill_now(&self, target: Pid) {
        self.register(target, Some(Instant::now()));
        self.children.remove(target);
        // The pid may be reused before a replacement watchdog starts.
        self.lock().sent.remove(&raw_pid(target));
    }

    pub(super) fn forget(&self, target: Pid) {
        self.children.remove(target);
        let (target, lifetime) = (Some(target), Lifetime::Exited);
        self.send(Message { target, lifetime });
    }

    pub(super) fn children(&self) -> &Children {
        &self.children
    }

    /// Shuts the watchdog down after all commands have exited. Returns whether it had to kill any.
    pub async fn shutdown(self) -> bool {
        let ended = async {
            let mut ended = signal(SignalKind::child())?;
            // Closing the pipe tells it to exit.
            self.lock().process.stdin = None;
            loop {
                if let Some(status) = self.lock().process.try_wait()? {
                    return io::Result::Ok(status);
                }
                ended.recv().await;
            }
        };
        match timeout(EXIT_TIMEOUT, ended).await {
            Ok(Ok(status)) => status.code() == Some(CODE_KILLED.into()),
            Ok(Err(error)) => {
                warn!(%error, "cannot wait for the watchdog");
                false
            }
            Err(_) => {
                warn!("watchdog did not exit; killing it");
                let _ = self.lock().process.kill();
                false
            }
        }
    }

    fn send(&self, message: Message) {
        let mut connection = self.lock();
        match message.lifetime {
            Lifetime::Exited => connection.sent.remove(&message.number()),
            _ => connection.sent.insert(message.number(), message),
        };
        let sent = match &mut connection.process.stdin {
            Some(messages) => messages.write_all(&message.to_bytes()),
            None => Err(io::ErrorKind::NotConnected.into()),
        };
        let Err(error) = sent else {
            return;
        };
        let had_one = connection.process.stdin.is_some();
        if had_one {
            warn!(%error, "watchdog is not responding; replacing it");
            // Kill it before closing the pipe. A suspended watchdog would later take the EOF to
            // mean that this process died.
            self.children.kill_helper(&mut connection.process);
        }
        match spawn(&self.children, &connection.sent) {
            Ok(process) => {
                connection.process = process;
                info!("watchdog restarted");
            }
            Err(error) if had_one => {
                error!(%error, "cannot restart the watchdog; will keep retrying");
            }
            Err(_) => {}
        }
    }

    fn deadline(&self) -> MutexGuard<'_, SharedDeadline> {
        self.deadline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        self.connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
struct Connection {
    process: Child,
    /// The messages still in effect, by target pid. A replacement watchdog receives them again.
    sent: BTreeMap<i32, Message>,
}

/// Spawns the watchdog and replays the messages still in effect.
fn spawn(children: &Children, sent: &BTreeMap<i32, Message>) -> io::Result<Child> {
    let mut process = helper(WATCH_COMMANDS)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()?;
    children.add_helper(&process);
    let replay = |messages: &mut ChildStdin| {
        // These writes block, since they may exceed the pipe's capacity.
        for message in sent.values() {
            messages.write_all(&message.to_bytes())?;
        }
        // From here on, a suspended watchdog must not block this process.
        io::Result::Ok(ioctl_fionbio(messages, true)?)
    };
    if let Err(error) = process.stdin.as_mut().map_or(Ok(()), replay) {
        children.kill_helper(&mut process);
        return Err(error);
    }
    Ok(process)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_renewal_does_not_hide_an_expiry() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut deadline = SharedDeadline::default();
        deadline.set(at(10), at(0));
        deadline.set(at(15), at(5));
        assert!(!deadline.was_expired_between(at(1), at(14)));
        assert!(deadline.was_expired_between(at(1), at(15)));
        deadline.set(at(30), at(20));
        assert!(deadline.was_expired_between(at(1), at(21)));
        assert!(!deadline.was_expired_between(at(20), at(21)));
    }
}
