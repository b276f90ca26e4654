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

/// One sending of a snapshot, on one connection.
#[derive(Clone, Debug)]
pub(crate) struct Sending {
    /// Whether it asked what is there, or began at the first byte unasked.
    pub(crate) asked: bool,
    pub(crate) outline: SnapshotOutline,
    pub(crate) parts: u64,
    pub(crate) part_bytes: u64,
}

impl Sending {
    /// Parts of the whole snapshot.
    pub(crate) fn parts_of_all(&self) -> u64 {
        let part_bytes = u64::from(SNAPSHOT_PART_BYTES_MAX);
        self.outline.bytes.div_ceil(part_bytes)
    }

    /// Where its first part began, if it was sent to its end.
    pub(crate) fn from(&self) -> u64 {
        self.outline.bytes - self.part_bytes
    }
}

#[derive(Debug, Default)]
struct Seen {
    sendings: Vec<Sending>,
    /// The connection breaks when so many parts were sent on it.
    cut_after: Option<u64>,
    /// Connections that bring snapshots break at once.
    is_shut: bool,
    /// Whoever hears the question what is there hangs up: a member that does not know it.
    knows_no_question: bool,
}

/// The transport; a clone is the same one.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultyTransport(Arc<Mutex<Seen>>);

impl FaultyTransport {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().expect("no panic")
    }

    /// Members that live there call each other on this transport.
    pub(crate) fn environment(&self) -> Environment {
        let machine = Environment::machine();
        Environment {
            transport: Arc::new(Watched {
                transport: self.clone(),
                under: machine.transport,
            }),
            wall: machine.wall,
        }
    }

    /// The next connection that brings a snapshot breaks after so many parts, and no other comes
    /// through before the transport is opened.
    pub(crate) fn cut_after(&self, parts: u64) {
        self.lock().cut_after = Some(parts);
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.lock().is_shut
    }

    pub(crate) fn open(&self) {
        self.lock().is_shut = false;
    }

    pub(crate) fn knows_no_question(&self) {
        self.lock().knows_no_question = true;
    }

    /// Every sending that there was.
    pub(crate) fn sendings(&self) -> Vec<Sending> {
        self.lock().sendings.clone()
    }
}

#[derive(Debug)]
struct Watched {
    transport: FaultyTransport,
    under: Arc<dyn Transport>,
}

impl Transport for Watched {
    fn connect<'a>(&'a self, address: &'a str) -> Later<'a, Stream> {
        Box::pin(async move {
            let stream = self.under.connect(address).await?;
            Ok(Stream {
                read: stream.read,
                write: Box::new(Lane {
                    under: stream.write,
                    transport: self.transport.clone(),
                    sent: Vec::new(),
                    purpose: None,
                    sending: None,
                    is_cut: false,
                }),
            })
        })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        self.under.listen(address)
    }
}

/// One connection, as its caller writes to it.
struct Lane {
    under: Box<dyn AsyncWrite + Send + Sync + Unpin>,
    transport: FaultyTransport,
    /// What was sent and is no whole frame yet.
    sent: Vec<u8>,
    purpose: Option<Purpose>,
    /// Which of the transport's sendings it is.
    sending: Option<usize>,
    is_cut: bool,
}

impl Lane {
    /// Looks at what was sent, frame by frame.
    fn passes(&mut self, bytes: &[u8]) {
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
                    let is_shut = self.transport.lock().is_shut;
                    self.is_cut = hello.purpose == Purpose::Snapshots && is_shut;
                }
                Some(_) => {
                    let request = header.decode(sum, head, tail).expect("a question");
                    self.asks(request, tail.len() as u64);
                }
            }
            self.sent.drain(..FRAME_HEADER_BYTES + frame_bytes);
        }
    }

    fn asks(&mut self, request: Request, part_bytes: u64) {
        let mut seen = self.transport.lock();
        match request {
            Request::SnapshotBegin { outline, .. } | Request::SnapshotResume { outline, .. }
                if seen.is_shut =>
            {
                self.is_cut = true;
                drop(outline);
            }
            Request::SnapshotResume { .. } if seen.knows_no_question => self.is_cut = true,
            Request::SnapshotBegin { outline, .. } => {
                self.sending = Some(begins(&mut seen, false, outline));
            }
            Request::SnapshotResume { outline, .. } => {
                self.sending = Some(begins(&mut seen, true, outline));
            }
            Request::SnapshotPart => {
                let number = self.sending.expect("it was begun");
                let sending = &mut seen.sendings[number];
                sending.parts += 1;
                sending.part_bytes += part_bytes;
                let parts = sending.parts;
                if seen.cut_after.is_some_and(|most| parts >= most) {
                    seen.cut_after = None;
                    seen.is_shut = true;
                    self.is_cut = true;
                }
            }
            _ => {}
        }
    }
}

fn begins(seen: &mut Seen, asked: bool, outline: SnapshotOutline) -> usize {
    seen.sendings.push(Sending {
        asked,
        outline,
        parts: 0,
        part_bytes: 0,
    });
    seen.sendings.len() - 1
}

impl AsyncWrite for Lane {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_cut {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let written = Pin::new(&mut self.under).poll_write(context, bytes);
        if let Poll::Ready(Ok(length)) = &written {
            self.passes(&bytes[..*length]);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_cut {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Pin::new(&mut self.under).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.under).poll_shutdown(context)
    }
}
