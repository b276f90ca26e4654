//! Implements openraft's network traits.

use super::acknowledged::Acknowledged;
use super::addresses::Addresses;
use super::append_stream::{Follower, Rpc, stream_appends};
use super::channel::{Channel, Endpoint, Reply};
use super::connection::{Dialer, PeerError};
use super::disks::Disks;
use super::pre_vote::PreVoteTieBreaker;
use super::presence::Presence;
use super::repair_guard::RepairGuard;
use crate::format::log::MembershipRecord;
use crate::format::raft::{DataMetrics, Membership, Node, NodeId, TypeConfig, Vote};
use crate::format::wire::{
    Answer, Candidacy, PeerStatus, Purpose, Request, SNAPSHOT_PART_BYTES_MAX, SnapshotOutline,
};
use crate::platform::wakeups::Wakeups;
use crate::store::SyncTracker;
use crate::store::snapshot::SnapshotReader;
use crate::store::state_machine::Snapshot;
use futures_util::Stream;
use openraft::base::{BoxFuture, BoxStream};
use openraft::error::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::{OptionalSend, StorageError};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Minimum leadership transfer timeout, however short the heartbeat interval.
const TRANSFER_TIMEOUT_MIN: Duration = Duration::from_millis(250);
/// Time for a peer to verify its partial snapshot.
const SNAPSHOT_RESUME_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a peer to store one snapshot part.
const SNAPSHOT_PART_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a peer to restore and persist a snapshot.
const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

type Channels = BTreeMap<(NodeId, Purpose), Arc<Channel>>;

/// Makes a [`PeerClient`] per peer and purpose.
#[derive(Clone)]
pub(crate) struct Network {
    pub(super) dialer: Dialer,
    pub(crate) addresses: Addresses,
    /// Kept here because openraft creates new clients for every election and term.
    channels: Arc<Mutex<Channels>>,
    heartbeats_paused: Arc<AtomicBool>,
    pub(super) acknowledged: Acknowledged,
    /// Set once Raft exists. Tells the append streams about new entries.
    pub(crate) metrics: Arc<OnceLock<DataMetrics>>,
    pub(crate) tie_breaker: PreVoteTieBreaker,
    pub(crate) repair_guard: RepairGuard,
    pub(crate) presence: Presence,
    pub(crate) disks: Disks,
    pub(crate) wakeups: Wakeups,
    pub(super) membership: watch::Sender<Membership>,
    /// The last term for which a leader told this node to campaign.
    pub(crate) transfer_term: Arc<AtomicU64>,
}

impl Network {
    pub(crate) fn new(dialer: Dialer, syncs: SyncTracker) -> Network {
        Network {
            tie_breaker: PreVoteTieBreaker::new(dialer.own.node, dialer.timers.heartbeat()),
            wakeups: Wakeups::new(dialer.timers.heartbeat()),
            dialer,
            addresses: Addresses::default(),
            channels: Arc::default(),
            heartbeats_paused: Arc::default(),
            acknowledged: Acknowledged::default(),
            metrics: Arc::default(),
            repair_guard: RepairGuard::default(),
            presence: Presence::default(),
            disks: Disks::new(syncs),
            membership: watch::Sender::default(),
            transfer_term: Arc::default(),
        }
    }

    /// Updates peer addresses, connects to new members and drops the state of removed ones.
    pub(crate) fn update_members(&self, membership: &Membership) {
        let is_member = |node: NodeId| membership.get_node(&node).is_some();
        self.addresses.update(membership);
        self.membership.send_replace(membership.clone());
        self.channels().retain(|(node, _), _| is_member(*node));
        self.acknowledged.retain(is_member);
        let own = self.dialer.own.node;
        for (&to, node) in membership.nodes().filter(|(to, _)| **to != own) {
            for purpose in [Purpose::Votes, Purpose::Heartbeats, Purpose::Appends] {
                self.channel(to, node, purpose);
            }
        }
    }

    pub(crate) fn pause_heartbeats(&self, paused: bool) {
        self.heartbeats_paused.store(paused, Ordering::Relaxed);
    }

    pub(super) fn are_heartbeats_paused(&self) -> bool {
        self.heartbeats_paused.load(Ordering::Relaxed)
    }

    /// The round trip to a peer, if it is long enough for appends to overlap.
    pub(crate) fn slow_round_trip(&self, to: NodeId) -> Option<Duration> {
        self.channels()
            .get(&(to, Purpose::Votes))?
            .slow_round_trip()
    }

    /// The recent round trip to a peer, if it has responded to status requests.
    pub(crate) fn round_trip(&self, to: NodeId) -> Option<Duration> {
        self.channels().get(&(to, Purpose::Votes))?.round_trip()
    }

