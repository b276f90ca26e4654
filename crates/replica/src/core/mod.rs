//! State shared by a node's tasks.
//!
//! [`Core`] holds the Raft handle, membership, leadership, clock, leases and queues. The submodules
//! are its data structures and do not depend on it. The tasks that use it are in the layers above.

pub(crate) mod calendars;
pub(crate) mod clock;
pub(crate) mod leases;
pub(crate) mod proposal_queue;
pub(crate) mod read_index;
pub(crate) mod staleness;
mod tasks;
mod timekeeping;

use self::leases::Leases;
use self::proposal_queue::Queue;
use self::read_index::ReadIndexQueue;
use self::staleness::Staleness;
use self::timekeeping::ClockState;
use crate::format::raft::{LogId, NodeId, ServerMetrics, StoredMembership, TypeConfig, Vote};
use crate::format::wire::{Hazards, Vitals};
use crate::model::config::{Member, UpgradePolicy};
use crate::model::status::{Health, Leadership, Report};
use crate::model::timers::Timers;
use crate::peer::connection::Dialer;
use crate::peer::forward::{ForwardedHandler, Forwards};
use crate::peer::network::Network;
use crate::platform::time::{Clocks, from_us, to_us};
use crate::store::snapshot::Recovery;
use crate::store::state_machine::{Shared, StateMachine};
use fermata_calendar::Zone;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::SerdeInstant;
use openraft::type_config::alias::InstantOf;
use openraft::{Instant as _, RaftState};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// An instant of openraft's monotonic clock, which stops during suspend.
pub(crate) type RaftInstant = InstantOf<TypeConfig>;

/// How long a peer's status report stays valid.
const REPORT_AGE_US_MAX: i64 = 5_000_000;

/// State shared by a node's tasks.
pub(crate) struct Core {
    pub(crate) node: NodeId,
    pub(crate) cluster: u128,
    /// This node's advertised addresses.
    pub(crate) own: Member,
    /// For messages.
    pub(crate) data_dir: String,
    pub(crate) zone: Zone,
    /// The zones of quotas and schedules.
    pub(crate) zones: calendars::Zones,
    pub(crate) timers: Timers,
    /// The newest state format that this node supports.
    pub(crate) format_max: u32,
    pub(crate) upgrade: UpgradePolicy,
    /// Whether a joining node replaces a dead member with the same peer address.
    pub(crate) replaces_members: bool,
    pub(crate) raft: Raft,
    /// Changes only with the role, vote, leader or membership, and closes when Raft stops.
    pub(crate) role: ServerMetrics,
    pub(crate) state: Arc<Shared>,
    pub(crate) recovery: Recovery,
    pub(crate) dialer: Dialer,
    pub(crate) network: Network,
    pub(crate) forwards: Forwards,
    /// Handles forwarded requests.
    forwarded: Mutex<Option<ForwardedHandler>>,
    pub(crate) time: Clocks,
    clock_state: Mutex<ClockState>,
    /// Each peer's latest status, with its monotonic arrival time in microseconds.
    reports: Mutex<BTreeMap<NodeId, (Report, i64)>>,
    pub(crate) queue: Queue,
    pub(crate) transfers: mpsc::Sender<TransferRequest>,
    pub(crate) read_index: ReadIndexQueue,
    /// Like `read_index`, with rounds that also wait for the earlier proposals.
    pub(crate) barriers: ReadIndexQueue,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// Why the cluster rejected or removed this node, if it did.
    pub(crate) kept_out: OnceLock<String>,
    /// What an operator must do about a format that this node does not serve.
    pub(crate) unserved_format: watch::Sender<Option<String>>,
    /// The current term's leases; `None` unless this node is leader.
    leases: Mutex<Option<Leases>>,
    /// Notified when the next lease deadline may have changed.
    pub(crate) leases_changed: Notify,
    pub(crate) stopping: AtomicBool,
    pub(crate) tasks: tasks::TaskGroup,
    /// What this node reports in [`Answer::Auth`](crate::format::wire::Answer::Auth).
    pub(crate) optional_auth_s: watch::Sender<Option<u64>>,
    /// Notified when a peer's digest differs from the local one.
    pub(crate) digest_mismatch: Notify,
    /// Monotonic time of the last message from a leader.
    leader_contact_us: AtomicI64,
    /// The vote of the latest leader that this node has heard of. It does not wait for the disk.
    pub(crate) newest_leader: watch::Sender<Option<Vote>>,
    /// Set while the disk hangs. The node then refuses Raft's requests.
    pub(crate) is_withdrawn: watch::Sender<bool>,
    probes: Mutex<BTreeMap<NodeId, Probe>>,
    hazards: Mutex<HazardReports>,
    /// The demand of the state at which a majority has no disk space left for new work.
    pub(crate) disk_demand_max: AtomicI64,
    /// Notified when a new leader makes contact, or the old one after a timeout.
    pub(crate) leader_is_back: Notify,
    /// The last vote whose leader this node considered dead.
    pub(crate) waived_lease: Mutex<Option<Vote>>,
    staleness: Staleness,
    /// The last health check and when it began. Locked while one runs.
    pub(crate) health: Arc<tokio::sync::Mutex<Option<(tokio::time::Instant, Health)>>>,
}

