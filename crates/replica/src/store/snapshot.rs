//! Handles for writing, reading and replacing snapshots.
//!
//! Each snapshot is a generation in the storage backend. A generation lives while it is the newest
//! or has a handle, so it cannot vanish during a transfer to a follower.

use super::data_dir::DirectoryLock;
use super::partial_snapshot::{PartialSlot, WritePermit};
use super::state_dir::Snapshots;
use crate::format::snapshot::{Arriving, CHUNK_BYTES, Manifest, RollbackMarker};
use crate::format::wire::SnapshotOutline;
use crate::model::error::ReplicaError;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::JoinHandle;
use tokio::sync::oneshot;

/// Callers await each response, so only a bug can fill this queue. A full queue blocks the sender.
const REQUESTS_MAX: usize = 1_024;
/// Maximum bytes returned by one read.
pub const READ_BYTES_MAX: usize = 1 << 20;

pub(super) type Responder<T> = oneshot::Sender<Result<T, ReplicaError>>;

#[derive(Debug)]
pub(super) enum Request {
    Begin {
        arriving: Option<Box<SnapshotOutline>>,
        responder: Responder<u64>,
    },
    Held {
        generation: u64,
        responder: Responder<u64>,
    },
    Write {
        generation: u64,
        first: u64,
        stream: Vec<u8>,
        responder: Responder<()>,
    },
    Complete {
        generation: u64,
        manifest: Box<Manifest>,
        responder: Responder<()>,
    },
    Read {
        generation: u64,
        offset: u64,
        bytes_max: usize,
        responder: Responder<Vec<u8>>,
    },
    Remove(u64),
    MarkRolledBack {
        found: RollbackMarker,
        responder: Responder<ReplicaError>,
    },
}

impl Request {
    /// Runs the request synchronously. The requester may be gone.
    fn execute(self, generations: &mut dyn Generations) {
        match self {
            Request::Begin {
                arriving,
                responder,
            } => {
                drop(responder.send(generations.begin(arriving.as_deref())));
            }
            Request::Held {
                generation,
                responder,
            } => {
                drop(responder.send(generations.held(generation)));
            }
            Request::Write {
                generation,
                stream,
                responder,
                ..
            } => drop(responder.send(generations.write(generation, &stream))),
            Request::Complete {
                generation,
                manifest,
                responder,
            } => drop(responder.send(generations.complete(generation, &manifest))),
            Request::Read {
                generation,
                offset,
                bytes_max,
                responder,
            } => drop(responder.send(generations.read(generation, offset, bytes_max))),
            Request::Remove(generation) => generations.remove(generation),
            Request::MarkRolledBack { found, responder } => {
                drop(responder.send(Ok(generations.put_back(&found))));
            }
        }
    }
}

/// A custom snapshot backend, for simulation. Each call is durable when it returns.
pub trait Generations: Debug + Send {
    /// Allocates a generation. An `arriving` outline is kept until the generation is completed or
    /// removed, or another transfer begins.
    ///
    /// # Errors
    /// The storage failed.
    fn begin(&mut self, arriving: Option<&SnapshotOutline>) -> Result<u64, ReplicaError>;

    /// The partial snapshot left by the previous run, if any.
    fn arriving(&self) -> Option<Arriving>;

    /// The number of stream bytes stored for a generation.
    ///
    /// # Errors
    /// The storage failed.
    fn held(&self, generation: u64) -> Result<u64, ReplicaError>;

    /// Appends to a generation's stream.
    ///
    /// # Errors
    /// The storage failed.
    fn write(&mut self, generation: u64, stream: &[u8]) -> Result<(), ReplicaError>;

    /// Completes a generation with its manifest.
    ///
    /// # Errors
    /// The storage failed.
    fn complete(&mut self, generation: u64, manifest: &Manifest) -> Result<(), ReplicaError>;

    /// Reads up to `bytes_max` stream bytes from `offset`.
    ///
    /// # Errors
    /// The storage failed.
    fn read(&self, generation: u64, offset: u64, bytes_max: usize)
    -> Result<Vec<u8>, ReplicaError>;

    /// Deletes a generation.
    fn remove(&mut self, generation: u64);

    /// The error that stops a rolled-back node. By default no marker is stored, since only real
    /// directories get restored.
    fn put_back(&self, found: &RollbackMarker) -> ReplicaError {
        ReplicaError::NotWhole {
            file: "the disk".into(),
            why: found.why(),
        }
    }
}

/// A handle to the snapshot store. Dropping the last one closes the database.
#[derive(Clone, Debug)]
pub struct Recovery {
    pub(super) backend: Backend,
    pub(super) partial: PartialSlot,
}

