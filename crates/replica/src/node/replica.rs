//! The public handle to a node.
//!
//! Raft, peer connections and the driver run on dedicated threads, so request load cannot cost the
//! node its leadership. Methods may be called from any runtime.
//!
//! Callers set their own timeouts. Dropping a future does not withdraw a proposal.
//!
//! [`Replica::read`] may be stale on a follower or a partitioned leader; call [`Replica::confirm`]
//! first for a linearizable read. After [`Replica::shutdown`], the data directory is unlocked when
//! the last clone is dropped.

use super::backup::BACKUPS_MAX;
use super::open::{Flush, Opened, open, spawn_open};
use super::snapshots;
use super::threads::Threads;
use crate::cluster::upgrade::{self, FormatBlocker};
use crate::cluster::{membership, peer_status, progress};
use crate::core::proposal_queue::{Proposed, items};
use crate::core::{Core, clock};
use crate::format::raft::NodeId;
use crate::model::config::{Config, Member};
use crate::model::error::ReplicaError;
use crate::model::request_error::{ForwardError, MembershipError, ProposeError};
use crate::model::status::{Leadership, RoundTrip, Status};
use crate::model::timers::Timers;
use crate::peer::forward::ForwardedHandler;
use crate::platform::environment::Environment;
use crate::store::state_machine::CopyEvent;
use crate::store::{Disk, DiskMonitor};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::outcome::Outcome;
use fermata_pool::time::{Boundaries, Instant};
use openraft::async_runtime::WatchReceiver;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime;
use tokio::sync::{Semaphore, broadcast, watch};

/// A durable snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotTaken {
    /// The last log index included.
    pub index: u64,
    /// The size in bytes.
    pub bytes: u64,
}

/// A handle to a node. Clones share the node.
#[derive(Clone)]
pub struct Replica {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) core: Arc<Core>,
    peer_address: SocketAddr,
    pub(super) disk_monitor: Option<DiskMonitor>,
    pub(super) flush: Flush,
    pub(super) runtime: runtime::Handle,
    pub(super) backups: Arc<Semaphore>,
    /// `None` when running on the caller's runtime.
    _threads: Option<Threads>,
}

impl Replica {
    /// Opens the data directory, then bootstraps, joins or resumes the cluster.
    ///
    /// # Errors
    /// The directory is corrupt, locked or another node's; the address is in use; or joining fails.
    pub async fn open(config: Config, environment: Environment) -> Result<Replica, ReplicaError> {
        let (threads, runtime) = Threads::start()?;
        let opening = spawn_open(&runtime, config, environment);
        let opened = opening.await.map_err(|_| ReplicaError::Stopped)??;
        Ok(Replica::of(opened, runtime, Some(threads)))
    }

    /// Opens a node on the current runtime with a custom environment and disk, for simulation.
    /// Ignores the configured data directory.
    ///
    /// # Errors
    /// As [`Replica::open`].
    pub async fn open_in(
        config: Config,
        environment: Environment,
        disk: impl Disk,
    ) -> Result<Replica, ReplicaError> {
        let opened = Box::pin(open(config, environment, disk)).await?;
        Ok(Replica::of(opened, runtime::Handle::current(), None))
    }

    fn of(opened: Opened, runtime: runtime::Handle, threads: Option<Threads>) -> Replica {
        Replica {
            inner: Arc::new(Inner {
                core: opened.core,
                peer_address: opened.peer_address,
                disk_monitor: opened.disk_monitor,
                flush: opened.flush,
                runtime,
                backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
                _threads: threads,
            }),
        }
    }

