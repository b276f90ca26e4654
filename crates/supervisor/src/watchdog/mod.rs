//! The watchdog: a process that kills commands when its parent cannot.
//!
//! A parent that is killed, suspended or starved cannot stop its commands. It therefore registers
//! them with the watchdog through a pipe, with a deadline for one command (`fermata exec`) or for
//! all (a worker's lease). The watchdog kills overdue commands, and all commands when the pipe
//! closes.
//!
//! # Caveats
//!
//! - A command is registered just after it is spawned. If the parent dies in between, only the
//!   reaper kills it.
//! - If the watchdog is killed too, only the reapers remain. A live parent replaces a dead watchdog
//!   when it next sends a message, which a worker does at each lease renewal.
//! - Commands are identified by their reaper's pid. Other processes are never targeted.

pub(crate) mod protocol;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, stdin};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpgid};
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};
use tracing::error;

use crate::error::Error;
use crate::sys::backend::{Backend, backend};
use crate::sys::os::KILL_ALL;
use crate::sys::procfs::{self, KILL_TIMEOUT, POLL_INTERVAL};
use crate::sys::runtime::block_on;
use crate::sys::signals;
use protocol::{CODE_KILLED, Lifetime, Message, checked_pid, clock_us, raw_pid};

/// Longest sleep between clock checks, since timers do not count system suspend.
const SLEEP_MAX: Duration = Duration::from_secs(2);
const READ_MESSAGES_MAX: usize = 64;

/// Runs the watchdog until stdin closes.
///
/// # Errors
/// The runtime, the signal handlers or stdin cannot be set up.
pub fn run_watchdog() -> Result<ExitCode, Error> {
    block_on(async {
        // Termination is the parent's job. The watchdog must survive a signal sent to every process
        // of a service.
        let ignored = [
            SignalKind::terminate(),
            SignalKind::interrupt(),
            SignalKind::hangup(),
        ];
        let _handlers = ignored
            .into_iter()
            .map(signal)
            .collect::<io::Result<Vec<_>>>()
            .map_err(Error::cannot("listen for signals"))?;
        let messages = stdin().as_fd().try_clone_to_owned();
        let messages = messages.and_then(pipe::Receiver::from_owned_fd);
        let mut messages = messages.map_err(Error::cannot("read the watchdog pipe"))?;
        let mut registry = Registry::default();
        registry.follow(&mut messages).await;
        registry.kill_all().await;
        Ok(match registry.has_killed {
            true => ExitCode::from(CODE_KILLED),
            false => ExitCode::SUCCESS,
        })
    })
}

/// The registered reapers by pid. Each is in exactly one of the two collections.
#[derive(Debug, Default)]
struct Registry {
    with_parent: BTreeSet<i32>,
    until_us: BTreeMap<i32, u64>,
    /// The deadline for commands without their own. Cleared when it fires.
    all_until_us: Option<u64>,
    has_killed: bool,
}

