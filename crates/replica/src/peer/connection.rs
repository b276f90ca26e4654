//! A peer connection: framing, handshake and one request at a time.

use crate::format::FormatError;
use crate::format::raft::NodeId;
use crate::format::wire::{self, Answer, FRAME_HEADER_BYTES, Greeting, Hello, Purpose, Request};
use crate::model::timers::Timers;
use crate::platform::environment::{Stream, Transport};
use futures_util::future::select_ok;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// This node's identity in the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The cluster id; `None` during discovery.
    pub cluster: Option<u128>,
    pub node: NodeId,
}

/// A failed peer request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    /// Connecting failed; the request was not sent.
    #[error("cannot connect to {address}: {cause}")]
    Unreachable {
        address: String,
        #[source]
        cause: io::Error,
    },
    /// The handshake was rejected; the request was not sent.
    #[error("{address} refused the connection: {why}")]
    Refused { address: String, why: String },
    /// The peer lost acknowledged entries.
    #[error(
        "node {node} is missing entry {lacks} after acknowledging entry {acknowledged}: its data \
         directory was rolled back, or its disk lost synced writes. Stop it, remove it from the \
         cluster, then rejoin with an empty data directory and a new node id"
    )]
    RolledBack {
        node: NodeId,
        /// The highest index that the node acknowledged.
        acknowledged: u64,
        /// An acknowledged index that is now missing.
        lacks: u64,
    },
    /// The request may have arrived.
    #[error("connection lost: {0}")]
    Broken(#[from] io::Error),
    /// The peer sent an invalid frame.
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error("unexpected response from peer: {0}")]
    Unexpected(String),
}

impl PeerError {
    pub(crate) fn unexpected(answer: &Answer) -> PeerError {
        match answer {
            Answer::Refused { why } => PeerError::Unexpected(why.clone()),
            other => PeerError::Unexpected(format!("{other:?}").chars().take(200).collect()),
        }
    }
}

pub(crate) struct Writer {
    half: Box<dyn AsyncWrite + Send + Sync + Unpin>,
    tail_bytes_max: u32,
}

impl Writer {
    pub(crate) async fn send<T: Serialize>(
        &mut self,
        message: &T,
        tail: &[u8],
    ) -> Result<(), PeerError> {
        let frame = wire::frame(message, tail, self.tail_bytes_max)?;
        write(&mut self.half, &frame).await
    }
}

pub(crate) struct Reader {
    half: BufReader<Box<dyn AsyncRead + Send + Sync + Unpin>>,
    tail_bytes_max: u32,
}

impl Reader {
    /// Resolves when data arrives or the connection ends. Cancel safe.
    pub(crate) async fn readable(&mut self) {
        let _ = self.half.fill_buf().await;
    }

    /// Reads the next message and its tail. Not cancel safe.
    pub(crate) async fn next<T: DeserializeOwned>(&mut self) -> Result<(T, Vec<u8>), PeerError> {
        read(&mut self.half, self.tail_bytes_max).await
    }
}

/// Opens connections under this node's identity.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) own: Identity,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) timers: Timers,
}

impl Dialer {
    /// A copy with the cluster id set.
    pub(crate) fn of(&self, cluster: u128) -> Dialer {
        Dialer {
            own: Identity {
                cluster: Some(cluster),
                ..self.own
            },
            ..self.clone()
        }
    }

    /// A copy that identifies as `node`, with no cluster id.
    pub(crate) fn without_cluster(&self, node: NodeId) -> Dialer {
        Dialer {
            own: Identity {
                cluster: None,
                node,
            },
            ..self.clone()
        }
    }

    /// Connects and performs the handshake. `to` is the expected node id, if any.
    pub(crate) async fn open(
        &self,
        address: &str,
        to: Option<NodeId>,
        purpose: Purpose,
    ) -> Result<Connection, PeerError> {
        Ok(self.greet(address, to, purpose).await?.1)
    }

