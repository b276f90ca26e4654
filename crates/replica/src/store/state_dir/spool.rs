//! Keeps the received part of a snapshot in a plain file of chunk records.
//!
//! A transfer resumes after a crash, when a database that was being written is not safe to open. Here
//! each chunk has its own place and checksum, so a crash can only shorten what is held.

use crate::format::record::{HEADER_BYTES, Kind, open, seal};
use crate::format::snapshot::{Arriving, CHUNK_BYTES, STORED_CHUNK_BYTES_MAX};
use crate::model::error::ReplicaError;
use crate::store::database::{SYNC_EVERY_BYTES, chunk_key};
use crate::store::{durable, files};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const SUFFIX: &str = ".arriving";
const OUTLINE: &str = "outline";
const CHUNKS: &str = "chunks";
const RECORD_BYTES: u64 = STORED_CHUNK_BYTES_MAX as u64;

/// A snapshot that is being received. It outlives the process.
#[derive(Debug)]
pub(super) struct Spool {
    generation: u64,
    path: PathBuf,
    file: File,
    file_bytes: u64,
    unsynced_bytes: usize,
}

fn directory(state: &Path, generation: u64) -> PathBuf {
    state.join(format!("{generation}{SUFFIX}"))
}

impl Spool {
    /// The generations that have a spool, oldest first.
    pub(super) fn list(state: &Path) -> Result<Vec<u64>, ReplicaError> {
        let number = |name: &String| name.strip_suffix(SUFFIX)?.parse::<u64>().ok();
        let mut generations = Vec::from_iter(files::names(state)?.iter().filter_map(number));
        generations.sort_unstable();
        Ok(generations)
    }

    pub(super) fn create(state: &Path, arriving: &Arriving) -> Result<Spool, ReplicaError> {
        let directory = directory(state, arriving.generation);
        fs::create_dir(&directory).map_err(ReplicaError::io("creating", &directory))?;
        let spool = Spool::open(state, arriving.generation)?;
        durable::write_durably(&directory, OUTLINE, &arriving.to_bytes()?)?;
        durable::sync(state)?;
        Ok(spool)
    }

    pub(super) fn open(state: &Path, generation: u64) -> Result<Spool, ReplicaError> {
        let path = directory(state, generation).join(CHUNKS);
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(ReplicaError::io("opening", &path))?;
        let metadata = file
            .metadata()
            .map_err(ReplicaError::io("reading", &path))?;
        Ok(Spool {
            generation,
            path,
            file,
            file_bytes: metadata.len(),
            unsynced_bytes: 0,
        })
    }

    pub(super) fn outline(state: &Path, generation: u64) -> Result<Arriving, ReplicaError> {
        let path = directory(state, generation).join(OUTLINE);
        let record = fs::read(&path).map_err(ReplicaError::io("reading", &path))?;
        let outline = Arriving::from_bytes(&record)?.outline;
        Ok(Arriving {
            generation,
            outline,
        })
    }

    /// The spool must be closed, since NFS cannot remove a directory with an open file.
    pub(super) fn remove(state: &Path, generation: u64) -> Result<(), ReplicaError> {
        files::remove(&directory(state, generation))
    }

    /// Stores part of the stream, from chunk `first` on.
    pub(super) fn write(&mut self, first: u64, stream: &[u8]) -> Result<(), ReplicaError> {
        let mut records = Vec::new();
        for (chunk, body) in (first..).zip(stream.chunks(CHUNK_BYTES)) {
            records.extend(seal(Kind::Chunk, &chunk_key(self.generation, chunk), body));
        }
        let offset = first * RECORD_BYTES;
        self.file
            .write_all_at(&records, offset)
            .map_err(ReplicaError::io("writing", &self.path))?;
        self.file_bytes = self.file_bytes.max(offset + records.len() as u64);
        self.unsynced_bytes += stream.len();
        if self.unsynced_bytes >= SYNC_EVERY_BYTES {
            self.file
                .sync_data()
                .map_err(ReplicaError::io("syncing", &self.path))?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    pub(super) fn chunk(&self, chunk: u64) -> Result<Vec<u8>, ReplicaError> {
        let offset = chunk * RECORD_BYTES;
        let bytes = self.file_bytes.saturating_sub(offset).min(RECORD_BYTES);
        let mut record = vec![0; bytes as usize];
        self.file
            .read_exact_at(&mut record, offset)
            .map_err(ReplicaError::io("reading", &self.path))?;
        open(Kind::Chunk, &chunk_key(self.generation, chunk), &record)?;
        record.drain(..HEADER_BYTES);
        Ok(record)
    }

    /// The stream bytes before the first chunk that is missing or corrupt.
    pub(super) fn held(&self) -> Result<u64, ReplicaError> {
        let mut held = 0;
        for chunk in 0..self.file_bytes.div_ceil(RECORD_BYTES) {
            match self.chunk(chunk) {
                Ok(body) => held += body.len() as u64,
                Err(ReplicaError::Format(_)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(held)
    }
}
