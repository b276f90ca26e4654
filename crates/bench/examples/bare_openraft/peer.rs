//! The network: one request at a time per connection.

use crate::bytes::{MESSAGE_BYTES_MAX, decode, encode};
use crate::{Raft, Snapshot, TypeConfig, Vote};
use openraft::error::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, VoteRequest,
    VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[derive(Serialize, Deserialize)]
enum Question {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
}

async fn send(stream: &mut TcpStream, what: &impl Serialize) -> io::Result<()> {
    stream.write_all(&encode(what)?).await
}

async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let length = stream.read_u32().await?;
    if u64::from(length) > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("the message is too long"));
    }
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await?;
    decode(&bytes)
}

#[derive(Clone, Copy)]
pub(crate) struct Network {
    pub(crate) own: u64,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        Peer {
            own: self.own,
            target,
            address: node.addr.clone(),
            connection: None,
        }
    }
}

/// Asks one member.
pub(crate) struct Peer {
    own: u64,
    target: u64,
    address: String,
    /// Taken out while it is in use, so that a broken one is never used again.
    connection: Option<TcpStream>,
}

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

impl Peer {
    async fn ask<A: DeserializeOwned>(
        &mut self,
        action: RPCTypes,
        question: &Question,
        option: &RPCOption,
    ) -> Rpc<A> {
        let timeout = option.soft_ttl();
        let (id, target) = (self.own, self.target);
        let asking = self.exchange(question);
        tokio::time::timeout(timeout, asking)
            .await
            .unwrap_or_else(|_| {
                Err(RPCError::Timeout(Timeout {
                    action,
                    id,
                    target,
                    timeout,
                }))
            })
    }

    async fn exchange<A: DeserializeOwned>(&mut self, question: &Question) -> Rpc<A> {
        let mut stream = match self.connection.take() {
            Some(stream) => stream,
            None => connect(&self.address)
                .await
                .map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?,
        };
        let broken = |error| RPCError::Network(NetworkError::new(&error));
        send(&mut stream, question).await.map_err(broken)?;
        let answer = receive(&mut stream).await.map_err(broken)?;
        self.connection = Some(stream);
        Ok(answer)
    }
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let question = Question::Append(rpc);
        let result: Result<_, StreamAppendError<TypeConfig>> = self
            .ask(RPCTypes::AppendEntries, &question, &option)
            .await?;
        Ok(result.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let question = Question::Vote(rpc);
        self.ask(RPCTypes::Vote, &question, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let question = Question::PreVote(rpc);
        self.ask(RPCTypes::Vote, &question, &option).await
    }

    async fn full_snapshot(
        &mut self,
        _vote: Vote,
        _snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let none = io::Error::other("there are no snapshots here");
        Err(StreamingError::Unreachable(Unreachable::new(&none)))
    }
}

/// Answers a member for as long as its connection holds.
pub(crate) async fn answer_peer(raft: Raft, mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        match receive(&mut stream).await? {
            Question::Append(rpc) => {
                let answer = raft.append_entries(rpc).await.map_err(io::Error::other)?;
                send(&mut stream, &answer.map_err(StreamAppendError::from)).await?;
            }
            Question::Vote(rpc) => {
                let answer = raft.vote(rpc).await.map_err(io::Error::other)?;
                send(&mut stream, &answer).await?;
            }
            Question::PreVote(rpc) => {
                let answer = raft.pre_vote(rpc).await.map_err(io::Error::other)?;
                send(&mut stream, &answer).await?;
            }
        }
    }
}
