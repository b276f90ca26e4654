//! A minimal openraft node: the baseline of `scripts/bench/failover`.
//!
//! `bare_openraft NODE FOLDER PEERS CLIENTS` runs node NODE, from 1, until it is killed. PEERS and
//! CLIENTS are comma-separated peer and client addresses, in node order. Node 1 bootstraps the
//! cluster if its directory is empty.
//!
//! It uses fermata's openraft version and fast timers, a counter as state, and one log file that is
//! synced before acknowledging. Any extra failover time is therefore fermata's overhead.
//!
//! The client protocol is line-based. `add` returns `done INDEX`, `leader NODE` or `nobody`.
//! `status` returns `status LEADER APPLIED`, with 0 for none.
//!
//! For benchmarks only: the log stays in memory and is never purged, openraft's own types are
//! serialized, and there are no snapshots, checksums or authentication.

mod bytes;
mod counter;
mod log;
mod peer;

use crate::counter::Counter;
use crate::log::Log;
use crate::peer::{Network, answer_peer};
use fermata_replica::Timers;
use openraft::BasicNode;
use openraft::async_runtime::WatchReceiver;
use openraft::error::{ClientWriteError, RaftError};
use openraft::impls::leader_id_std;
use openraft::type_config::alias;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Display;
use std::future::Future;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

openraft::declare_raft_types!(
    /// A counter is added to, and the sum comes back.
    pub TypeConfig:
        D = u64,
        R = u64,
        NodeId = u64,
        Node = BasicNode,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

pub(crate) type Raft = openraft::Raft<TypeConfig, Counter>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type LogEntry = alias::EntryOf<TypeConfig>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, ()>;

fn no_snapshots<T>() -> io::Result<T> {
    Err(io::Error::other("there are no snapshots here"))
}

/// Answers a client for as long as its connection holds.
async fn answer_client(raft: Raft, stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    while stream.read_line(&mut line).await? > 0 {
        let answer = match line.trim_end() {
            "add" => add(&raft).await,
            "status" => status(&raft),
            _ => "what?\n".to_owned(),
        };
        stream.write_all(answer.as_bytes()).await?;
        line.clear();
    }
    Ok(())
}

async fn add(raft: &Raft) -> String {
    match raft.client_write(1).await {
        Ok(written) => format!("done {}\n", written.log_id.index),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => match to.leader_id {
            Some(leader) => format!("leader {leader}\n"),
            None => "nobody\n".to_owned(),
        },
        Err(_) => "nobody\n".to_owned(),
    }
}

fn status(raft: &Raft) -> String {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let leader = metrics.current_leader.unwrap_or(0);
    let applied = metrics.last_applied.map_or(0, |applied| applied.index);
    format!("status {leader} {applied}\n")
}

/// Answers whoever connects, each in a task of its own; a connection that breaks is its client's
/// affair.
async fn serve<F>(listener: TcpListener, answer: impl Fn(TcpStream) -> F) -> io::Result<()>
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(answer(stream));
    }
}

fn because<E: Display>(what: &str) -> impl FnOnce(E) -> String + use<'_, E> {
    move |error| format!("{what}: {error}")
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [node, directory, peers, clients] = arguments.as_slice() else {
        return Err("usage: bare_openraft NODE FOLDER PEERS CLIENTS".into());
    };
    let node: u64 = node.parse().map_err(because("NODE is no number"))?;
    let own = usize::try_from(node)?.checked_sub(1);
    let address = |all: &str, what: &str| {
        let found = own.and_then(|own| all.split(',').nth(own));
        let found = found.ok_or(format!("{what} has no address of member {node}"));
        found.map(str::to_owned)
    };
    let (peer, client) = (address(peers, "PEERS")?, address(clients, "CLIENTS")?);
    let bind = async |at: String| TcpListener::bind(&at).await.map_err(because(&at));
    let (peer_listener, client_listener) = (bind(peer).await?, bind(client).await?);

    let log = Log::open(Path::new(directory)).map_err(because("the log cannot be opened"))?;
    let config = Arc::new(openraft::Config {
        // The replica has its own probe, and openraft alone needs this one.
        quorum_loss_probe_interval: Some(1_000),
        ..Timers::FAST.raft_config(0)
    });
    let raft = Raft::new(node, config, Network { own: node }, log, Counter::default()).await?;
    if node == 1 && !raft.is_initialized().await? {
        let members = peers.split(',').map(BasicNode::new);
        let members: BTreeMap<u64, BasicNode> = (1..).zip(members).collect();
        raft.initialize(members).await?;
    }
    let (to_peers, to_clients) = (raft.clone(), raft);
    tokio::try_join!(
        serve(peer_listener, move |stream| answer_peer(
            to_peers.clone(),
            stream
        )),
        serve(client_listener, move |stream| answer_client(
            to_clients.clone(),
            stream
        )),
    )
    .map_err(because("no more connections can be taken"))?;
    Ok(())
}