    /// The bound peer address.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        self.inner.peer_address
    }

    /// Leader only: commits a command and applies it locally.
    ///
    /// Concurrent commands are batched. Dropping the future does not withdraw the command. For a command
    /// with several items, this returns the last outcome, and [`Replica::propose_all`] all of them.
    ///
    /// # Errors
    /// See [`ProposeError`] for which errors leave the outcome unknown.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        let mut proposed = self.propose_all(vec![command]).await?;
        proposed.outcomes.pop().ok_or(ProposeError::Unknown)
    }

    /// Proposes several commands in order, in one entry if they fit.
    ///
    /// # Errors
    /// As [`Replica::propose`].
    pub async fn propose_all(&self, commands: Vec<Command>) -> Result<Proposed, ProposeError> {
        let core = &self.inner.core;
        self.ensure_leader()?;
        let mut proposed = Proposed {
            index: core.state.applied_index(),
            outcomes: Vec::new(),
        };
        // An older follower could not decode a newer command.
        let format = core.state.summary().format;
        if let Err(refusal) = commands.iter().try_for_each(|it| it.check_format(format)) {
            proposed.outcomes = vec![Outcome::Refused(refusal); items(&commands)];
            return Ok(proposed);
        }
        let mut refused = None;
        for answer in core.queue.enqueue(commands)? {
            // A dropped sender means that Raft stopped.
            match answer.await.unwrap_or(Err(ProposeError::Unknown)) {
                Ok(part) if proposed.outcomes.is_empty() => proposed = part,
                Ok(part) => {
                    proposed.index = part.index;
                    proposed.outcomes.extend(part.outcomes);
                }
                // An unknown outcome takes precedence over other errors.
                Err(_) if refused == Some(ProposeError::Unknown) => {}
                Err(error) => refused = Some(error),
            }
        }
        match refused {
            None => Ok(proposed),
            Some(error) if proposed.outcomes.is_empty() => Err(error),
            // Partially applied.
            Some(_) => Err(ProposeError::Unknown),
        }
    }

    /// Waits until a quorum has confirmed this leader after the call, and everything committed by
    /// then is applied. A subsequent read is linearizable.
    ///
    /// # Errors
    /// This node is not the leader or has no quorum.
    pub async fn confirm(&self) -> Result<(), ProposeError> {
        self.ensure_leader()?;
        self.inner.core.read_index.confirm().await?;
        self.ensure_leader()
    }

    /// Like [`Replica::confirm`], and also waits until every command that was proposed on this node
    /// before the call has been applied or never can be. Writes no entry. Concurrent calls can take
    /// a few milliseconds longer.
    ///
    /// # Errors
    /// This node is not the leader, has no quorum or is overloaded.
    pub async fn confirm_proposals(&self) -> Result<(), ProposeError> {
        self.ensure_leader()?;
        self.inner.core.barriers.confirm().await?;
        self.ensure_leader()
    }

    /// Reads the local state. Keep the closure short: it blocks applying entries.
    pub fn read<R>(&self, read: impl FnOnce(&ClusterState) -> R) -> R {
        self.inner.core.state.read(read)
    }

    /// The format of this node's copy. Unlike [`Self::read`], it does not wait for an apply.
    #[must_use]
    pub fn applied_format(&self) -> u32 {
        self.inner.core.state.summary().format
    }

    /// Resolves after an entry that leaves a workflow's step due. One such entry is remembered for the next call.
    pub async fn step_due(&self) {
        self.inner.core.state.steps_due.notified().await;
    }

    /// Like [`Self::step_due`], for an entry that leaves a child waiting to be submitted.
    pub async fn child_pending(&self) {
        self.inner.core.state.children_pending.notified().await;
    }

    /// The current time on this node's clock.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.inner.core.now()
    }

    /// The next local boundaries in this node's zone (S24). They match the leader's if both use the
    /// same zone.
    #[must_use]
    pub fn boundaries_after(&self, at: Instant) -> Boundaries {
        clock::stamp(&self.inner.core.zone, at.us()).boundaries
    }

    /// The index of the last entry applied here.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.core.state.applied()
    }

    /// Time since the local copy last held every committed entry. Stays small in an idle cluster
    /// and grows during a partition.
    #[must_use]
    pub fn copy_age(&self) -> Duration {
        self.inner.core.copy_age()
    }

    /// Subscribes to change notifications. A slow receiver misses some and must reread the state.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<CopyEvent> {
        self.inner.core.state.events()
    }

    /// Watches leadership changes.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.core.leadership.subscribe()
    }

    /// Forwards a request to the leader's HTTP server.
    ///
    /// # Errors
    /// See [`ForwardError`] for which errors leave the outcome unknown.
    pub async fn forward(
        &self,
        request: Vec<u8>,
        deadline: Duration,
    ) -> Result<Vec<u8>, ForwardError> {
        let core = &self.inner.core;
        let Some(leader) = core.leader() else {
            return Err(ForwardError::NoLeader);
        };
        if leader.node == core.node {
            return Err(ForwardError::Here);
        }
        core.forwards.ask(&leader, request, deadline).await
    }

    /// Sets the handler for forwarded requests, once. Until then they fail as unreachable.
    pub fn answer_forwarded(&self, answer: ForwardedHandler) {
        match &mut *self.inner.core.forwarded() {
            Some(_) => {
                tracing::warn!("forwarded request handler is already set; ignoring the new one");
            }
            unset => *unset = Some(answer),
        }
    }

    /// The known nodes, ordered by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let members = self.inner.core.members();
        let members = members.membership().nodes();
        members.map(|(&node, at)| Member::at(node, at)).collect()
    }

    /// Why the cluster rejected or removed this node. This is permanent, and the node has no
    /// leader. [`Replica::leadership`] signals when it is set.
    #[must_use]
    pub fn kept_out(&self) -> Option<&str> {
        self.inner.core.kept_out.get().map(String::as_str)
    }

    /// This node's status, with cached peer reports.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(&self.inner.core)
    }

    /// Polls all peers, then returns the status once each has responded or timed out.
    pub async fn survey(&self) -> Status {
        let core = Arc::clone(&self.inner.core);
        let asking = self
            .inner
            .runtime
            .spawn(async move { progress::survey(&core).await });
        asking.await.unwrap_or_else(|_| self.status())
    }

    /// The timers in use.
    #[must_use]
    pub fn timers(&self) -> Timers {
        self.inner.core.timers
    }

    /// The round trips to the peers that responded recently. [`Replica::survey`] measures them.
    #[must_use]
    pub fn round_trips(&self) -> Vec<RoundTrip> {
        peer_status::round_trips(&self.inner.core)
    }

    /// The newest format that this member supports.
    #[must_use]
    pub fn format_max(&self) -> u32 {
        self.inner.core.format_max
    }

    /// Asks all members, and returns those that keep the cluster from rising to `format`. Empty if
    /// the cluster has that format already.
    ///
    /// # Errors
    /// This member is stopping.
    pub async fn format_blockers(
        &self,
        format: u32,
    ) -> Result<Vec<(NodeId, FormatBlocker)>, ProposeError> {
        if self.applied_format() >= format {
            return Ok(Vec::new());
        }
        let core = Arc::clone(&self.inner.core);
        let survey = self.inner.runtime.spawn(async move {
            peer_status::poll_all(&core).await;
            upgrade::blockers(&core, format).await
        });
        survey.await.map_err(|_| ProposeError::Stopping)
    }

    /// Triggers a snapshot, as log growth also does. Returns once a durable snapshot covers
    /// everything applied before the call.
    ///
    /// # Errors
    /// Raft has stopped, or the disk has no room for the snapshot.
    pub async fn take_snapshot(&self) -> Result<SnapshotTaken, ReplicaError> {
        let core = &self.inner.core;
        let wanted = core.state.applied_index();
        let metrics = core.raft.metrics();
        loop {
            let taken = metrics.borrow_watched().snapshot.map(|id| id.index);
            if let Some(index) = taken.filter(|index| *index >= wanted) {
                let bytes = core.state.growth().snapshot_bytes;
                return Ok(SnapshotTaken { index, bytes });
            }
            let space = snapshots::space_for_snapshot(core, self.disk_monitor()).await;
            if let Some(space) = space.filter(|space| !space.fits_snapshot()) {
                let (needed, available) = (space.snapshot_needs_bytes(), space.available_bytes);
                let why = format!("it needs {needed} bytes, but {available} are available");
                let cause = io::Error::new(io::ErrorKind::StorageFull, why);
                let directory = Path::new(&core.data_dir);
                return Err(ReplicaError::io("writing a snapshot in", directory)(cause));
            }
            // The trigger is ignored during an earlier build, hence the loop.
            let asked = core.raft.trigger().snapshot().await;
            asked.map_err(|cause| ReplicaError::Core {
                cause: Box::new(cause),
            })?;
            // An earlier build of the same index changes nothing, hence the timeout.
            let wait = core.raft.wait(Some(Duration::from_secs(1)));
            let built = wait.metrics(|it| it.snapshot.map(|id| id.index) != taken, "snapshot");
            let _ = built.await;
        }
    }

    /// Transfers leadership to `to`, or to the most up-to-date voter. Returns the target.
    ///
    /// # Errors
    /// This node is not the leader, or there is no eligible target.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, MembershipError> {
        self.on_own_threads(async move |core| membership::transfer(&core, to).await)
            .await
    }

    /// Leader only: adds a node as a learner, and promotes it once it has caught up.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_member(&self, member: Member) -> Result<(), MembershipError> {
        self.on_own_threads(async move |core| membership::add(&core, &member).await)
            .await
    }

    /// Leader only: removes a node, reachable or not.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MembershipError> {
        self.on_own_threads(async move |core| membership::remove(&core, node).await)
            .await
    }

    pub(super) fn not_leader(&self) -> ProposeError {
        ProposeError::NotLeader {
            leader: self.inner.core.other_leader(),
        }
    }

    pub(super) fn ensure_leader(&self) -> Result<(), ProposeError> {
        let core = &self.inner.core;
        if core.stopping.load(Ordering::Relaxed) {
            return Err(ProposeError::Stopping);
        }
        match *core.leadership.borrow() {
            Leadership::Leader { .. } => Ok(()),
            Leadership::Follower { .. } | Leadership::Unknown => Err(self.not_leader()),
        }
    }

    /// Runs `act` on the replica's runtime, whose timers it needs.
    async fn on_own_threads<T: Send + 'static, F>(
        &self,
        act: impl FnOnce(Arc<Core>) -> F,
    ) -> Result<T, MembershipError>
    where
        F: Future<Output = Result<T, MembershipError>> + Send + 'static,
    {
        let act = act(Arc::clone(&self.inner.core));
        let acted = self.inner.runtime.spawn(act).await;
        acted.unwrap_or(Err(MembershipError::Unknown))
    }
}
