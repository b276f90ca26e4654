//! Adapts the [`ClusterState`] to openraft's state machine interface.
//!
//! Entries are applied one at a time, under a lock shared with readers. Each result goes to the
//! proposer and to subscribers. Blank and membership entries only advance the applied index.
//!
//! Snapshots do not block applying. A builder reads a point-in-time view, [`ROWS_PER_STEP`] rows at
//! a time, and pauses after each write for as long as it took, to leave the disk to the log.
//!
//! A received snapshot is restored into a new pool, made durable and swapped in atomically. Both
//! pools are in memory meanwhile.

mod digest_history;
mod duration;
mod growth;
mod size;
mod snapshot_builder;
pub(crate) mod spans;
mod summary;

pub use growth::Growth;
pub(crate) use growth::Shrinkage;
pub(crate) use size::SnapshotSize;
pub(crate) use snapshot_builder::Pace;
pub use snapshot_builder::SnapshotBuilder;

use self::digest_history::DigestHistory;
use self::duration::{ApplyTimes, routine_items};
use self::size::SizeTracker;
use self::summary::Summary;
use super::database::Recovered;
use super::restore::RowRestore;
use super::snapshot::{READ_BYTES_MAX, Recovery, SnapshotReader};
use crate::format::FormatError;
use crate::format::log::MembershipRecord;
use crate::format::raft::{LogEntry, LogId, Response, SnapshotMeta, StoredMembership, TypeConfig};
use crate::format::snapshot::{CHUNK_BYTES, Manifest};
use crate::model::error::ReplicaError;
use crate::platform::blocking::{self, long_work};
use fermata_pool::ClusterState;
use fermata_pool::outcome::Applied;
use fermata_pool::state::{FORMAT_LATEST, FORMAT_SERVED_MIN};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::{Notify, broadcast, watch};

/// Rows that a snapshot reads per lock acquisition; takes well under a millisecond.
pub const ROWS_PER_STEP: usize = 500;
/// About half a millisecond of work. It counts items, so that the simulation stays deterministic.
const ITEMS_PER_YIELD: usize = 100;
/// How many events a subscriber may lag before it must reread the state.
pub const EVENTS_MAX: usize = 4_096;

/// A change to the local state.
#[derive(Clone, Debug)]
pub enum CopyEvent {
    /// An entry was applied.
    Applied(Arc<Applied>),
    /// A snapshot replaced the state. The individual changes are not reported.
    Replaced,
}

/// An openraft snapshot.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotReader>;

/// The state, shared between the state machine and readers.
#[derive(Debug)]
pub struct Shared {
    machine: Mutex<Machine>,
    /// Updated before `machine` is unlocked, so it is never older than an earlier read.
    summary: Mutex<Summary>,
    disk_demand: AtomicI64,
    applied: watch::Sender<u64>,
    events: broadcast::Sender<CopyEvent>,
    /// Wakes the leader's task after an entry that leaves a workflow's step due.
    pub(crate) steps_due: Notify,
    /// The same for an entry that leaves a child waiting to be submitted.
    pub(crate) children_pending: Notify,
    /// The fatal error, once there is one.
    halted: watch::Sender<Option<ReplicaError>>,
}

#[derive(Debug)]
struct Machine {
    state: ClusterState,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<(SnapshotMeta, SnapshotReader)>,
    /// Counts installed snapshots, so that a builder can detect a replaced state.
    installed: u64,
    growth: Growth,
    /// The largest size of the jobs since the last snapshot began.
    peak_bytes: u64,
    size: SizeTracker,
    /// The size of all entries applied since startup.
    applied_bytes: u64,
    apply_times: ApplyTimes,
    history: DigestHistory,
    /// The newest state format that this node supports.
    format_max: u32,
    /// The last entry that was applied under the rules of a format that is no longer served.
    last_unserved: Option<LogId>,
}

impl Shared {
    /// Reads the local state. Keep the closure short: it blocks applying entries.
    pub fn read<R>(&self, read: impl FnOnce(&ClusterState) -> R) -> R {
        read(&self.lock().state)
    }

    /// Like [`Shared::read`], but also returns the applied index.
    pub fn read_applied<R>(&self, read: impl FnOnce(&ClusterState) -> R) -> (Option<u64>, R) {
        let machine = self.lock();
        (machine.applied.map(|id| id.index), read(&machine.state))
    }

