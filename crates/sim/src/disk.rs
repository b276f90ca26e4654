//! A node's simulated disk, which loses unsynced writes in a crash.
//!
//! Writes are ordered, as in a write-ahead log, and become durable when a later sync completes. A
//! crash keeps the durable writes, and tears the rest ([`torn_write`]). A failed disk rejects every
//! sync.
//!
//! Snapshot writes are durable at once. The tests of the real store cover interrupted ones.

use crate::log::Log;
use crate::torn_write;
use crate::trace::{EventKind, Trace};
use fermata_replica::ReplicaError;
use fermata_replica::format::snapshot::{Arriving, Manifest};
use fermata_replica::format::wire::SnapshotOutline;
use fermata_replica::raft::{LogEntry, LogId, Vote};
use fermata_replica::state_machine::StateMachine;
use fermata_replica::store::{self, Generations, Owner, Recovery, SyncTracker};
use openraft::EntryPayload;
use openraft::storage::IOFlushed;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The longest sync of a healthy disk.
const SYNC_US_MAX: u64 = 2_000;
const HUNG_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One write.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    /// The vote.
    Vote(Vote),
    /// An entry at the end of the log.
    Append(LogEntry),
    /// Removes the entries after this one.
    Truncate(Option<LogId>),
    /// Removes the entries up to this one.
    Purge(LogId),
    /// The commit index.
    Commit(LogId),
}

/// The contents of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) vote: Option<Vote>,
    pub(crate) entries: BTreeMap<u64, LogEntry>,
    pub(crate) purged: Option<LogId>,
    pub(crate) committed: Option<LogId>,
}

impl Contents {
    fn apply(&mut self, write: Write) {
        match write {
            Write::Vote(vote) => self.vote = Some(vote),
            Write::Append(entry) => {
                self.entries.insert(entry.log_id.index, entry);
            }
            Write::Truncate(last) => {
                let first = last.map_or(0, |last| last.index + 1);
                self.entries.split_off(&first);
            }
            Write::Purge(upto) => {
                self.entries = self.entries.split_off(&(upto.index + 1));
                self.purged = Some(upto);
            }
            Write::Commit(id) => self.committed = Some(id),
        }
    }

    /// The last entry, or the last that was purged.
    pub(crate) fn last(&self) -> Option<LogId> {
        let last = self.entries.last_key_value();
        last.map(|(_, entry)| entry.log_id).or(self.purged)
    }
}

/// A snapshot's stream, and its manifest once it is complete.
#[derive(Clone, Debug, Default)]
struct Generation {
    stream: Vec<u8>,
    manifest: Option<Manifest>,
}

/// Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Disk(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    host: String,
    trace: Trace,
    random: StdRng,
    cluster: Option<u128>,
    /// The log as the node reads it.
    live: Contents,
    /// The part that survives every crash.
    durable: Contents,
    /// The writes that the last sync made durable.
    last_synced: Vec<Write>,
    /// Unsynced writes, in order.
    pending: VecDeque<Write>,
    /// The number of writes since the last crash, and how many of them are durable.
    written: u64,
    synced: u64,
    /// When the last requested sync begins and completes.
    last_sync: Option<std::ops::Range<Instant>>,
    syncs: SyncTracker,
    is_hung: bool,
    sync_delay: Duration,
    has_failed: bool,
    is_catching_up: bool,
    generations: BTreeMap<u64, Generation>,
    /// The snapshot that a peer is sending.
    arriving: Option<Arriving>,
}