impl Registry {
    /// Applies messages and enforces deadlines until the pipe closes.
    async fn follow(&mut self, messages: &mut pipe::Receiver) {
        let mut bytes = [0; Message::BYTES * READ_MESSAGES_MAX];
        let mut length = 0;
        loop {
            // Read the clock before the pipe: if this process was suspended, unread messages may
            // extend a deadline.
            let now_us = clock_us();
            match read_now(messages, &mut bytes[length..]) {
                Ok(0) => return,
                Ok(read) => length += read,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let next_us = self.kill_overdue(now_us).await;
                    let left = next_us.map(|next_us| next_us.saturating_sub(now_us));
                    let left = left.map(|left_us| Duration::from_micros(left_us).min(SLEEP_MAX));
                    tokio::select! {
                        _ = messages.readable() => {}
                        () = sleep(left.unwrap_or_default()), if left.is_some() => {}
                    }
                    continue;
                }
                Err(_) => return,
            }
            let whole = length - length % Message::BYTES;
            for message in bytes[..whole].chunks(Message::BYTES) {
                match Message::from_bytes(message) {
                    Some(message) => self.take(message),
                    None => return,
                }
            }
            bytes.copy_within(whole..length, 0);
            length -= whole;
        }
    }

    fn take(&mut self, Message { target, lifetime }: Message) {
        let Some(target) = target else {
            self.all_until_us = match lifetime {
                Lifetime::Until(at_us) => Some(at_us),
                Lifetime::Exited | Lifetime::WithParent => None,
            };
            return;
        };
        let number = raw_pid(target);
        self.with_parent.remove(&number);
        self.until_us.remove(&number);
        match lifetime {
            Lifetime::Exited => {}
            Lifetime::Until(at_us) => {
                self.until_us.insert(number, at_us);
            }
            Lifetime::WithParent => {
                self.with_parent.insert(number);
            }
        }
    }

    /// Kills overdue commands and returns the next deadline.
    async fn kill_overdue(&mut self, now_us: u64) -> Option<u64> {
        let next = self.next_us()?;
        if next > now_us {
            return Some(next);
        }
        if self.all_until_us.is_some_and(|until_us| until_us <= now_us) {
            self.all_until_us = None;
            let with_parent = std::mem::take(&mut self.with_parent);
            self.kill(with_parent.into_iter()).await;
        }
        let all = std::mem::take(&mut self.until_us).into_iter();
        let (overdue, later): (BTreeMap<_, _>, _) =
            all.partition(|(_, until_us)| *until_us <= now_us);
        self.until_us = later;
        self.kill(overdue.into_keys()).await;
        self.next_us()
    }

    fn next_us(&self) -> Option<u64> {
        let all_until_us = self.all_until_us.filter(|_| !self.with_parent.is_empty());
        self.until_us.values().copied().chain(all_until_us).min()
    }

    async fn kill_all(&mut self) {
        let with_parent = std::mem::take(&mut self.with_parent);
        let until_us = std::mem::take(&mut self.until_us);
        self.kill(with_parent.into_iter().chain(until_us.into_keys()))
            .await;
    }

    async fn kill(&mut self, numbers: impl Iterator<Item = i32>) {
        // Skip pids that have been reused.
        let reapers = numbers.filter_map(checked_pid);
        let reapers: Vec<Pid> = reapers.filter(|pid| is_reaper(*pid)).collect();
        if reapers.is_empty() {
            return;
        }
        self.has_killed = true;
        match backend() {
            Backend::Subreaper => kill_trees(&reapers).await,
            // Only a reaper knows its command's process group. It may have been suspended.
            Backend::ProcessGroups => {
                for reaper in reapers {
                    signals::send(reaper, KILL_ALL);
                    signals::send(reaper, Signal::CONT);
                }
            }
        }
    }
}

fn is_reaper(pid: Pid) -> bool {
    match backend() {
        Backend::Subreaper => procfs::is_reaper(pid),
        // POSIX cannot read a command line, but every reaper leads a process group.
        Backend::ProcessGroups => getpgid(Some(pid)) == Ok(pid),
    }
}

/// Kills descendants before their reapers, since they would otherwise be reparented and escape.
async fn kill_trees(reapers: &[Pid]) {
    let until = Instant::now() + KILL_TIMEOUT;
    loop {
        let left = procfs::kill_descendants(reapers.iter().copied());
        if left == 0 {
            break;
        }
        if Instant::now() >= until {
            // Keep the reapers alive, so that the survivors stay under them.
            error!(left, "cannot kill a command's processes");
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
    for reaper in reapers {
        signals::send(*reaper, Signal::KILL);
    }
}

/// Reads directly, because Tokio's cached readiness may be stale. If the pipe is empty, `try_read`
/// clears that readiness.
fn read_now(messages: &pipe::Receiver, bytes: &mut [u8]) -> io::Result<usize> {
    match rustix::io::read(messages, &mut *bytes) {
        Err(Errno::AGAIN) => messages.try_read(bytes),
        read => Ok(read?),
    }
}
