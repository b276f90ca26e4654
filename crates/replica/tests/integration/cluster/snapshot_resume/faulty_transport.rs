//! A transport that observes and interrupts snapshot transfers.

use fermata_replica::environment::{Accept, Environment, Later, Stream, Transport};
use fermata_replica::format::wire::{
    FRAME_HEADER_BYTES, Header, Hello, Purpose, Request, SNAPSHOT_PART_BYTES_MAX, SnapshotOutline,
};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use tokio::io::AsyncWrite;

/// One attempt to transfer a snapshot, on one connection.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) outline: SnapshotOutline,
    pub(crate) parts: u64,
    pub(crate) part_bytes: u64,
}

impl Transfer {
    /// The number of parts in the whole snapshot.
    pub(crate) fn total_parts(&self) -> u64 {
        let part_bytes = u64::from(SNAPSHOT_PART_BYTES_MAX);
        self.outline.bytes.div_ceil(part_bytes)
    }

    /// The offset of the first part. Valid only for a completed transfer.
    pub(crate) fn start_offset(&self) -> u64 {
        self.outline.bytes - self.part_bytes
    }
}

#[derive(Debug, Default)]
struct State {
    transfers: Vec<Transfer>,
    /// The connection breaks after this many parts.
    cut_after: Option<u64>,
    /// Snapshot connections break immediately.
    is_blocked: bool,
}

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultyTransport(Arc<Mutex<State>>);

impl FaultyTransport {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    /// An environment that uses this transport.
    pub(crate) fn environment(&self) -> Environment {
        let machine = Environment::machine();
        Environment {
            transport: Arc::new(Interceptor {
                transport: self.clone(),
                inner: machine.transport,
            }),
            wall: machine.wall,
        }
    }

    /// Breaks the next transfer after `parts`, and blocks all others until `unblock`.
    pub(crate) fn cut_after(&self, parts: u64) {
        self.lock().cut_after = Some(parts);
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.lock().is_blocked
    }

    pub(crate) fn unblock(&self) {
        self.lock().is_blocked = false;
    }

    /// All transfers so far.
    pub(crate) fn transfers(&self) -> Vec<Transfer> {
        self.lock().transfers.clone()
    }
}

#[derive(Debug)]
struct Interceptor {
    transport: FaultyTransport,
    inner: Arc<dyn Transport>,
}

impl Transport for Interceptor {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        Box::pin(async move {
            let stream = self.inner.connect(address).await?;
            Ok(Stream {
                read: stream.read,
                write: Box::new(Connection {
                    inner: stream.write,
                    transport: self.transport.clone(),
                    sent: Vec::new(),
                    purpose: None,
                    transfer: None,
                    is_cut: false,
                }),
            })
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        self.inner.listen(address)
    }
}

/// The write half of a connection.
struct Connection {
    inner: Box<dyn AsyncWrite + Send + Sync + Unpin>,
    transport: FaultyTransport,
    /// Bytes of an incomplete frame.
    sent: Vec<u8>,
    purpose: Option<Purpose>,
    /// The index of this connection's transfer.
    transfer: Option<usize>,
    is_cut: bool,
}

impl Connection {
    /// Decodes the written bytes frame by frame.
    fn observe(&mut self, bytes: &[u8]) {
        if self.purpose.is_some_and(|it| it != Purpose::Snapshots) {
            return;
        }
        self.sent.extend_from_slice(bytes);
        while let Some((header, rest)) = self.sent.split_first_chunk::<FRAME_HEADER_BYTES>() {
            let (header, sum) =
                Header::parse(header, SNAPSHOT_PART_BYTES_MAX).expect("a member's frame");
            let frame_bytes = (header.head_bytes + header.tail_bytes) as usize;
            let Some(frame) = rest.get(..frame_bytes) else {
                return;
            };
            let (head, tail) = frame.split_at(header.head_bytes as usize);
            match self.purpose {
                None => {
                    let hello: Hello = header.decode(sum, head, tail).expect("a greeting");
                    self.purpose = Some(hello.purpose);
                    let is_blocked = self.transport.lock().is_blocked;
                    self.is_cut = hello.purpose == Purpose::Snapshots && is_blocked;
                }
                Some(_) => {
                    let request = header.decode(sum, head, tail).expect("a request");
                    self.observe_request(request, tail.len() as u64);
                }
            }
            self.sent.drain(..FRAME_HEADER_BYTES + frame_bytes);
        }
    }

    fn observe_request(&mut self, request: Request, part_bytes: u64) {
        let mut state = self.transport.lock();
        match request {
            Request::SnapshotResume { outline, .. } if state.is_blocked => {
                self.is_cut = true;
                drop(outline);
            }
            Request::SnapshotResume { outline, .. } => {
                self.transfer = Some(begin_transfer(&mut state, outline));
            }
            Request::SnapshotPart => {
                let number = self.transfer.expect("a transfer has begun");
                let transfer = &mut state.transfers[number];
                transfer.parts += 1;
                transfer.part_bytes += part_bytes;
                let parts = transfer.parts;
                if state.cut_after.is_some_and(|limit| parts >= limit) {
                    state.cut_after = None;
                    state.is_blocked = true;
                    self.is_cut = true;
                }
            }
            _ => {}
        }
    }
}

fn begin_transfer(state: &mut State, outline: SnapshotOutline) -> usize {
    state.transfers.push(Transfer {
        outline,
        parts: 0,
        part_bytes: 0,
    });
    state.transfers.len() - 1
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_cut {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let written = Pin::new(&mut self.inner).poll_write(context, bytes);
        if let Poll::Ready(Ok(length)) = &written {
            self.observe(&bytes[..*length]);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_cut {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
