//! The socket through which `fermata report` tells its worker or `exec` what a file cannot: that it could
//! not write the file, or that it waits until the cluster has stored a decline.
//!
//! The socket's id is part of the report file's name, so a command needs no inherited descriptor and no
//! further variable. The rest of that name is secret, and identifies the attempt. A connection has one
//! message and an immediate reply, so no descriptor stays open for a job.
//!
//! # Caveats
//!
//! - On Linux the socket is abstract and needs no file, but another network namespace cannot reach it.
//! - Elsewhere it is a file in `/tmp`, which is created once, at the start.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{self, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::bounds::COSTS_MAX;
use fermata_client::Report;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tracing::warn;

use super::private_file::PrivatePath;

/// More than the arguments of a command can have. A message has no value.
const MESSAGE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Fits into the descriptors that a worker reserves for itself.
const CONNECTIONS_MAX: usize = 8;
/// The pause after a failed `accept`, as when descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two questions about a decline grows from the time of a commit to suit an outage.
const DECLINE_PAUSE_MIN: Duration = Duration::from_millis(2);
const DECLINE_PAUSE_MAX: Duration = Duration::from_millis(250);
const ID_DIGITS: usize = 16;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// A call is about to add children to the spawn file.
    Spawning,
    SpawnFailed(String),
    /// Why the file's value does not count, or `None` once a call has written it.
    ValueError(Option<String>),
    /// What a call could not add to the report file.
    Unwritten(Report),
    /// Declines a retry. It is repeated while the reply is [`Reply::Pending`].
    NoRetry,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Reply {
    Done,
    Pending,
    /// The attempt has ended.
    Unknown,
}

/// What the calls of one attempt have said.
#[derive(Debug, Default)]
struct Received {
    spawn_calls: u64,
    spawn_failure: Option<String>,
    unwritten: Report,
    is_decline_stored: bool,
}

/// By the name of the report file.
type Attempts = Arc<Mutex<HashMap<String, watch::Sender<Received>>>>;

/// The listening end. Dropping it closes the socket.
#[derive(Debug)]
pub(crate) struct Channel {
    id: String,
    attempts: Attempts,
    /// Absent if the socket could not be created.
    server: Option<AbortHandle>,
}

/// Receives the messages of one attempt until it is dropped.
#[derive(Debug)]
pub(crate) struct Inbox {
    name: String,
    attempts: Attempts,
    received: watch::Sender<Received>,
}

/// The end of `fermata report`.
pub(crate) struct Connection {
    address: SocketAddr,
    name: String,
}

impl Channel {
    /// Needs a runtime. A failure is only logged, since most commands never report.
    pub(crate) fn open() -> Self {
        let id = format!("{:0ID_DIGITS$x}", rand::random::<u64>());
        let attempts = Attempts::default();
        let server = listen(&id)
            .inspect_err(|error| warn!(%error, "cannot open the socket for `fermata report`"))
            .map(|listener| tokio::spawn(serve(listener, Arc::clone(&attempts))).abort_handle());
        Self {
            id,
            attempts,
            server: server.ok(),
        }
    }

    /// Returns a report path from which [`Connection::of_report`] leads to the inbox.
    pub(super) fn register(&self, prefix: &str) -> (PrivatePath, Inbox) {
        let path = PrivatePath::new(&format!("{prefix}{}-", self.id));
        let name = path.as_str().rsplit('/').next().unwrap_or_default();
        let inbox = Inbox {
            name: name.to_owned(),
            attempts: Arc::clone(&self.attempts),
            received: watch::Sender::default(),
        };
        lock(&self.attempts).insert(inbox.name.clone(), inbox.received.clone());
        (path, inbox)
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        let Some(server) = &self.server else {
            return;
        };
        server.abort();
        if let Ok(address) = address(&self.id)
            && let Some(path) = address.as_pathname()
        {
            let _ = std::fs::remove_file(path);
        }
    }
}

impl Inbox {
    /// Resolves once a call has declined a retry.
    pub(super) async fn declined(&self) {
        let mut received = self.received.subscribe();
        let has_declined = |it: &Received| it.unwritten.retry == Some(false);
        // The sender is borrowed, so the channel cannot close.
        let _ = received.wait_for(has_declined).await;
    }

    /// Lets the calls that have declined return. The cluster must have stored the decline.
    pub(crate) fn confirm_decline(&self) {
        self.received.send_modify(|it| it.is_decline_stored = true);
    }