    /// Whether the format has risen, and a restart from `snapshot` would still replay entries of one that is
    /// no longer served.
    pub(crate) fn has_unserved_entries_after(&self, snapshot: Option<LogId>) -> bool {
        let machine = self.lock();
        machine.state.format() >= FORMAT_SERVED_MIN && machine.last_unserved > snapshot
    }

    pub(crate) fn summary(&self) -> Summary {
        *self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn summarize(&self, state: &ClusterState) {
        *self.summary.lock().unwrap_or_else(PoisonError::into_inner) = Summary::of(state);
    }

    /// The index of the last entry that was applied; 0 before the first.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(crate) fn applied_index(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Subscribes to change notifications. A slow receiver misses some and must reread the state.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<CopyEvent> {
        self.events.subscribe()
    }

    /// The digest after entry `index`; `None` if it is too old or not applied yet.
    pub(crate) fn digest_at(&self, index: u64) -> Option<u64> {
        self.lock().history.at(index)
    }

    /// The newest durable snapshot.
    pub(crate) fn snapshot(&self) -> Option<Snapshot> {
        self.lock().current()
    }

    /// The last applied index and its digest.
    pub(crate) fn last_digest(&self) -> Option<(u64, u64)> {
        self.lock().history.last()
    }

    /// Sets the newest supported format.
    ///
    /// # Errors
    /// The state already has a newer one.
    pub(crate) fn set_format_max(&self, format_max: u32) -> Result<(), ReplicaError> {
        let mut machine = self.lock();
        machine.format_max = format_max;
        machine.check_format()
    }

    /// Records a fatal error. The first one wins.
    pub(crate) fn halt(&self, cause: ReplicaError) {
        self.halted.send_if_modified(|halted| {
            let is_first = halted.is_none();
            if is_first {
                *halted = Some(cause);
            }
            is_first
        });
    }

    pub(crate) fn halted(&self) -> watch::Receiver<Option<ReplicaError>> {
        self.halted.subscribe()
    }

    /// What the log and the state ask of the disk. Does not wait for an apply.
    pub(crate) fn disk_demand(&self) -> i64 {
        self.disk_demand.load(Ordering::Relaxed)
    }

    #[expect(
        clippy::expect_used,
        reason = "a panic during apply leaves inconsistent state that must not be read"
    )]
    fn lock(&self) -> MutexGuard<'_, Machine> {
        blocking::lock(&self.machine).expect("state lock poisoned")
    }
}

/// The openraft state machine.
#[derive(Debug)]
pub struct StateMachine {
    shared: Arc<Shared>,
    recovery: Recovery,
}

impl StateMachine {
    /// Starts from the recovered snapshot, or empty.
    ///
    /// # Errors
    /// The snapshot's membership is inconsistent.
    pub(crate) fn new(
        recovery: Recovery,
        recovered: Option<Recovered>,
    ) -> Result<StateMachine, ReplicaError> {
        let mut machine = Machine {
            state: ClusterState::new(),
            applied: None,
            membership: StoredMembership::default(),
            snapshot: None,
            installed: 0,
            growth: Growth::default(),
            peak_bytes: 0,
            size: SizeTracker::default(),
            apply_times: ApplyTimes::default(),
            applied_bytes: 0,
            history: DigestHistory::default(),
            format_max: FORMAT_LATEST,
            last_unserved: None,
        };
        let covered = recovered.as_ref().and_then(|found| found.manifest.last);
        recovery.discard_partial_at_startup(covered);
        if let Some(found) = recovered {
            let meta = found.manifest.meta()?;
            let reader = recovery.reader(found.generation, &found.manifest);
            machine.replace(found.state, &meta, reader);
        }
        let applied = watch::Sender::new(machine.applied.map_or(0, |id| id.index));
        Ok(StateMachine {
            shared: Arc::new(Shared {
                summary: Mutex::new(Summary::of(&machine.state)),
                disk_demand: AtomicI64::new(machine.disk_demand()),
                machine: Mutex::new(machine),
                applied,
                events: broadcast::Sender::new(EVENTS_MAX),
                steps_due: Notify::new(),
                children_pending: Notify::new(),
                halted: watch::Sender::new(None),
            }),
            recovery,
        })
    }