/// Generations hold this instead of a [`Recovery`], which would form a reference cycle.
#[derive(Clone, Debug)]
pub(super) enum Backend {
    Thread(Arc<DatabaseThread>),
    Custom(Arc<Mutex<dyn Generations>>),
}

/// The database thread, and the directory lock that must outlive it.
#[derive(Debug)]
pub(super) struct DatabaseThread {
    requests: Option<mpsc::SyncSender<Request>>,
    thread: Option<JoinHandle<()>>,
    _lock: Arc<DirectoryLock>,
}

impl Drop for DatabaseThread {
    fn drop(&mut self) {
        drop(self.requests.take());
        if let Some(thread) = self.thread.take() {
            // A panic was already reported, and failed all later requests.
            let _ = thread.join();
        }
    }
}

/// What happens to a generation when its last handle is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retention {
    /// Kept as a snapshot.
    Complete,
    /// Kept so that the transfer can resume.
    Partial,
    /// Deleted.
    Discard,
}

/// A stored snapshot stream; see [`Retention`] for its lifetime.
#[derive(Debug)]
pub(super) struct Generation {
    pub(super) number: u64,
    retention: Mutex<Retention>,
    backend: Backend,
}

impl Generation {
    fn retention(&self) -> MutexGuard<'_, Retention> {
        self.retention
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks a partial generation for deletion. A completed one is kept.
    pub(super) fn abandon(&self) {
        let mut retention = self.retention();
        if *retention == Retention::Partial {
            *retention = Retention::Discard;
        }
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if *self.retention() == Retention::Discard {
            // If the backend has stopped, the next startup removes it.
            let _ = self.backend.send(Request::Remove(self.number));
        }
    }
}

impl Backend {
    fn send(&self, request: Request) -> Result<(), ReplicaError> {
        match self {
            Backend::Thread(thread) => thread
                .requests
                .as_ref()
                .and_then(|requests| requests.send(request).ok())
                .ok_or(ReplicaError::Stopped),
            Backend::Custom(generations) => {
                let mut generations = generations.lock().unwrap_or_else(PoisonError::into_inner);
                request.execute(&mut *generations);
                Ok(())
            }
        }
    }

    pub(super) async fn ask<T>(
        &self,
        request: impl FnOnce(Responder<T>) -> Request,
    ) -> Result<T, ReplicaError> {
        let (responder, answered) = oneshot::channel();
        self.send(request(responder))?;
        answered.await.unwrap_or(Err(ReplicaError::Stopped))
    }

    pub(super) fn generation(&self, number: u64, retention: Retention) -> Arc<Generation> {
        Arc::new(Generation {
            number,
            retention: Mutex::new(retention),
            backend: self.clone(),
        })
    }

    pub(super) async fn read(
        &self,
        generation: u64,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, ReplicaError> {
        let read = |responder| Request::Read {
            generation,
            offset,
            bytes_max,
            responder,
        };
        self.ask(read).await
    }
}

impl Recovery {
    /// Moves the snapshots to their own thread, which ends when all handles are dropped.
    pub(super) fn serve(
        snapshots: Snapshots,
        lock: Arc<DirectoryLock>,
        arriving: Option<Arriving>,
    ) -> Result<Recovery, ReplicaError> {
        let (requests, receiver) = mpsc::sync_channel(REQUESTS_MAX);
        let thread = snapshots.serve(receiver)?;
        let backend = Backend::Thread(Arc::new(DatabaseThread {
            requests: Some(requests),
            thread: Some(thread),
            _lock: lock,
        }));
        Ok(Recovery {
            partial: PartialSlot::new(&backend, arriving),
            backend,
        })
    }

    /// Creates a store on a custom backend.
    #[must_use]
    pub fn elsewhere(generations: Arc<Mutex<dyn Generations>>) -> Recovery {
        let arriving = {
            let generations = generations.lock().unwrap_or_else(PoisonError::into_inner);
            generations.arriving()
        };
        let backend = Backend::Custom(generations);
        Recovery {
            partial: PartialSlot::new(&backend, arriving),
            backend,
        }
    }

    /// A reader for the snapshot loaded at startup.
    pub(crate) fn reader(&self, generation: u64, manifest: &Manifest) -> SnapshotReader {
        SnapshotReader {
            generation: self.backend.generation(generation, Retention::Complete),
            bytes: manifest.bytes,
            checksum: manifest.checksum,
        }
    }

    /// Starts a locally built snapshot, which is deleted if dropped before completion.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn begin(&self) -> Result<SnapshotWriter, ReplicaError> {
        let begin = |responder| Request::Begin {
            arriving: None,
            responder,
        };
        let number = self.backend.ask(begin).await?;
        let generation = self.backend.generation(number, Retention::Discard);
        Ok(SnapshotWriter::new(generation, None))
    }