    /// Connects to whichever of a node's addresses responds. There must be at least one.
    pub(crate) async fn open_any(
        &self,
        addresses: &[String],
        to: NodeId,
        purpose: Purpose,
    ) -> Result<Connection, PeerError> {
        let mut dials = Vec::new();
        for (rank, address) in addresses.iter().enumerate() {
            dials.push(Box::pin(async move {
                // The recorded address comes first, and should win if both work.
                if rank > 0 {
                    tokio::time::sleep(self.timers.heartbeat() * 2).await;
                }
                self.open(address, Some(to), purpose).await
            }));
        }
        let (connection, _) = select_ok(dials).await?;
        Ok(connection)
    }

    /// Like [`Dialer::open`], and also returns the id of the node that responded.
    pub(crate) async fn greet(
        &self,
        address: &str,
        to: Option<NodeId>,
        purpose: Purpose,
    ) -> Result<(NodeId, Connection), PeerError> {
        let unreachable = |cause| PeerError::Unreachable {
            address: address.to_owned(),
            cause,
        };
        let greeting = async {
            let stream = self.transport.connect(address).await;
            let mut connection = Connection::over(stream.map_err(unreachable)?, purpose);
            let hello = Hello {
                cluster: self.own.cluster,
                from: self.own.node,
                to,
                purpose,
            };
            connection.writer.send(&hello, &[]).await?;
            let (greeting, _) = connection.reader.next::<Greeting>().await?;
            Ok((connection, greeting))
        };
        let timeout = self.timers.connect_timeout();
        // No request was sent yet, so a failed handshake counts as unreachable.
        let (connection, greeting) = match tokio::time::timeout(timeout, greeting).await {
            Ok(Ok(greeted)) => greeted,
            Ok(Err(PeerError::Unreachable { address, cause })) => {
                return Err(PeerError::Unreachable { address, cause });
            }
            Ok(Err(error)) => return Err(unreachable(io::Error::other(error))),
            Err(_) => return Err(unreachable(io::ErrorKind::TimedOut.into())),
        };
        match greeting {
            Greeting::Welcome { node } => Ok((node, connection)),
            Greeting::Refused { why } => Err(PeerError::Refused {
                address: address.to_owned(),
                why,
            }),
        }
    }
}

/// A framed connection to a peer.
pub(crate) struct Connection {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
}

impl Connection {
    pub(crate) fn over(stream: Stream, purpose: Purpose) -> Connection {
        let tail_bytes_max = purpose.tail_bytes_max();
        Connection {
            reader: Reader {
                half: BufReader::new(stream.read),
                tail_bytes_max,
            },
            writer: Writer {
                half: stream.write,
                tail_bytes_max,
            },
        }
    }

    /// Applies the size limits of `purpose`.
    pub(crate) fn set_purpose(&mut self, purpose: Purpose) {
        self.reader.tail_bytes_max = purpose.tail_bytes_max();
        self.writer.tail_bytes_max = purpose.tail_bytes_max();
    }

    /// Sends a request and awaits the response. After cancellation or an error the connection is
    /// out of sync and must be dropped.
    pub(crate) async fn ask(
        &mut self,
        request: &Request,
        tail: &[u8],
    ) -> Result<Answer, PeerError> {
        self.writer.send(request, tail).await?;
        let (answer, _) = self.reader.next().await?;
        Ok(answer)
    }
}

async fn write(half: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> Result<(), PeerError> {
    half.write_all(frame).await?;
    Ok(half.flush().await?)
}

async fn read<T: DeserializeOwned>(
    half: &mut (impl AsyncRead + Unpin),
    tail_bytes_max: u32,
) -> Result<(T, Vec<u8>), PeerError> {
    let mut header = [0; FRAME_HEADER_BYTES];
    half.read_exact(&mut header).await?;
    let (header, sum) = wire::Header::parse(&header, tail_bytes_max)?;
    let mut head = vec![0; header.head_bytes as usize];
    half.read_exact(&mut head).await?;
    let mut tail = vec![0; header.tail_bytes as usize];
    half.read_exact(&mut tail).await?;
    let message = header.decode(sum, &head, &tail)?;
    Ok((message, tail))
}

/// Turns a local failure into a broken connection.
pub(crate) fn stopped(error: impl std::error::Error + Send + Sync + 'static) -> PeerError {
    PeerError::Broken(std::io::Error::other(error))
}