/// Each node's latest report, with its arrival time and the demand of the local state then.
pub(crate) type HazardReports = BTreeMap<NodeId, (tokio::time::Instant, Hazards, i64)>;

/// Leader leases without contact after which the leader counts as unknown.
const LEADER_SILENT_LEASES_MAX: u32 = 2;

/// The results of probing a peer.
#[derive(Default)]
pub(crate) struct Probe {
    /// Where the peer was last probed.
    pub(crate) addresses: Vec<String>,
    /// Connection attempts since the last that succeeded.
    pub(crate) unanswered: u32,
    /// The latest report, and when it arrived.
    pub(crate) vitals: Option<(tokio::time::Instant, Vitals)>,
}

impl Probe {
    /// Failures at a peer's old address say nothing about a new one.
    pub(crate) fn has_tried(&self, addresses: &[String]) -> bool {
        addresses
            .iter()
            .all(|address| self.addresses.contains(address))
    }
}

/// Arguments of [`Core::new`].
pub(crate) struct Parts {
    pub(crate) cluster: u128,
    pub(crate) own: Member,
    pub(crate) data_dir: String,
    pub(crate) newest_leader: watch::Sender<Option<Vote>>,
    pub(crate) zone: Zone,
    pub(crate) timers: Timers,
    pub(crate) format_max: u32,
    pub(crate) upgrade: UpgradePolicy,
    pub(crate) replaces_members: bool,
    pub(crate) raft: Raft,
    pub(crate) role: ServerMetrics,
    pub(crate) state: Arc<Shared>,
    pub(crate) recovery: Recovery,
    pub(crate) dialer: Dialer,
    pub(crate) time: Clocks,
    pub(crate) network: Network,
    pub(crate) forwards: Forwards,
    pub(crate) queue: Queue,
    pub(crate) transfers: mpsc::Sender<TransferRequest>,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) barriers: ReadIndexQueue,
}

impl Core {
    pub(crate) fn new(parts: Parts) -> Core {
        Core {
            node: parts.own.node,
            cluster: parts.cluster,
            own: parts.own,
            data_dir: parts.data_dir,
            zone: parts.zone,
            zones: calendars::Zones::default(),
            timers: parts.timers,
            format_max: parts.format_max,
            upgrade: parts.upgrade,
            replaces_members: parts.replaces_members,
            raft: parts.raft,
            role: parts.role,
            state: parts.state,
            recovery: parts.recovery,
            dialer: parts.dialer,
            network: parts.network,
            forwards: parts.forwards,
            forwarded: Mutex::new(None),
            time: parts.time,
            clock_state: Mutex::default(),
            reports: Mutex::default(),
            queue: parts.queue,
            transfers: parts.transfers,
            read_index: parts.read_index,
            barriers: parts.barriers,
            leadership: watch::Sender::new(Leadership::Unknown),
            kept_out: OnceLock::new(),
            unserved_format: watch::Sender::new(None),
            leases: Mutex::new(None),
            leases_changed: Notify::new(),
            stopping: AtomicBool::new(false),
            tasks: tasks::TaskGroup::default(),
            optional_auth_s: watch::Sender::new(None),
            digest_mismatch: Notify::new(),
            leader_contact_us: AtomicI64::new(i64::MIN),
            newest_leader: parts.newest_leader,
            is_withdrawn: watch::Sender::new(false),
            probes: Mutex::default(),
            hazards: Mutex::default(),
            disk_demand_max: AtomicI64::new(i64::MAX),
            leader_is_back: Notify::new(),
            waived_lease: Mutex::new(None),
            staleness: Staleness::default(),
            health: Arc::default(),
        }
    }

