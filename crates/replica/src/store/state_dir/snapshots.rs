//! The snapshots of a running node, by the numbers that their handles have.

use super::AT_START;
use super::draft::Draft;
use super::spool::Spool;
use crate::format::log::LogId;
use crate::format::snapshot::{Arriving, CHUNK_BYTES, Identity, Manifest};
use crate::format::wire::SnapshotOutline;
use crate::model::error::ReplicaError;
use crate::store::database::{Database, GENERATION, Recovered};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The snapshots that are being written or read.
#[derive(Debug)]
pub(in crate::store) struct Snapshots {
    pub(super) state: PathBuf,
    identity: Identity,
    stored: BTreeMap<u64, Stored>,
    next: u64,
    /// The last entry of the snapshot that a start would load.
    durable: Option<LogId>,
}

#[derive(Debug)]
enum Stored {
    Building(Draft),
    Arriving(Spool),
    /// Once it is replaced, only this handle keeps its file.
    Finished {
        database: Database,
        generation: u64,
    },
}

impl Stored {
    fn chunk(&self, chunk: u64) -> Result<Vec<u8>, ReplicaError> {
        match self {
            Stored::Building(draft) => draft.database.chunk(GENERATION, chunk),
            Stored::Arriving(spool) => spool.chunk(chunk),
            Stored::Finished {
                database,
                generation,
            } => database.chunk(*generation, chunk),
        }
    }
}

impl Snapshots {
    pub(super) fn new(state: PathBuf, identity: Identity) -> Snapshots {
        Snapshots {
            state,
            identity,
            stored: BTreeMap::new(),
            next: AT_START + 1,
            durable: None,
        }
    }

    /// Adds the snapshot that was found at startup, and gives it its number.
    pub(super) fn load(&mut self, database: Database, recovered: &mut Recovered) {
        let generation = std::mem::replace(&mut recovered.generation, AT_START);
        let finished = Stored::Finished {
            database,
            generation,
        };
        self.stored.insert(AT_START, finished);
        self.durable = recovered.manifest.last;
    }

    /// Adds the last transfer of the previous run, if any, and deletes the earlier ones.
    pub(in crate::store) fn load_arriving(&mut self) -> Result<Option<Arriving>, ReplicaError> {
        let mut numbers = Spool::list(&self.state)?;
        let Some(last) = numbers.pop() else {
            return Ok(None);
        };
        for number in numbers {
            Spool::remove(&self.state, number)?;
        }
        self.next = last + 1;
        match Spool::outline(&self.state, last) {
            Ok(arriving) => {
                let spool = Spool::open(&self.state, last)?;
                self.stored.insert(last, Stored::Arriving(spool));
                Ok(Some(arriving))
            }
            Err(error) => {
                tracing::warn!(%error, "discarding partial snapshot");
                Spool::remove(&self.state, last)?;
                Ok(None)
            }
        }
    }

    pub(super) fn begin(
        &mut self,
        arriving: Option<Box<SnapshotOutline>>,
    ) -> Result<u64, ReplicaError> {
        let number = self.next;
        self.next += 1;
        let stored = match arriving {
            Some(outline) => {
                let arriving = Arriving {
                    generation: number,
                    outline: *outline,
                };
                Stored::Arriving(Spool::create(&self.state, &arriving)?)
            }
            None => Stored::Building(Draft::create(&self.state, number)?),
        };
        self.stored.insert(number, stored);
        Ok(number)
    }

    /// The stream bytes that a transfer need not send again.
    pub(super) fn held(&self, number: u64) -> Result<u64, ReplicaError> {
        match self.stored.get(&number) {
            Some(Stored::Arriving(spool)) => spool.held(),
            _ => Err(ReplicaError::ArrivesAnew),
        }
    }

    pub(super) fn write(
        &mut self,
        number: u64,
        first: u64,
        stream: &[u8],
    ) -> Result<(), ReplicaError> {
        match self.stored.get_mut(&number) {
            Some(Stored::Building(draft)) => draft.database.write(first, stream),
            Some(Stored::Arriving(spool)) => spool.write(first, stream),
            // Another connection has completed the transfer.
            Some(Stored::Finished { .. }) | None => Err(ReplicaError::ArrivesAnew),
        }
    }

    /// Makes the snapshot durable, unless a newer one is. Either way it stays readable.
    pub(super) fn complete(
        &mut self,
        number: u64,
        manifest: &Manifest,
    ) -> Result<(), ReplicaError> {
        // A build can end after a newer snapshot was installed, and the log purged up to that.
        if manifest.last < self.durable {
            return Ok(());
        }
        let draft = match self.stored.remove(&number).ok_or(ReplicaError::Stopped)? {
            Stored::Building(draft) => draft,
            Stored::Arriving(spool) => {
                let mut draft = Draft::create(&self.state, number)?;
                for chunk in 0..manifest.chunks() {
                    draft.database.write(chunk, &spool.chunk(chunk)?)?;
                }
                draft
            }
            finished @ Stored::Finished { .. } => {
                self.stored.insert(number, finished);
                return Ok(());
            }
        };
        draft.database.set_identity(&self.identity, true)?;
        draft.database.set_manifest(manifest)?;
        draft.publish()?;
        self.durable = manifest.last;
        let finished = Stored::Finished {
            database: Database::open(&self.state, &self.state)?,
            generation: GENERATION,
        };
        self.stored.insert(number, finished);
        Spool::remove(&self.state, number)
    }

    pub(super) fn read(
        &self,
        number: u64,
        offset: u64,
        bytes: usize,
    ) -> Result<Vec<u8>, ReplicaError> {
        let stored = self.stored.get(&number).ok_or(ReplicaError::Stopped)?;
        let chunk_bytes = CHUNK_BYTES as u64;
        let mut stream = Vec::with_capacity(bytes + 2 * CHUNK_BYTES);
        let skipped = (offset % chunk_bytes) as usize;
        for chunk in offset / chunk_bytes.. {
            if stream.len() >= skipped + bytes {
                break;
            }
            stream.extend_from_slice(&stored.chunk(chunk)?);
        }
        stream.truncate(skipped + bytes);
        stream.drain(..skipped);
        Ok(stream)
    }

    /// Frees a snapshot's space. The durable one is only closed, since nothing but a newer one replaces it.
    pub(super) fn remove(&mut self, number: u64) -> Result<(), ReplicaError> {
        self.stored.remove(&number);
        Spool::remove(&self.state, number)
    }
}