    /// What to add to the report in the file.
    pub(super) fn unwritten(&self) -> Report {
        self.received.borrow().unwritten.clone()
    }

    /// The number of calls that the spawn file must have, or why one failed.
    pub(crate) fn spawn_calls(&self) -> Result<u64, String> {
        let received = self.received.borrow();
        let failure = received.spawn_failure.clone();
        failure.map_or(Ok(received.spawn_calls), Err)
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        lock(&self.attempts).remove(&self.name);
    }
}

impl Received {
    fn add(&mut self, message: Message) -> Reply {
        match message {
            Message::Spawning => self.spawn_calls += 1,
            Message::SpawnFailed(cause) => _ = self.spawn_failure.get_or_insert(cause),
            Message::ValueError(cause) => self.unwritten.value_error = cause,
            Message::Unwritten(report) => {
                self.unwritten.merge(report);
                // One cost too many is kept, so that the completion warns of it.
                while self.unwritten.cost.len() > COSTS_MAX + 1 {
                    self.unwritten.cost.pop_last();
                }
            }
            Message::NoRetry => {
                self.unwritten.retry = Some(false);
                if !self.is_decline_stored {
                    return Reply::Pending;
                }
            }
        }
        Reply::Done
    }
}

impl Connection {
    /// Returns `None` if no channel has chosen the path.
    pub(crate) fn of_report(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let id = name.strip_prefix("fermata-")?.rsplit('-').nth(1)?;
        let is_id = id.len() == ID_DIGITS && id.bytes().all(|it| it.is_ascii_hexdigit());
        Some(Self {
            address: address(id).ok().filter(|_| is_id)?,
            name: name.to_owned(),
        })
    }

    /// Returns once the other end has the message.
    pub(crate) fn send(&self, message: &Message) -> io::Result<()> {
        self.exchange(message).map(drop)
    }

    /// Returns once the cluster has stored the decline. The end of the worker's lease bounds the wait.
    pub(crate) fn decline(&self) -> io::Result<()> {
        let mut pause = DECLINE_PAUSE_MIN;
        while self.exchange(&Message::NoRetry)? == Reply::Pending {
            #[expect(
                clippy::disallowed_methods,
                reason = "a polling interval; a connection that waits would need a descriptor for each job"
            )]
            std::thread::sleep(pause);
            pause = (pause * 3 / 2).min(DECLINE_PAUSE_MAX);
        }
        Ok(())
    }

    fn exchange(&self, message: &Message) -> io::Result<Reply> {
        let mut stream = net::UnixStream::connect_addr(&self.address)?;
        stream.write_all(&serde_json::to_vec(&(&self.name, message))?)?;
        stream.shutdown(Shutdown::Write)?;
        match serde_json::from_reader(stream.take(MESSAGE_BYTES_MAX))? {
            Reply::Unknown => Err(io::Error::other("the attempt has ended")),
            reply => Ok(reply),
        }
    }
}

#[cfg(target_os = "linux")]
fn address(id: &str) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt;

    SocketAddr::from_abstract_name(format!("fermata-{id}"))
}

/// TMPDIR may be too long for a socket's address, and may differ inside the command.
#[cfg(not(target_os = "linux"))]
fn address(id: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(format!("/tmp/fermata-{id}.socket"))
}

fn listen(id: &str) -> io::Result<UnixListener> {
    let listener = net::UnixListener::bind_addr(&address(id)?)?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

async fn serve(listener: UnixListener, attempts: Attempts) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        match listener.accept().await {
            // A failure shows at the other end.
            Ok((stream, _)) => _ = connections.spawn(reply(stream, Arc::clone(&attempts))),
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn reply(mut stream: UnixStream, attempts: Attempts) -> io::Result<()> {
    // Other users must not occupy the connections.
    if stream.peer_cred()?.uid() != geteuid().as_raw() {
        return Ok(());
    }
    let mut bytes = Vec::new();
    let mut limited = (&mut stream).take(MESSAGE_BYTES_MAX);
    limited.read_to_end(&mut bytes).await?;
    let (name, message): (String, Message) = serde_json::from_slice(&bytes)?;
    let mut reply = Reply::Unknown;
    if let Some(received) = lock(&attempts).get(&name) {
        received.send_modify(|received| reply = received.add(message));
    }
    stream.write_all(&serde_json::to_vec(&reply)?).await
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