    /// The effective membership, committed or not.
    pub(crate) fn members(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.server_metrics();
        Arc::clone(&metrics.borrow_watched().membership_config)
    }

    pub(crate) fn member(&self, node: NodeId) -> Option<Member> {
        self.members()
            .membership()
            .get_node(&node)
            .map(|at| Member::at(node, at))
    }

    /// Whether this node is the leader and accepts requests.
    pub(crate) fn is_serving(&self) -> bool {
        matches!(*self.leadership.borrow(), Leadership::Leader { .. })
    }

    /// The known leader, which may be this node.
    pub(crate) fn leader(&self) -> Option<Member> {
        let metrics = self.raft.server_metrics();
        let leader = metrics.borrow_watched().current_leader;
        self.member(
            self.unstored_leader()
                .map(|it| it.leader_id.voted_for)
                .or(leader)?,
        )
    }

    /// The vote of a leader that has made contact, while Raft still waits to store it.
    pub(crate) fn unstored_leader(&self) -> Option<Vote> {
        let stored = self.raft.server_metrics().borrow_watched().vote;
        self.newest_leader
            .borrow()
            .filter(|newest| *newest > stored)
    }

    /// Records that `vote` has won. Returns false if a later leader is known.
    pub(crate) fn record_leader(&self, vote: Vote) -> bool {
        let is_new = self.newest_leader.send_if_modified(|newest| {
            let is_new = Some(vote) > *newest;
            if is_new {
                *newest = Some(vote);
            }
            is_new
        });
        is_new || *self.newest_leader.borrow() == Some(vote)
    }

    /// Records the arrival of an append or heartbeat.
    pub(crate) fn record_leader_contact(&self, vote: Vote) {
        let was_known = *self.newest_leader.borrow() == Some(vote);
        if !was_known && !self.record_leader(vote) {
            return;
        }
        let now_us = self.time.monotonic_us();
        let before_us = self.leader_contact_us.swap(now_us, Ordering::Relaxed);
        // The driver may have published another leader, or an unknown one.
        if !was_known || self.is_leader_timed_out(from_us(now_us.saturating_sub(before_us))) {
            self.leader_is_back.notify_one();
        }
    }

    /// Records the commit index of an accepted append, which was sent no earlier than `sent_us`.
    pub(crate) fn record_commit_index(&self, committed: Option<LogId>, sent_us: i64) {
        let committed = committed.map_or(0, |id| id.index);
        self.staleness
            .record_append(sent_us, committed, self.state.applied_index());
    }

