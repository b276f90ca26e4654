//! The peer transport, with mutual TLS.
//!
//! The replica knows no TLS. It receives a connection only after its handshake, so it never decodes
//! a frame from a rejected peer.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fermata_replica::environment::{Accept, Later, Stream, Transport, bind, configure_socket};
use fermata_replica::format::wire::{self, Greeting};
use fermata_tls::{Identity, TlsStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::failure_log::FailureLog;
use super::starts_with_tls;
use crate::config::TlsMode;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Beyond this the oldest is dropped, so that stalled connections cannot keep peers out.
const HANDSHAKES_MAX: usize = 64;
/// More than the first frame of a peer.
const DISCARDED_BYTES_MAX: u64 = 4_096;

/// TCP between nodes, with optional mutual TLS.
#[derive(Clone, Debug)]
pub struct PeerTransport {
    identity: Option<Identity>,
    mode: TlsMode,
    incoming_failures: Arc<FailureLog>,
    outgoing_failures: Arc<FailureLog>,
}

impl PeerTransport {
    /// Unless `mode` is off, `identity` must be present and have a CA, or TLS connections fail.
    #[must_use]
    pub fn new(identity: Option<Identity>, mode: TlsMode) -> Self {
        Self {
            identity: identity.filter(|_| mode != TlsMode::Off),
            mode,
            incoming_failures: Arc::new(FailureLog::new("rejected peer connection")),
            outgoing_failures: Arc::new(FailureLog::new("TLS handshake with a peer failed")),
        }
    }

    async fn dial(&self, address: &str) -> io::Result<Stream> {
        let stream = TcpStream::connect(address).await?;
        configure_socket(&stream)?;
        if !self.mode.is_preferred() {
            return Ok(split_plain(stream));
        }
        let Some(identity) = &self.identity else {
            return Err(io::Error::other("peer TLS needs a certificate"));
        };
        let connected = identity.connect_peer(address, stream).await;
        connected.map(split_tls).map_err(|error| {
            self.outgoing_failures.error(address, &error);
            fermata_tls::handshake_failure(&error).map_or(error, io::Error::other)
        })
    }

    /// Returns `None` after logging a failure.
    async fn admit(self, stream: TcpStream, from: SocketAddr) -> Option<Stream> {
        let remote = from.ip().to_string();
        let admitted = timeout(HANDSHAKE_TIMEOUT, self.handshake(stream, &remote)).await;
        admitted
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .inspect_err(|error| self.incoming_failures.error(&remote, error))
            .ok()
    }

    async fn handshake(&self, stream: TcpStream, remote: &str) -> io::Result<Stream> {
        configure_socket(&stream)?;
        let reason = match (starts_with_tls(&stream).await?, &self.identity) {
            (true, Some(identity)) => return identity.accept_peer(stream).await.map(split_tls),
            (false, _) if self.mode != TlsMode::Required => return Ok(split_plain(stream)),
            (true, None) => "peer TLS is off, but the connecting node uses it; check --peer-tls",
            (false, _) => {
                "peer TLS is required, but the connecting node does not use it; check --peer-tls"
            }
        };
        self.incoming_failures.warn(remote, reason);
        refuse(stream, reason).await?;
        Err(io::Error::other(reason))
    }
}

impl Transport for PeerTransport {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        Box::pin(self.dial(address))
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        Box::pin(async move {
            Ok(Box::new(Listener {
                socket: bind(address).await?,
                transport: self.clone(),
                handshakes: Mutex::default(),
            }) as Box<dyn Accept>)
        })
    }
}

struct Listener {
    socket: TcpListener,
    transport: PeerTransport,
    /// Kept here, so that they survive a cancelled `accept`.
    handshakes: Mutex<Handshakes>,
}

#[derive(Default)]
struct Handshakes {
    tasks: JoinSet<Option<Stream>>,
    oldest_first: VecDeque<AbortHandle>,
}

impl Handshakes {
    fn spawn(&mut self, handshake: impl Future<Output = Option<Stream>> + Send + 'static) {
        self.oldest_first.retain(|task| !task.is_finished());
        if self.oldest_first.len() >= HANDSHAKES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            oldest.abort();
        }
        self.oldest_first.push_back(self.tasks.spawn(handshake));
    }
}

impl Accept for Listener {
    fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn accept(&self) -> Later<'_, Stream> {
        Box::pin(async move {
            let mut handshakes = self.handshakes.lock().await;
            loop {
                // An aborted task holds its socket until it is joined.
                let has_room = handshakes.tasks.len() <= HANDSHAKES_MAX;
                tokio::select! {
                    biased;
                    Some(finished) = handshakes.tasks.join_next() => {
                        if let Ok(Some(stream)) = finished {
                            return Ok(stream);
                        }
                    }
                    accepted = self.socket.accept(), if has_room => {
                        let (stream, from) = accepted?;
                        handshakes.spawn(self.transport.clone().admit(stream, from));
                    }
                }
            }
        })
    }
}

/// Tells the other node why, so that its log also shows the cause.
async fn refuse(mut stream: TcpStream, why: &str) -> io::Result<()> {
    let refusal = Greeting::Refused {
        why: why.to_owned(),
    };
    let frame = wire::frame(&refusal, &[], 0).map_err(io::Error::other)?;
    stream.write_all(&frame).await?;
    stream.shutdown().await?;
    // Closing with unread input resets the connection, which can discard the refusal.
    let mut unread = stream.take(DISCARDED_BYTES_MAX);
    tokio::io::copy(&mut unread, &mut tokio::io::sink()).await?;
    Ok(())
}

fn split_plain(stream: TcpStream) -> Stream {
    let (read, write) = stream.into_split();
    Stream {
        read: Box::new(read),
        write: Box::new(write),
    }
}

fn split_tls(stream: TlsStream<TcpStream>) -> Stream {
    let (read, write) = tokio::io::split(stream);
    Stream {
        read: Box::new(read),
        write: Box::new(write),
    }
}
