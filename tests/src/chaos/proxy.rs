//! A TCP proxy that adds latency, jitter and a connect delay. It needs neither root nor netem.
//!
//! The kernel completes the TCP handshake at once, so the connect delay holds back the first bytes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep};

const CHUNK_BYTES: usize = 16 << 10;
/// Chunks in flight in one direction of a connection.
const CHUNKS_MAX: usize = 1_024;
/// Jitter adds up to this share to each chunk's latency.
const JITTER_PERCENT: u32 = 20;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delays {
    pub(super) round_trip: Duration,
    pub(super) connect: Duration,
}

/// Dropping it closes the listener and all connections.
pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    pub(super) target: SocketAddr,
    reset: Arc<Notify>,
    task: JoinHandle<()>,
}

impl Proxy {
    pub(super) async fn start(
        address: SocketAddr,
        target: SocketAddr,
        delays: Delays,
        seed: u64,
    ) -> Self {
        let listener = TcpListener::bind(address).await.expect("bind the proxy");
        let reset = Arc::new(Notify::new());
        let resets = Arc::clone(&reset);
        let task = tokio::spawn(async move {
            let mut random = StdRng::seed_from_u64(seed);
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    accepted = listener.accept() => {
                        let (client, _) = accepted.expect("accept a connection");
                        connections.spawn(relay(client, target, delays, random.random()));
                    }
                    () = resets.notified() => connections.abort_all(),
                    // I/O errors are expected, because nodes get killed.
                    Some(_) = connections.join_next() => {}
                }
            }
        });
        Self {
            address,
            target,
            reset,
            task,
        }
    }

    /// Closes the open connections.
    pub(super) fn reset(&self) {
        self.reset.notify_one();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn relay(
    mut client: TcpStream,
    target: SocketAddr,
    delays: Delays,
    seed: u64,
) -> io::Result<()> {
    delay_until(Instant::now() + delays.connect).await;
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let latency = delays.round_trip / 2;
    tokio::try_join!(
        copy(from_client, to_server, latency, seed),
        copy(from_server, to_client, latency, !seed),
    )?;
    Ok(())
}

/// Keeps reading while earlier chunks wait, so that their delays do not add up.
async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    latency: Duration,
    seed: u64,
) -> io::Result<()> {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read = async move {
        let mut random = StdRng::seed_from_u64(seed);
        let mut buffer = vec![0; CHUNK_BYTES];
        while let length @ 1.. = from.read(&mut buffer).await? {
            let jitter = latency * random.random_range(0..=JITTER_PERCENT) / 100;
            let chunk = (Instant::now() + latency + jitter, buffer[..length].to_vec());
            sender.send(chunk).await.map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    let write = async move {
        while let Some((due, bytes)) = chunks.recv().await {
            delay_until(due).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write)?;
    Ok(())
}

async fn delay_until(due: Instant) {
    if let Some(remaining) = due.checked_duration_since(Instant::now()) {
        sleep(remaining).await;
    }
}
