//! Implements openraft's network traits.

use super::acknowledged::Acknowledged;
use super::connection::{Connection, Dialer, PeerError};
use super::pre_vote::PreVoteTieBreaker;
use crate::format::log::MembershipRecord;
use crate::format::raft::{Membership, Node, NodeId, TypeConfig, Vote};
use crate::format::wire::{
    Answer, Candidacy, FormatSupport, Purpose, Request, SNAPSHOT_PART_BYTES_MAX, SnapshotOutline,
    Standing,
};
use crate::model::config::Timing;
use crate::store::snapshot::SnapshotReader;
use crate::store::state_machine::Snapshot;
use openraft::error::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::{OptionalSend, StorageError};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Base timeout for a durable append, before adding transfer time.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum leadership transfer timeout, however short the heartbeat interval.
const TRANSFER_TIMEOUT_MIN: Duration = Duration::from_millis(250);
/// The slowest supported link: 1 MiB per second.
const BYTES_PER_MS_MIN: u64 = 1_049;
/// Timeout for a rollback notification.
const NOTIFY_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for a peer to verify its partial snapshot.
const SNAPSHOT_RESUME_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a peer to store one snapshot part.
const SNAPSHOT_PART_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a peer to restore and persist a snapshot.
const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// Holds an idle connection; empty while it is in use.
type ConnectionSlot = Arc<tokio::sync::Mutex<Option<Connection>>>;

/// Makes a [`PeerClient`] per peer and purpose.
#[derive(Clone)]
pub(crate) struct Network {
    dialer: Dialer,
    /// Current peer addresses. openraft keeps its client when an address changes.
    addresses: Arc<Mutex<BTreeMap<NodeId, String>>>,
    /// Kept here because openraft creates a new client for every election round.
    votes: Arc<Mutex<BTreeMap<NodeId, ConnectionSlot>>>,
    acknowledged: Acknowledged,
    pub(crate) tie_breaker: PreVoteTieBreaker,
}

impl Network {
    pub(crate) fn new(dialer: Dialer, own: NodeId, timing: Timing) -> Network {
        Network {
            tie_breaker: PreVoteTieBreaker::new(own, timing.heartbeat()),
            dialer,
            addresses: Arc::default(),
            votes: Arc::default(),
            acknowledged: Acknowledged::default(),
        }
    }

    /// Updates peer addresses and drops the state of removed nodes.
    pub(crate) fn update_members(&self, membership: &Membership) {
        let nodes = membership.nodes();
        let addresses = nodes.map(|(&node, at)| (node, at.peer.clone()));
        let addresses: BTreeMap<NodeId, String> = addresses.collect();
        lock(&self.votes).retain(|node, _| addresses.contains_key(node));
        self.acknowledged
            .retain(|node| addresses.contains_key(&node));
        *lock(&self.addresses) = addresses;
    }

    fn client(&self, to: NodeId, node: &Node, purpose: Purpose) -> PeerClient {
        let channel = |purpose, slot| Channel {
            dialer: self.dialer.clone(),
            to,
            address: node.peer.clone(),
            addresses: Arc::clone(&self.addresses),
            purpose,
            slot,
        };
        PeerClient {
            votes: channel(Purpose::Votes, self.vote_slot(to)),
            bulk: channel(purpose, ConnectionSlot::default()),
            acknowledged: self.acknowledged.clone(),
            tie_breaker: self.tie_breaker.clone(),
        }
    }

    fn vote_slot(&self, to: NodeId) -> ConnectionSlot {
        Arc::clone(lock(&self.votes).entry(to).or_default())
    }