    /// Durably marks the directory as rolled back, and returns the error that stops the node.
    pub(crate) async fn mark_rolled_back(&self, found: RollbackMarker) -> ReplicaError {
        let mark = |responder| Request::MarkRolledBack { found, responder };
        // If the marker cannot be written, the disk error stops the node instead.
        self.backend.ask(mark).await.unwrap_or_else(|fault| fault)
    }
}

/// Writes a snapshot stream in pieces of any length.
#[derive(Debug)]
pub struct SnapshotWriter {
    generation: Arc<Generation>,
    pending: Vec<u8>,
    chunks: u64,
    bytes: u64,
    checksum: crc32fast::Hasher,
    /// Set for received snapshots: only the newest connection may write.
    permit: Option<WritePermit>,
}

impl SnapshotWriter {
    pub(super) fn new(generation: Arc<Generation>, permit: Option<WritePermit>) -> SnapshotWriter {
        SnapshotWriter {
            generation,
            pending: Vec::new(),
            chunks: 0,
            bytes: 0,
            checksum: crc32fast::Hasher::new(),
            permit,
        }
    }

    /// Advances past data that is already stored.
    pub(super) fn skip_stored(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.chunks = self.bytes.div_ceil(CHUNK_BYTES as u64);
        self.checksum.update(piece);
    }

    /// The stream length so far, including resumed data.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends to the stream, buffering at most one chunk.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn write(&mut self, piece: &[u8]) -> Result<(), ReplicaError> {
        self.bytes += piece.len() as u64;
        self.checksum.update(piece);
        self.pending.extend_from_slice(piece);
        let whole = self.pending.len() - self.pending.len() % CHUNK_BYTES;
        if whole == 0 {
            return Ok(());
        }
        let rest = self.pending.split_off(whole);
        let stream = std::mem::replace(&mut self.pending, rest);
        self.store(stream).await
    }

    async fn store(&mut self, stream: Vec<u8>) -> Result<(), ReplicaError> {
        let _held = match &self.permit {
            Some(permit) => Some(permit.take().await?),
            None => None,
        };
        let first = self.chunks;
        let generation = self.generation.number;
        self.chunks += stream.len().div_ceil(CHUNK_BYTES) as u64;
        let write = |responder| Request::Write {
            generation,
            first,
            stream,
            responder,
        };
        self.generation.backend.ask(write).await
    }

    /// Ends the stream. It becomes a snapshot only once its manifest is written.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn finish(mut self) -> Result<SnapshotReader, ReplicaError> {
        let rest = std::mem::take(&mut self.pending);
        if !rest.is_empty() {
            self.store(rest).await?;
        }
        Ok(SnapshotReader {
            generation: self.generation,
            bytes: self.bytes,
            checksum: self.checksum.finalize(),
        })
    }
}

/// Random access to a snapshot stream; openraft's snapshot data type.
#[derive(Clone, Debug)]
pub struct SnapshotReader {
    pub(super) generation: Arc<Generation>,
    bytes: u64,
    checksum: u32,
}

impl PartialEq for SnapshotReader {
    fn eq(&self, other: &Self) -> bool {
        self.generation.number == other.generation.number
    }
}

impl SnapshotReader {
    /// Stream length in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// crc32 of the stream.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    /// Reads from `offset`, up to `bytes_max` and [`READ_BYTES_MAX`]. Empty only at the end.
    ///
    /// # Errors
    /// The disk failed, or a chunk is corrupt.
    pub async fn read(&self, offset: u64, bytes_max: usize) -> Result<Vec<u8>, ReplicaError> {
        let left = self.bytes.saturating_sub(offset);
        let bytes_max = bytes_max
            .min(READ_BYTES_MAX)
            .min(usize::try_from(left).unwrap_or(usize::MAX));
        if bytes_max == 0 {
            return Ok(Vec::new());
        }
        let Generation {
            number, backend, ..
        } = &*self.generation;
        backend.read(*number, offset, bytes_max).await
    }

    /// Completes the snapshot with its manifest. It or a newer one is then durable.
    pub(crate) async fn complete(&self, manifest: Manifest) -> Result<(), ReplicaError> {
        let complete = |responder| Request::Complete {
            generation: self.generation.number,
            manifest: Box::new(manifest),
            responder,
        };
        self.generation.backend.ask(complete).await?;
        *self.generation.retention() = Retention::Complete;
        Ok(())
    }

    /// Deletes this snapshot after its last reader. A newer one must be durable.
    pub(crate) fn supersede(&self) {
        *self.generation.retention() = Retention::Discard;
    }
}