    fn channels(&self) -> MutexGuard<'_, Channels> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn channel(&self, to: NodeId, node: &Node, purpose: Purpose) -> Arc<Channel> {
        let open = || {
            Arc::new(Channel::open(Endpoint {
                dialer: self.dialer.clone(),
                to,
                purpose,
                addresses: self.addresses.clone(),
                fallback: node.peer.clone(),
            }))
        };
        match purpose {
            // The receiver ties a transfer to its connection.
            Purpose::Snapshots => open(),
            _ => Arc::clone(self.channels().entry((to, purpose)).or_insert_with(open)),
        }
    }

    fn client(&self, to: NodeId, node: &Node, purpose: Purpose) -> PeerClient {
        let route = |purpose| Route {
            from: self.dialer.own.node,
            to,
            channel: self.channel(to, node, purpose),
        };
        PeerClient {
            votes: route(Purpose::Votes),
            bulk: route(purpose),
            purpose,
            network: self.clone(),
        }
    }

    /// A peer's status, and the round trip of the request.
    pub(crate) async fn peer_status(
        &self,
        to: NodeId,
        node: &Node,
    ) -> Result<(PeerStatus, Duration), PeerError> {
        let reply = self.query(to, node, Request::Status).await?;
        match reply.answer {
            Answer::Status(status) => Ok((status, reply.round_trip)),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    /// Sends a request that is not part of Raft, with a timeout.
    pub(super) async fn query(
        &self,
        to: NodeId,
        node: &Node,
        request: Request,
    ) -> Result<Reply, PeerError> {
        let channel = self.channel(to, node, Purpose::Votes);
        let timeout = self.dialer.timers.request_timeout();
        let reply = tokio::time::timeout(timeout, channel.ask(request, Vec::new())).await;
        reply.map_err(std::io::Error::from)?
    }

    /// Sends the local `digest` at `index` and returns the peer's, if it has one.
    pub(crate) async fn digest(
        &self,
        to: NodeId,
        node: &Node,
        index: u64,
        digest: u64,
    ) -> Result<Option<u64>, PeerError> {
        let request = Request::Digest { index, digest };
        match self.query(to, node, request).await?.answer {
            Answer::Digested { digest } => Ok(digest),
            other => Err(PeerError::unexpected(&other)),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, node: &Node) -> PeerClient {
        self.client(target, node, Purpose::Appends)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Node) -> PeerClient {
        self.client(target, node, Purpose::Heartbeats)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Node) -> PeerClient {
        self.client(target, node, Purpose::Snapshots)
    }
}

/// A channel, with the node ids that openraft's errors name.
pub(super) struct Route {
    from: NodeId,
    pub(super) to: NodeId,
    pub(super) channel: Arc<Channel>,
}

impl Route {
    async fn rpc(
        &self,
        action: RPCTypes,
        request: Request,
        tail: Vec<u8>,
        timeout: Duration,
    ) -> Rpc<Answer> {
        let reply = self.within(action, timeout, self.channel.ask(request, tail));
        Ok(reply.await?.answer)
    }

    /// Applies a timeout, and converts errors for openraft.
    pub(super) async fn within<T>(
        &self,
        action: RPCTypes,
        timeout: Duration,
        step: impl Future<Output = Result<T, PeerError>>,
    ) -> Rpc<T> {
        match tokio::time::timeout(timeout, step).await {
            Ok(result) => result.map_err(|error| to_rpc(&error)),
            Err(_) => Err(RPCError::Timeout(Timeout {
                action,
                id: self.from,
                target: self.to,
                timeout,
            })),
        }
    }
}

pub(super) fn to_rpc(error: &PeerError) -> RPCError<TypeConfig> {
    match error {
        // These make openraft back off.
        PeerError::Unreachable { .. }
        | PeerError::Refused { .. }
        | PeerError::RolledBack { .. } => RPCError::Unreachable(Unreachable::new(error)),
        PeerError::Broken(_) | PeerError::Format(_) | PeerError::Unexpected(_) => {
            RPCError::Network(NetworkError::new(error))
        }
    }
}

pub(super) fn unexpected(answer: &Answer) -> RPCError<TypeConfig> {
    to_rpc(&PeerError::unexpected(answer))
}

/// openraft's client for one peer and purpose. Votes and transfers always use their own connection.
pub(crate) struct PeerClient {
    pub(super) votes: Route,
    pub(super) bulk: Route,
    pub(super) purpose: Purpose,
    pub(super) network: Network,
}

impl PeerClient {
    async fn candidacy(
        &self,
        rpc: VoteRequest<TypeConfig>,
        ask: impl FnOnce(Candidacy) -> Request,
        option: &RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let request = ask(Candidacy {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.map(Into::into),
            transfer: rpc.leadership_transfer_from.is_some(),
        });
        let timeout = option.hard_ttl();
        match self
            .votes
            .rpc(RPCTypes::Vote, request, Vec::new(), timeout)
            .await?
        {
            Answer::Voted {
                vote,
                last,
                granted,
            } => Ok(VoteResponse {
                vote: vote.into(),
                vote_granted: granted,
                last_log_id: last.map(Into::into),
            }),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the offset from which to send the snapshot.
    async fn resume_snapshot(&self, vote: &Vote, snapshot: &Snapshot) -> Rpc<u64> {
        let action = RPCTypes::InstallSnapshot;
        let (vote, outline) = (vote.into(), outline(snapshot));
        let size = outline.bytes;
        let resume = Request::SnapshotResume { vote, outline };
        let timeout = SNAPSHOT_RESUME_TIMEOUT;
        match self.bulk.rpc(action, resume, Vec::new(), timeout).await? {
            Answer::SnapshotHeld { bytes } if bytes <= size => Ok(bytes),
            other => Err(unexpected(&other)),
        }
    }

    async fn send_snapshot(
        &self,
        vote: &Vote,
        snapshot: &Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let rpc = async |request: Request, tail: Vec<u8>, timeout| {
            self.bulk
                .rpc(RPCTypes::InstallSnapshot, request, tail, timeout)
                .await
        };
        let stream = &snapshot.snapshot;
        let mut offset = self.resume_snapshot(vote, snapshot).await?;
        while offset < stream.bytes() {
            let part = read_part(stream, offset).await?;
            offset += part.len() as u64;
            expect_continue(&rpc(Request::SnapshotPart, part, SNAPSHOT_PART_TIMEOUT).await?)?;
        }
        match rpc(Request::SnapshotEnd, Vec::new(), SNAPSHOT_INSTALL_TIMEOUT).await? {
            Answer::SnapshotInstalled { vote: theirs } => {
                let last = snapshot.meta.last_log_id;
                self.network.acknowledged.record(self.bulk.to, vote, last);
                Ok(SnapshotResponse::new(theirs.into()))
            }
            other => Err(unexpected(&other).into()),
        }
    }
}

fn outline(snapshot: &Snapshot) -> SnapshotOutline {
    let membership = &snapshot.meta.last_membership;
    SnapshotOutline {
        last: snapshot.meta.last_log_id.map(Into::into),
        membership_at: membership.log_id().map(Into::into),
        membership: MembershipRecord::from(membership.membership()),
        bytes: snapshot.snapshot.bytes(),
        checksum: snapshot.snapshot.checksum(),
    }
}

async fn read_part(
    stream: &SnapshotReader,
    offset: u64,
) -> Result<Vec<u8>, StreamingError<TypeConfig>> {
    let part = stream.read(offset, SNAPSHOT_PART_BYTES_MAX as usize).await;
    part.map_err(|error| {
        StorageError::read_snapshot(None, TypeConfig::err_from_error(&error)).into()
    })
}

fn expect_continue(answer: &Answer) -> Rpc<()> {
    match answer {
        Answer::SnapshotGoOn => Ok(()),
        other => Err(unexpected(other)),
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotReader;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        self.send(rpc).await?.await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let results: BoxStream<'s, _> = Box::pin(stream_appends(&*self, input));
        Box::pin(std::future::ready(Ok(results)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        self.candidacy(rpc, Request::Vote, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let last = rpc.last_log_id.map(Into::into);
        if self.network.disks.own.is_stalled()
            || !self.network.repair_guard.supports(last)
            || !self.network.tie_breaker.may_campaign(last, Instant::now())
        {
            let why = std::io::Error::other("this node leaves the election to another candidate");
            return Err(RPCError::Network(NetworkError::new(&why)));
        }
        self.candidacy(rpc, Request::PreVote, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // Timeouts are per part, so a snapshot of any size can complete.
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(&vote, &snapshot) => sent,
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let request = Request::Transfer {
            from: req.from_leader().into(),
            to: *req.to_node_id(),
            last: req.last_log_id().copied().map(Into::into),
        };
        let timeout = option.hard_ttl().max(TRANSFER_TIMEOUT_MIN);
        let answer = self
            .votes
            .rpc(RPCTypes::TransferLeader, request, Vec::new(), timeout)
            .await?;
        match answer {
            Answer::Transferring => Ok(Ok(())),
            Answer::TransferVoteChanged { vote } => Ok(Err(TransferLeaderError::VoteChanged {
                expected: *req.from_leader(),
                actual: vote.into(),
            })),
            Answer::TransferBehind { last } => Ok(Err(TransferLeaderError::LogNotFlushed {
                expected: req.last_log_id().copied(),
                actual: last.map(Into::into),
            })),
            other => Err(unexpected(&other)),
        }
    }
}