    /// Reads Raft's state in memory; `None` if it has stopped. openraft's own method logs an error when
    /// it is cancelled.
    pub(crate) async fn raft_state<R: Send + 'static>(
        &self,
        read: impl FnOnce(&RaftState<TypeConfig>) -> R + Send + 'static,
    ) -> Option<R> {
        let (sender, result) = oneshot::channel();
        let request = self
            .raft
            .external_request(|state| drop(sender.send(read(state))));
        request.await.ok()?;
        result.await.ok()
    }

    /// Time since the last quorum-acknowledged request was sent; `None` if there is none or this
    /// node is not leader.
    pub(crate) fn quorum_ack_age(&self) -> Option<Duration> {
        if self.is_alone() {
            return Some(Duration::ZERO);
        }
        self.quorum_acked_at().map(|at| at.elapsed())
    }

    /// Whether a quorum acknowledged a request sent after `since`.
    pub(crate) fn is_confirmed_since(&self, since: RaftInstant) -> bool {
        self.is_alone() || self.quorum_acked_at().is_some_and(|at| at > since)
    }

    fn is_alone(&self) -> bool {
        self.members().voter_ids().nth(1).is_none()
    }

    /// When the last quorum-acknowledged request was sent.
    fn quorum_acked_at(&self) -> Option<RaftInstant> {
        let metrics = self.raft.data_metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.map(SerdeInstant::into_inner)
    }

    /// Records that a quorum acknowledged a request of this age.
    pub(crate) fn record_quorum_ack(&self, ago: Duration) {
        let asked_us = self.time.monotonic_us().saturating_sub(to_us(ago));
        self.staleness.record_quorum_ack(asked_us);
    }

    /// Whether the local copy has held every committed entry at some time since startup.
    pub(crate) fn was_current(&self) -> bool {
        self.staleness.at_us(self.state.applied_index()).is_some()
    }

    /// Time since the local copy last held every committed entry.
    pub(crate) fn copy_age(&self) -> Duration {
        let applied = self.state.applied_index();
        let age_us = match self.staleness.at_us(applied) {
            Some(at_us) => self.time.monotonic_us().saturating_sub(at_us),
            // No leader contact since startup: use the age of the last entry.
            None => self.now().since_us(self.state.summary().stamp),
        };
        from_us(age_us)
    }

    /// The leader to redirect to. Excludes a timed-out leader, which openraft keeps reporting while
    /// there is no quorum.
    pub(crate) fn other_leader(&self) -> Option<Member> {
        let silence = self.leader_silence();
        self.leader()
            .filter(|leader| leader.node != self.node && !self.is_leader_timed_out(silence))
    }

    /// Time since the last message from a leader.
    pub(crate) fn leader_silence(&self) -> Duration {
        let heard_us = self.leader_contact_us.load(Ordering::Relaxed);
        from_us(self.time.monotonic_us().saturating_sub(heard_us))
    }

    fn is_leader_timed_out(&self, silence: Duration) -> bool {
        silence > self.timers.lease() * LEADER_SILENT_LEASES_MAX
    }

    pub(crate) fn state_machine(&self) -> StateMachine {
        StateMachine::of(Arc::clone(&self.state), self.recovery.clone())
    }

    pub(crate) fn leases(&self) -> MutexGuard<'_, Option<Leases>> {
        self.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn forwarded(&self) -> MutexGuard<'_, Option<ForwardedHandler>> {
        self.forwarded
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn probes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Probe>> {
        self.probes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn hazards(&self) -> MutexGuard<'_, HazardReports> {
        self.hazards.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a peer's status as received at the local `monotonic_us`.
    pub(crate) fn record_report(&self, node: NodeId, report: Report, monotonic_us: i64) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        // Keeps removed nodes from accumulating.
        reports.retain(|_, (_, at_us)| monotonic_us - *at_us <= REPORT_AGE_US_MAX);
        reports.insert(node, (report, monotonic_us));
    }

    /// A peer's status, unless it has expired.
    pub(crate) fn report(&self, node: NodeId) -> Option<Report> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let (report, at_us) = reports.get(&node)?;
        (self.time.monotonic_us() - at_us <= REPORT_AGE_US_MAX).then(|| report.clone())
    }

    /// Whether a peer has reported within `age_us_max`.
    pub(crate) fn has_report(&self, node: NodeId, age_us_max: i64) -> bool {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let said = reports.get(&node);
        said.is_some_and(|(_, at_us)| self.time.monotonic_us() - at_us <= age_us_max)
    }
}

/// Asks the driver for a leadership transfer.
pub(crate) struct TransferRequest {
    pub(crate) to: NodeId,
    /// Receives true if this node has stepped down.
    pub(crate) tried: oneshot::Sender<bool>,
}
