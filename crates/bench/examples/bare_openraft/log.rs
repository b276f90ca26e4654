//! The log: in memory, and in a file which one thread writes and syncs in order.

use crate::bytes::{decode, encode};
use crate::{LogEntry, LogId, TypeConfig, Vote, no_snapshots};
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs::File;
use std::io::{self, Read, Write as _};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// Most writes that wait for the disk.
const WRITES_MAX: usize = 1_024;

#[derive(Serialize, Deserialize)]
enum Record {
    Vote(Vote),
    Entry(LogEntry),
    /// All entries from this index on are gone.
    GoneFrom(u64),
}

/// Who waits for a record to be durable.
enum Waiting {
    Nobody,
    Raft(IOFlushed<TypeConfig>),
    Call(oneshot::Sender<io::Result<()>>),
}

struct Write {
    bytes: Vec<u8>,
    waiting: Waiting,
}

/// What the file holds, in memory.
struct Kept {
    vote: Option<Vote>,
    entries: BTreeMap<u64, LogEntry>,
    writes: SyncSender<Write>,
}

#[derive(Clone)]
pub(crate) struct Log(Arc<Mutex<Kept>>);

impl Log {
    pub(crate) fn open(directory: &Path) -> io::Result<Log> {
        std::fs::create_dir_all(directory)?;
        let path = directory.join("log");
        let mut options = File::options();
        let mut file = options.create(true).append(true).read(true).open(path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let (mut vote, mut entries) = (None, BTreeMap::new());
        let mut rest = bytes.as_slice();
        while let Some((length, after)) = rest.split_first_chunk::<4>()
            && let Some((record, after)) =
                after.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            match decode(record)? {
                Record::Vote(saved) => vote = Some(saved),
                Record::Entry(entry) => drop(entries.insert(entry.log_id.index, entry)),
                Record::GoneFrom(index) => drop(entries.split_off(&index)),
            }
            rest = after;
        }
        // The end of a record that a kill cut off.
        file.set_len((bytes.len() - rest.len()) as u64)?;
        file.sync_all()?;
        let (writes, written) = sync_channel(WRITES_MAX);
        std::thread::spawn(move || write_all(file, &written));
        Ok(Log(Arc::new(Mutex::new(Kept {
            vote,
            entries,
            writes,
        }))))
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Kept {
    fn write(&self, bytes: Vec<u8>, waiting: Waiting) -> io::Result<()> {
        let gone = |_| io::Error::other("the log's writer has stopped: its disk failed");
        self.writes.send(Write { bytes, waiting }).map_err(gone)
    }
}

/// Writes what waits, syncs it at once, and tells those who wait; ends with the first failure.
fn write_all(mut file: File, writes: &Receiver<Write>) {
    while let Ok(first) = writes.recv() {
        let batch: Vec<Write> = std::iter::once(first).chain(writes.try_iter()).collect();
        let bytes: Vec<u8> = batch.iter().flat_map(|write| write.bytes.clone()).collect();
        let written = file.write_all(&bytes).and_then(|()| file.sync_data());
        let told = || match &written {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        for write in batch {
            match write.waiting {
                Waiting::Nobody => {}
                Waiting::Raft(callback) => callback.io_completed(told()),
                // Who no longer waits, stopped.
                Waiting::Call(sender) => drop(sender.send(told())),
            }
        }
        if let Err(error) = written {
            eprintln!("the log cannot be written: {error}");
            return;
        }
    }
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<LogEntry>> {
        let kept = self.kept();
        Ok(kept.entries.range(range).map(|(_, e)| e.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.kept().vote)
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        Ok(LogState {
            last_purged_log_id: None,
            last_log_id: self.kept().entries.values().last().map(|last| last.log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (sender, durable) = oneshot::channel();
        {
            let mut kept = self.kept();
            kept.vote = Some(*vote);
            kept.write(encode(&Record::Vote(*vote))?, Waiting::Call(sender))?;
        }
        durable
            .await
            .unwrap_or_else(|gone| Err(io::Error::other(gone)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut kept = self.kept();
        let mut bytes = Vec::new();
        for entry in entries {
            kept.entries.insert(entry.log_id.index, entry.clone());
            bytes.extend(encode(&Record::Entry(entry))?);
        }
        kept.write(bytes, Waiting::Raft(callback))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let first_gone = last.map_or(0, |last| last.index + 1);
        let mut kept = self.kept();
        drop(kept.entries.split_off(&first_gone));
        // It rides along with the next append or vote.
        kept.write(encode(&Record::GoneFrom(first_gone))?, Waiting::Nobody)
    }

    async fn purge(&mut self, _upto: LogId) -> io::Result<()> {
        no_snapshots()
    }
}
