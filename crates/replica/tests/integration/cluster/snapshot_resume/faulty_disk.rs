//! A disk with a real log and in-memory snapshots that tests can corrupt.

use fermata_replica::ReplicaError;
use fermata_replica::format::snapshot::{Arriving, Manifest};
use fermata_replica::format::wire::SnapshotOutline;
use fermata_replica::state_machine::StateMachine;
use fermata_replica::store::{Directory, Disk, Generations, LogStore, Owner, Recovery, Store};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

#[derive(Debug, Default)]
pub(crate) struct MemorySnapshots {
    streams: BTreeMap<u64, Vec<u8>>,
    arriving: Option<Arriving>,
    last_generation: u64,
    has_failed: bool,
}

impl MemorySnapshots {
    /// Makes all later writes fail.
    pub(crate) fn fail(&mut self) {
        self.has_failed = true;
    }

    /// Flips a bit in the middle of the partial snapshot. Returns false if there is none.
    pub(crate) fn try_corrupt(&mut self) -> bool {
        let arriving = self.arriving.as_ref();
        let stream = arriving.and_then(|it| self.streams.get_mut(&it.generation));
        let Some(stream) = stream.filter(|it| !it.is_empty()) else {
            return false;
        };
        let middle = stream.len() / 2;
        stream[middle] ^= 1;
        true
    }

    /// The number of stored generations.
    pub(crate) fn count(&self) -> usize {
        self.streams.len()
    }

    fn clear_partial(&mut self, generation: u64) {
        self.arriving.take_if(|it| it.generation == generation);
    }
}

impl Generations for MemorySnapshots {
    fn begin(&mut self, arriving: Option<&SnapshotOutline>) -> Result<u64, ReplicaError> {
        self.last_generation += 1;
        self.streams.insert(self.last_generation, Vec::new());
        if let Some(outline) = arriving {
            self.arriving = Some(Arriving {
                generation: self.last_generation,
                outline: outline.clone(),
            });
        }
        Ok(self.last_generation)
    }

    fn arriving(&self) -> Option<Arriving> {
        self.arriving.clone()
    }

    fn held(&self, generation: u64) -> Result<u64, ReplicaError> {
        Ok(self.streams[&generation].len() as u64)
    }

    fn write(&mut self, generation: u64, stream: &[u8]) -> Result<(), ReplicaError> {
        if self.has_failed {
            return Err(ReplicaError::Io {
                doing: "writing",
                file: "the snapshots".into(),
                cause: Arc::new(io::ErrorKind::StorageFull.into()),
            });
        }
        let held = self.streams.entry(generation).or_default();
        held.extend_from_slice(stream);
        Ok(())
    }

    fn complete(&mut self, generation: u64, _manifest: &Manifest) -> Result<(), ReplicaError> {
        self.clear_partial(generation);
        Ok(())
    }

    fn read(
        &self,
        generation: u64,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, ReplicaError> {
        let rest = &self.streams[&generation][offset as usize..];
        Ok(rest[..rest.len().min(bytes_max)].to_vec())
    }

    fn remove(&mut self, generation: u64) {
        self.clear_partial(generation);
        self.streams.remove(&generation);
    }
}

pub(crate) struct FaultyDisk {
    pub(crate) directory: PathBuf,
    pub(crate) snapshots: Arc<Mutex<MemorySnapshots>>,
}

impl Disk for FaultyDisk {
    type Log = LogStore;

    fn cluster(&self) -> Result<Option<u128>, ReplicaError> {
        Directory(self.directory.clone()).cluster()
    }

    fn open(self, owner: Owner) -> Result<(LogStore, StateMachine), ReplicaError> {
        let store = Store::open(&self.directory, owner)?;
        let machine = StateMachine::recover(Recovery::elsewhere(self.snapshots), None)?;
        Ok((store.log, machine))
    }

    fn flush(log: &LogStore) -> impl Future<Output = io::Result<()>> + Send {
        log.flush()
    }
}