impl Disk {
    /// An empty disk.
    pub(crate) fn new(host: &str, trace: Trace, seed: u64) -> Disk {
        Disk(Arc::new(Mutex::new(State {
            host: host.to_owned(),
            trace,
            random: StdRng::seed_from_u64(seed),
            cluster: None,
            live: Contents::default(),
            durable: Contents::default(),
            last_synced: Vec::new(),
            pending: VecDeque::new(),
            written: 0,
            synced: 0,
            last_sync: None,
            syncs: SyncTracker::default(),
            is_hung: false,
            sync_delay: Duration::ZERO,
            has_failed: false,
            is_catching_up: false,
            generations: BTreeMap::new(),
            arriving: None,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the log, including unsynced writes.
    pub(crate) fn read<R>(&self, access: impl FnOnce(&Contents) -> R) -> R {
        access(&self.lock().live)
    }

    /// Writes without syncing.
    pub(crate) fn write(&self, writes: impl IntoIterator<Item = Write>) {
        let mut state = self.lock();
        for write in writes {
            state.record(&write);
            state.live.apply(write.clone());
            state.pending.push_back(write);
            state.written += 1;
        }
    }

    /// Starts a sync of all writes so far. The returned future waits for it.
    pub(crate) fn sync(&self) -> impl Future<Output = io::Result<()>> + Send + use<> {
        let (mut state, now) = (self.lock(), Instant::now());
        let latency = Duration::from_micros(state.random.random_range(50..SYNC_US_MAX));
        let last = match state.last_sync.take().unwrap_or(now..now) {
            // Requests that arrive during a sync share the next one.
            queued if queued.start > now => queued,
            last => last.end.max(now)..last.end.max(now) + latency + state.sync_delay,
        };
        let (upto, done_at, pending) = (state.written, last.end, state.syncs.start());
        state.last_sync = Some(last);
        let disk = self.clone();
        async move {
            disk.work_until(done_at).await;
            drop(pending);
            disk.lock().complete_sync(upto)
        }
    }

    async fn work_until(&self, done_at: Instant) {
        tokio::time::sleep_until(done_at).await;
        self.responds().await;
    }

    /// Waits while the disk hangs.
    pub(crate) async fn responds(&self) {
        while self.lock().is_hung {
            tokio::time::sleep(HUNG_POLL_INTERVAL).await;
        }
    }

    /// Starts a sync and calls `callback` when it completes.
    pub(crate) fn sync_then(&self, callback: IOFlushed<fermata_replica::raft::TypeConfig>) {
        let syncing = self.sync();
        tokio::spawn(async move { callback.io_completed(syncing.await) });
    }

    /// Simulates a power failure.
    pub(crate) fn crash(&self) {
        let mut state = self.lock();
        let state = &mut *state;
        torn_write::check_repairs(&state.last_synced);
        let unsynced = Vec::from_iter(state.pending.drain(..));
        let (survivors, is_cut) =
            torn_write::survivors(&state.last_synced, unsynced, &mut state.random);
        state.is_catching_up |= is_cut;
        for write in survivors {
            state.durable.apply(write);
        }
        state.live = state.durable.clone();
        state.written = 0;
        state.synced = 0;
        state.last_sync = None;
        state.has_failed = false;
        let arriving = state.arriving.as_ref().map(|arriving| arriving.generation);
        state
            .generations
            .retain(|number, one| one.manifest.is_some() || Some(*number) == arriving);
    }

    /// Zeroes the entries of the last sync and all that follows them, as a faulty disk may. Call it after a crash.
    pub(crate) fn lose_last_sync(&self) {
        let state = &mut *self.lock();
        let appended = state.last_synced.drain(..).filter_map(|write| match write {
            Write::Append(entry) => Some(entry.log_id.index),
            _ => None,
        });
        let Some(first) = appended.min() else {
            return;
        };
        let log = &mut state.durable;
        log.entries.split_off(&first);
        log.committed = log.committed.min(log.last());
        state.live = log.clone();
        state.is_catching_up = true;
    }

    /// Adds a delay to every sync.
    pub(crate) fn set_sync_delay(&self, sync_delay: Duration) {
        self.lock().sync_delay = sync_delay;
    }

    /// No sync or read of entries completes while this is set.
    pub(crate) fn set_hung(&self, is_hung: bool) {
        self.lock().is_hung = is_hung;
    }

    /// Fails every sync until the next crash.
    pub(crate) fn fail(&self) {
        self.lock().has_failed = true;
    }
}

impl State {
    fn record(&self, write: &Write) {
        let message = match write {
            Write::Append(entry) => match &entry.payload {
                EntryPayload::Normal(proposal) => {
                    let mut message = format!("{} ", entry.log_id).into_bytes();
                    message.extend_from_slice(proposal.bytes());
                    message
                }
                other => format!("{} {other}", entry.log_id).into_bytes(),
            },
            Write::Vote(vote) => format!("vote {vote}").into_bytes(),
            Write::Truncate(last) => format!("truncate {last:?}").into_bytes(),
            Write::Purge(upto) => format!("purge {upto}").into_bytes(),
            Write::Commit(id) => format!("commit {id}").into_bytes(),
        };
        self.trace.record(EventKind::Write, &self.host, &message);
    }

    /// Ends the transfer of this generation, if there is one.
    fn clear_partial(&mut self, generation: u64) {
        self.arriving
            .take_if(|arriving| arriving.generation == generation);
    }

    fn complete_sync(&mut self, upto: u64) -> io::Result<()> {
        if self.has_failed {
            return Err(io::Error::other("the simulated disk fails"));
        }
        if self.synced < upto {
            self.last_synced.clear();
        }
        while self.synced < upto {
            let Some(write) = self.pending.pop_front() else {
                break;
            };
            self.last_synced.push(write.clone());
            self.durable.apply(write);
            self.synced += 1;
        }
        Ok(())
    }
}

impl store::Disk for Disk {
    type Log = Log;

    fn cluster(&self) -> Result<Option<u128>, ReplicaError> {
        Ok(self.lock().cluster)
    }

    fn open(self, owner: Owner) -> Result<(Log, StateMachine), ReplicaError> {
        let newest = {
            let mut state = self.lock();
            state.syncs = SyncTracker::default();
            state.cluster = Some(owner.cluster);
            let complete = state.generations.iter().filter_map(|(number, generation)| {
                let manifest = generation.manifest.clone()?;
                Some((*number, manifest, generation.stream.clone()))
            });
            complete.max_by_key(|(number, manifest, _)| (manifest.last, *number))
        };
        let recovery = Recovery::elsewhere(Arc::new(Mutex::new(Snapshots(self.clone()))));
        let newest = newest
            .as_ref()
            .map(|(number, manifest, stream)| (*number, manifest.clone(), stream.as_slice()));
        let machine = StateMachine::recover(recovery, newest)?;
        Ok((Log(self), machine))
    }

    fn syncs(log: &Log) -> SyncTracker {
        log.0.lock().syncs.clone()
    }

    fn is_catching_up(log: &Log) -> bool {
        log.0.lock().is_catching_up
    }

    async fn mark_caught_up(log: &Log) -> io::Result<()> {
        log.0.lock().is_catching_up = false;
        Ok(())
    }

    async fn probe(log: &Log) -> io::Result<()> {
        let done_at = Instant::now() + log.0.lock().sync_delay;
        log.0.work_until(done_at).await;
        Ok(())
    }

    async fn write_vote(log: &mut Log, vote: &Vote) -> io::Result<()> {
        log.0.write([Write::Vote(*vote)]);
        Ok(())
    }

    async fn flush(log: &Log) -> io::Result<()> {
        log.0.sync().await
    }
}

/// The snapshots of a disk.
#[derive(Debug)]
struct Snapshots(Disk);

impl Generations for Snapshots {
    fn begin(&mut self, arriving: Option<&SnapshotOutline>) -> Result<u64, ReplicaError> {
        let mut state = self.0.lock();
        let number = state
            .generations
            .last_key_value()
            .map_or(1, |(last, _)| last + 1);
        state.generations.insert(number, Generation::default());
        if let Some(outline) = arriving {
            state.arriving = Some(Arriving {
                generation: number,
                outline: outline.clone(),
            });
        }
        Ok(number)
    }

    fn arriving(&self) -> Option<Arriving> {
        self.0.lock().arriving.clone()
    }

    fn held(&self, generation: u64) -> Result<u64, ReplicaError> {
        let state = self.0.lock();
        let generation = state.generations.get(&generation);
        Ok(generation.map_or(0, |one| one.stream.len() as u64))
    }

    fn write(&mut self, generation: u64, stream: &[u8]) -> Result<(), ReplicaError> {
        let mut state = self.0.lock();
        state.trace.record(EventKind::Write, &state.host, stream);
        let generation = state.generations.entry(generation).or_default();
        generation.stream.extend_from_slice(stream);
        Ok(())
    }

    fn complete(&mut self, generation: u64, manifest: &Manifest) -> Result<(), ReplicaError> {
        let mut state = self.0.lock();
        state.clear_partial(generation);
        let generation = state.generations.entry(generation).or_default();
        generation.manifest = Some(manifest.clone());
        Ok(())
    }

    fn read(
        &self,
        generation: u64,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, ReplicaError> {
        let state = self.0.lock();
        let stream = state.generations.get(&generation).map(|one| &one.stream);
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        let rest = stream
            .and_then(|stream| stream.get(offset..))
            .unwrap_or(&[]);
        Ok(rest[..rest.len().min(bytes_max)].to_vec())
    }

    fn remove(&mut self, generation: u64) {
        let mut state = self.0.lock();
        state.clear_partial(generation);
        state.generations.remove(&generation);
    }
}