    /// Starts from an in-memory snapshot, or empty.
    ///
    /// # Errors
    /// The stream does not match the manifest.
    pub fn recover(
        recovery: Recovery,
        snapshot: Option<(u64, Manifest, &[u8])>,
    ) -> Result<StateMachine, ReplicaError> {
        let recovered = match snapshot {
            None => None,
            Some((generation, manifest, stream)) => {
                let mut rows = RowRestore::default();
                rows.push(stream).map_err(FormatError::received)?;
                let pool = rows.finish(&manifest).map_err(FormatError::received)?;
                Some(Recovered {
                    manifest,
                    generation,
                    state: pool,
                })
            }
        };
        StateMachine::new(recovery, recovered)
    }

    /// The state, shared between the state machine and readers.
    #[must_use]
    pub fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    /// Takes the state, with the last applied entry.
    pub(super) fn into_state(self) -> (Option<LogId>, ClusterState) {
        let mut machine = self.shared.lock();
        (machine.applied, std::mem::take(&mut machine.state))
    }

    /// Sets the state of a new store. It is durable only after a snapshot.
    pub(super) fn seed(&self, state: ClusterState, applied: LogId, membership: StoredMembership) {
        let mut machine = self.shared.lock();
        self.shared.summarize(&state);
        machine.state = state;
        machine.applied = Some(applied);
        machine.membership = membership;
    }

    /// Another handle to a running state machine.
    pub(crate) fn of(shared: Arc<Shared>, recovery: Recovery) -> StateMachine {
        StateMachine { shared, recovery }
    }

    /// The snapshot store.
    #[must_use]
    pub fn recovery(&self) -> Recovery {
        self.recovery.clone()
    }

    /// Applies one entry. Rate limit spans are emitted only if this node proposed it (`is_own`).
    fn apply_entry(&self, entry: &LogEntry, is_own: bool) -> Result<Response, ReplicaError> {
        // Declared first, so that the commands are freed after the lock is released.
        let decoded;
        let mut machine = self.shared.lock();
        machine.state.record_rate_checks(is_own && spans::enabled());
        let applied = match &entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(proposal) => {
                decoded = proposal.take_entry()?;
                // A new cluster begins on the first format too, but has nothing to replay.
                if machine.state.format() < FORMAT_SERVED_MIN && machine.state.takeovers() > 0 {
                    machine.last_unserved = Some(entry.log_id);
                }
                let items = routine_items(&machine.state, &decoded);
                let is_quick = items.is_some_and(|items| machine.apply_times.is_quick(items));
                let mut apply = || {
                    let began = Instant::now();
                    let applied = machine.state.apply(entry.log_id.index, &decoded);
                    if let Some(items) = items {
                        machine.apply_times.record(items, began.elapsed());
                    }
                    applied
                };
                let applied = if is_quick { apply() } else { long_work(apply) };
                self.shared.summarize(&machine.state);
                if machine.state.has_due_steps() {
                    self.shared.steps_due.notify_one();
                }
                if machine.state.has_pending_children() {
                    self.shared.children_pending.notify_one();
                }
                machine.record_growth(proposal.bytes().len() as u64, &decoded);
                let demand = machine.disk_demand();
                self.shared.disk_demand.store(demand, Ordering::Relaxed);
                Some(Arc::new(applied))
            }
            EntryPayload::Membership(membership) => {
                machine.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                None
            }
        };
        machine.applied = Some(entry.log_id);
        machine.peak_bytes = machine.peak_bytes.max(machine.used_bytes());
        let digest = machine.state.digest();
        machine.history.record(entry.log_id.index, digest);
        let known = machine.check_format();
        drop(machine);
        known.inspect_err(|error| self.shared.halt(error.clone()))?;
        self.shared.applied.send_replace(entry.log_id.index);
        if let Some(applied) = &applied {
            spans::emit(&applied.checks, &applied.traces);
            // Sending fails only if there are no subscribers.
            let event = CopyEvent::Applied(Arc::clone(applied));
            let _ = self.shared.events.send(event);
        }
        Ok(Response(applied))
    }
}

impl Machine {
    /// Fails if the state's format is too new for this binary.
    fn check_format(&self) -> Result<(), ReplicaError> {
        let (format, most) = (self.state.format(), self.format_max);
        if format > most {
            return Err(ReplicaError::TooNew { format, most });
        }
        Ok(())
    }

    fn used_bytes(&self) -> u64 {
        self.state.memory().used_bytes
    }

