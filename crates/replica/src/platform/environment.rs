//! A node's peer transport and wall clock.
//!
//! Production uses TCP and the system clock ([`Environment::machine`]). The simulation substitutes
//! a lossy network and clocks that jump. Timers, tasks and monotonic time come from tokio.

use super::time::to_us;
use socket2::{SockRef, TcpKeepalive};
use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

pub use super::dual_stack::bind;

/// Idle time before the first keepalive probe.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(5);
/// Interval between probes.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);
const KEEPALIVE_PROBES: u32 = 3;

/// A boxed future of a network operation.
pub type Later<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// The two halves of a connection.
pub struct Stream {
    /// The read half.
    pub read: Box<dyn AsyncRead + Send + Sync + Unpin>,
    /// The write half.
    pub write: Box<dyn AsyncWrite + Send + Sync + Unpin>,
}

/// The network between nodes.
pub trait Transport: Debug + Send + Sync {
    /// Connects to an address, `host:port`. If nothing listens there, the error should be
    /// [`io::ErrorKind::ConnectionRefused`], which lets followers replace a dead leader early.
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream>;

    /// Listens on an address. Port 0 picks a free port.
    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>>;
}

/// A listener for incoming connections.
pub trait Accept: Send + Sync {
    /// The bound address.
    ///
    /// # Errors
    /// The operating system cannot report it.
    fn address(&self) -> io::Result<SocketAddr>;

    /// Accepts the next connection.
    fn accept(&self) -> Later<'_, Stream>;
}

/// A wall clock, which may be wrong or jump.
pub trait WallClock: Debug + Send + Sync {
    /// The current time in Unix microseconds.
    fn now_us(&self) -> i64;
}

/// A node's external dependencies.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The network between nodes.
    pub transport: Arc<dyn Transport>,
    /// The wall clock.
    pub wall: Arc<dyn WallClock>,
}

impl Environment {
    /// Uses TCP and the system clock.
    #[must_use]
    pub fn machine() -> Environment {
        Environment {
            transport: Arc::new(Tcp),
            wall: Arc::new(SystemClock),
        }
    }
}

#[derive(Debug)]
struct Tcp;

impl Transport for Tcp {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        Box::pin(async move { split(TcpStream::connect(address).await?) })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        Box::pin(async move {
            let listener = bind(address).await?;
            Ok(Box::new(listener) as Box<dyn Accept>)
        })
    }
}

impl Accept for TcpListener {
    fn address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    fn accept(&self) -> Later<'_, Stream> {
        Box::pin(async move {
            let (stream, _) = TcpListener::accept(self).await?;
            split(stream)
        })
    }
}

/// Disables Nagle's algorithm for small frames, and enables keepalive to detect dead peers on idle
/// connections.
///
/// # Errors
/// The operating system rejects an option.
pub fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE_AFTER)
            .with_interval(KEEPALIVE_EVERY)
            .with_retries(KEEPALIVE_PROBES),
    )
}

fn split(stream: TcpStream) -> io::Result<Stream> {
    configure_socket(&stream)?;
    let (read, write) = stream.into_split();
    Ok(Stream {
        read: Box::new(read),
        write: Box::new(write),
    })
}

#[derive(Debug)]
struct SystemClock;

impl WallClock for SystemClock {
    #[expect(
        clippy::disallowed_methods,
        reason = "the only place where a node reads the wall clock"
    )]
    fn now_us(&self) -> i64 {
        std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, to_us)
    }
}