    pub(crate) async fn standing(&self, to: NodeId, node: &Node) -> Result<Standing, PeerError> {
        let client = self.client(to, node, Purpose::Votes);
        match client.votes.ask(&Request::Standing, &[]).await? {
            Answer::Stands(standing) => Ok(standing),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    /// Whether a peer allows a newer format.
    pub(crate) async fn format_support(
        &self,
        to: NodeId,
        node: &Node,
    ) -> Result<FormatSupport, PeerError> {
        let client = self.client(to, node, Purpose::Votes);
        match client.votes.ask(&Request::Format, &[]).await? {
            Answer::Format(support) => Ok(support),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    /// Sends the local `digest` at `index` and returns the peer's, if it has one.
    pub(crate) async fn digest(
        &self,
        to: NodeId,
        node: &Node,
        index: u64,
        digest: u64,
    ) -> Result<Option<u64>, PeerError> {
        let client = self.client(to, node, Purpose::Votes);
        let request = Request::Digest { index, digest };
        match client.votes.ask(&request, &[]).await? {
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

/// A lazily connected channel to one peer, for one purpose.
struct Channel {
    dialer: Dialer,
    to: NodeId,
    /// The address at creation, used as a fallback.
    address: String,
    /// Current peer addresses.
    addresses: Arc<Mutex<BTreeMap<NodeId, String>>>,
    purpose: Purpose,
    slot: ConnectionSlot,
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Channel {
    async fn connection(&self, kept: Option<Connection>) -> Result<Connection, PeerError> {
        if let Some(connection) = kept {
            return Ok(connection);
        }
        let address = lock(&self.addresses).get(&self.to).cloned();
        let address = address.as_ref().unwrap_or(&self.address);
        let to = Some(self.to);
        self.dialer.open(address, to, self.purpose).await
    }

    async fn ask(&self, request: &Request, tail: &[u8]) -> Result<Answer, PeerError> {
        let mut slot = self.slot.lock().await;
        let mut connection = self.connection(slot.take()).await?;
        let answer = connection.ask(request, tail).await?;
        *slot = Some(connection);
        Ok(answer)
    }

    /// Sends a request with a timeout, and converts errors for openraft.
    async fn rpc(
        &self,
        action: RPCTypes,
        request: &Request,
        tail: &[u8],
        timeout: Duration,
    ) -> Rpc<Answer> {
        match tokio::time::timeout(timeout, self.ask(request, tail)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(to_rpc(&error)),
            Err(_) => Err(RPCError::Timeout(Timeout {
                action,
                id: self.dialer.own.node,
                target: self.to,
                timeout,
            })),
        }
    }
}

fn to_rpc(error: &PeerError) -> RPCError<TypeConfig> {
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

fn unexpected(answer: &Answer) -> RPCError<TypeConfig> {
    to_rpc(&PeerError::unexpected(answer))
}

/// openraft's client for one peer and purpose. Votes and transfers always use their own connection.
pub(crate) struct PeerClient {
    votes: Channel,
    bulk: Channel,
    acknowledged: Acknowledged,
    tie_breaker: PreVoteTieBreaker,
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
            transfer: rpc.leadership_transfer,
        });
        let timeout = option.soft_ttl();
        match self
            .votes
            .rpc(RPCTypes::Vote, &request, &[], timeout)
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

    /// Tells a peer that it lost acknowledged entries. Best effort: the next append repeats it.
    async fn notify_rollback(&self, vote: &Vote, error: &PeerError) {
        if let PeerError::RolledBack {
            acknowledged,
            lacks,
            ..
        } = *error
        {
            let request = Request::PutBack {
                vote: vote.into(),
                acknowledged,
                lacks,
            };
            let asking = self.votes.ask(&request, &[]);
            let _ = tokio::time::timeout(NOTIFY_TIMEOUT, asking).await;
        }
    }

    /// Returns the offset from which to send the snapshot.
    async fn resume_snapshot(&self, vote: &Vote, snapshot: &Snapshot) -> Rpc<u64> {
        let action = RPCTypes::InstallSnapshot;
        let (vote, outline) = (vote.into(), outline(snapshot));
        let resume = Request::SnapshotResume {
            vote,
            outline: outline.clone(),
        };
        let timeout = SNAPSHOT_RESUME_TIMEOUT;
        match self.bulk.rpc(action, &resume, &[], timeout).await {
            Ok(Answer::SnapshotHeld { bytes }) if bytes <= outline.bytes => Ok(bytes),
            Ok(other) => Err(unexpected(&other)),
            // A peer without resume support closes the connection.
            Err(RPCError::Network(_)) => {
                let begin = Request::SnapshotBegin { vote, outline };
                let timeout = SNAPSHOT_PART_TIMEOUT;
                expect_continue(&self.bulk.rpc(action, &begin, &[], timeout).await?)?;
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    async fn send_snapshot(
        &self,
        vote: &Vote,
        snapshot: &Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let rpc = async |request: &Request, tail: &[u8], timeout| {
            self.bulk
                .rpc(RPCTypes::InstallSnapshot, request, tail, timeout)
                .await
        };
        let stream = &snapshot.snapshot;
        let mut offset = self.resume_snapshot(vote, snapshot).await?;
        while offset < stream.bytes() {
            let part = read_part(stream, offset).await?;
            expect_continue(&rpc(&Request::SnapshotPart, &part, SNAPSHOT_PART_TIMEOUT).await?)?;
            offset += part.len() as u64;
        }
        match rpc(&Request::SnapshotEnd, &[], SNAPSHOT_INSTALL_TIMEOUT).await? {
            Answer::SnapshotInstalled { vote: theirs } => {
                let last = snapshot.meta.last_log_id;
                self.acknowledged.record(self.bulk.to, vote, last);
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
        option: RPCOption,
    ) -> Rpc<AppendEntriesResponse<TypeConfig>> {
        let (request, tail) =
            Request::append(&rpc).map_err(|error| to_rpc(&PeerError::Format(error)))?;
        // Appends get more than the heartbeat interval, or a slow disk would cause endless resends.
        let timeout = if rpc.entries.is_empty() {
            option.soft_ttl()
        } else {
            APPEND_TIMEOUT + Duration::from_millis(tail.len() as u64 / BYTES_PER_MS_MIN)
        };
        let answer = self
            .bulk
            .rpc(RPCTypes::AppendEntries, &request, &tail, timeout)
            .await?;
        let peer = self.bulk.to;
        match answer {
            Answer::Appended => {
                let last = rpc.entries.last().map(|entry| entry.log_id);
                let last = last.or(rpc.prev_log_id);
                self.acknowledged.record(peer, &rpc.vote, last);
                Ok(AppendEntriesResponse::Success)
            }
            Answer::AppendedUpTo(last) => {
                let last = last.map(Into::into);
                self.acknowledged.record(peer, &rpc.vote, last);
                Ok(AppendEntriesResponse::PartialSuccess(last))
            }
            Answer::AppendConflict => {
                let lacks = rpc.prev_log_id;
                if let Err(error) = self.acknowledged.check_conflict(peer, &rpc.vote, lacks) {
                    self.notify_rollback(&rpc.vote, &error).await;
                    return Err(to_rpc(&error));
                }
                Ok(AppendEntriesResponse::Conflict)
            }
            Answer::AppendHigherVote(vote) => Ok(AppendEntriesResponse::HigherVote(vote.into())),
            other => Err(unexpected(&other)),
        }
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
        if !self.tie_breaker.may_campaign(last, Instant::now()) {
            let why = std::io::Error::other("pre-vote already granted to another candidate");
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
        let timeout = option.soft_ttl().max(TRANSFER_TIMEOUT_MIN);
        let answer = self
            .votes
            .rpc(RPCTypes::TransferLeader, &request, &[], timeout)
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