    fn replace(&mut self, state: ClusterState, meta: &SnapshotMeta, reader: SnapshotReader) {
        self.state = state;
        self.applied = meta.last_log_id;
        self.history = DigestHistory::default();
        if let Some(last) = meta.last_log_id {
            self.history.record(last.index, self.state.digest());
        }
        self.membership = meta.last_membership.clone();
        (self.growth.log_bytes, self.growth.bulk_bytes) = (0, 0);
        self.peak_bytes = self.used_bytes();
        self.size.record_entry(0, self.used_bytes());
        self.size.record_measurement(reader.bytes(), self.size.now);
        self.keep(meta.clone(), reader);
    }

    /// Whether the current snapshot includes `last`.
    fn covers(&self, last: Option<LogId>) -> bool {
        let kept = self.snapshot.as_ref().map(|(meta, _)| meta.last_log_id);
        kept.is_some_and(|kept| kept >= last)
    }

    fn keep(&mut self, meta: SnapshotMeta, reader: SnapshotReader) {
        self.growth.snapshot_bytes = reader.bytes();
        if let Some((_, old)) = self.snapshot.replace((meta, reader)) {
            old.supersede();
        }
    }

    fn current(&self) -> Option<Snapshot> {
        self.snapshot
            .clone()
            .map(|(meta, snapshot)| Snapshot { meta, snapshot })
    }
}

fn manifest(meta: &SnapshotMeta, reader: &SnapshotReader, rows: u64) -> Manifest {
    Manifest {
        last: meta.last_log_id.map(Into::into),
        membership_at: meta.last_membership.log_id().map(Into::into),
        membership: MembershipRecord::from(meta.last_membership.membership()),
        rows,
        bytes: reader.bytes(),
        checksum: reader.checksum(),
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotReader;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let machine = self.shared.lock();
        Ok((machine.applied, machine.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut items = 0;
        while let Some((entry, responder)) = entries.try_next().await? {
            // A node that catches up gets thousands of quick entries at once.
            if items >= ITEMS_PER_YIELD {
                items = 0;
                tokio::task::yield_now().await;
            }
            let response = self.apply_entry(&entry, responder.is_some())?;
            let outcomes = response.0.as_ref().and_then(|it| it.outcomes.as_ref().ok());
            items += outcomes.map_or(1, Vec::len);
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    /// Returns `None` while another build is running.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        Some(self.begin_snapshot()).filter(|builder| builder.owns_walk || force)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.begin_snapshot()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotReader,
    ) -> io::Result<()> {
        if self.shared.lock().covers(meta.last_log_id) {
            // A duplicate or outdated snapshot.
            self.recovery
                .discard_partial_up_to(meta.last_log_id.map(Into::into))
                .await;
            return Ok(());
        }
        let mut rows = RowRestore::default();
        let mut offset = 0;
        while offset < snapshot.bytes() {
            let piece = snapshot.read(offset, READ_BYTES_MAX).await?;
            offset += piece.len() as u64;
            let mut parts = piece.chunks(CHUNK_BYTES);
            long_work(|| parts.try_for_each(|part| rows.push(part)))
                .map_err(FormatError::received)?;
            tokio::task::yield_now().await;
        }
        let manifest = manifest(meta, &snapshot, rows.rows());
        let pool = long_work(|| rows.finish(&manifest)).map_err(FormatError::received)?;
        snapshot.complete(manifest).await?;
        self.recovery
            .discard_partial_up_to(meta.last_log_id.map(Into::into))
            .await;
        let mut machine = self.shared.lock();
        if meta.last_log_id <= machine.applied {
            // The log caught up meanwhile. Keep the snapshot anyway: the log is purged up to it.
            machine.keep(meta.clone(), snapshot);
            drop(machine);
            long_work(|| drop(pool));
            return Ok(());
        }
        machine.installed += 1;
        let old = std::mem::take(&mut machine.state);
        self.shared.summarize(&pool);
        machine.replace(pool, meta, snapshot);
        let known = machine.check_format();
        drop(machine);
        known.inspect_err(|error| self.shared.halt(error.clone()))?;
        long_work(|| drop(old));
        tracing::info!(bytes = offset, "snapshot installed");
        self.shared
            .applied
            .send_replace(meta.last_log_id.map_or(0, |id| id.index));
        // Sending fails only if there are no subscribers.
        let _ = self.shared.events.send(CopyEvent::Replaced);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.shared.lock().current())
    }
}
