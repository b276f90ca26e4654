//! Accepts peer connections and dispatches their requests.
//!
//! An IO or protocol error closes the connection, and the peer reconnects.

use super::snapshot::receive_snapshots;
use super::{forward, raft, rollback};
use crate::cluster::probe::LoggedReason;
use crate::cluster::{
    divergence, hazards, health, join, optional_auth, peer_status, progress, upgrade, vitals,
};
use crate::core::Core;
use crate::format::wire::{self, Answer, Greeting, Hello, Purpose, Request};
use crate::peer::connection::{Connection, PeerError};
use crate::platform::environment::{Accept, Stream};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

/// Several per peer, with room for dead connections that are not detected yet.
const CONNECTIONS_MAX: usize = 256;
/// Timeout for the handshake request.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed accept, usually a temporary lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts and serves connections until cancelled.
pub(crate) async fn listen(core: Arc<Core>, listener: Box<dyn Accept>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    // A rejected peer reconnects with every heartbeat.
    let rejections = Arc::<Mutex<LoggedReason>>::default();
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        let stream = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept peer connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            },
            Some(_) = connections.join_next() => continue,
        };
        let (tasks, core) = (&core.tasks, Arc::clone(&core));
        let rejections = Arc::clone(&rejections);
        connections.spawn(tasks.run(async move {
            if let Err(error) = serve(&core, stream, &rejections).await {
                match error {
                    PeerError::Broken(_) => tracing::debug!(%error, "peer disconnected"),
                    _ => tracing::warn!(%error, "closed peer connection"),
                }
            }
            drop(permit);
        }));
    }
}

async fn serve(
    core: &Arc<Core>,
    stream: Stream,
    rejections: &Mutex<LoggedReason>,
) -> Result<(), PeerError> {
    let mut connection = Connection::over(stream, Purpose::Votes);
    let hello = connection.reader.next::<Hello>();
    let (hello, _) = tokio::time::timeout(HELLO_TIMEOUT, hello)
        .await
        .map_err(std::io::Error::from)??;
    if let Err(why) = check(core, &hello) {
        // A join address may be another name for this node.
        let is_own_announcement = hello.from == core.node
            && hello.cluster == Some(core.cluster)
            && hello.purpose == Purpose::Membership;
        if !is_own_announcement && rejections.lock().await.is_due(&why) {
            tracing::warn!(peer = hello.from, why, "rejected peer connection");
        }
        return connection
            .writer
            .send(&Greeting::Refused { why }, &[])
            .await;
    }
    let begun_us = core.time.monotonic_us();
    let welcome = Greeting::Welcome { node: core.node };
    connection.writer.send(&welcome, &[]).await?;
    connection.set_purpose(hello.purpose);
    match hello.purpose {
        Purpose::Forwards => forward::serve(core, connection).await,
        Purpose::Snapshots => receive_snapshots(core, connection).await,
        Purpose::Heartbeats => {
            let _connected = core.network.presence.register(hello.from);
            serve_sequentially(core, connection, &hello, begun_us).await
        }
        Purpose::Votes | Purpose::Appends | Purpose::Membership => {
            serve_sequentially(core, connection, &hello, begun_us).await
        }
    }
}

/// Rejects handshakes meant for another node or cluster, so that a wrong address is harmless.
fn check(core: &Core, hello: &Hello) -> Result<(), String> {
    if let Some(to) = hello.to.filter(|&to| to != core.node) {
        return Err(format!("this is node {}, not {to}", core.node));
    }
    if hello.from == core.node {
        return Err(format!(
            "duplicate node id: this is also node {}",
            core.node
        ));
    }
    match hello.cluster {
        Some(cluster) if cluster == core.cluster => Ok(()),
        None if hello.purpose == Purpose::Membership => Ok(()),
        Some(cluster) => Err(format!(
            "this node belongs to cluster {:032x}, not {cluster:032x}",
            core.cluster
        )),
        None => Err("this connection type requires a cluster id".to_owned()),
    }
}

async fn serve_sequentially(
    core: &Arc<Core>,
    mut connection: Connection,
    hello: &Hello,
    begun_us: i64,
) -> Result<(), PeerError> {
    // If this node was paused, a request may be much older than the time it is read. The previous
    // response gives a lower bound on when it was sent.
    let mut asked_after_us = begun_us;
    loop {
        let (request, tail) = connection.reader.next::<Request>().await?;
        let answer = dispatch(core, hello, request, &tail, asked_after_us).await?;
        asked_after_us = core.time.monotonic_us();
        connection.writer.send(&answer, &[]).await?;
    }
}

async fn dispatch(
    core: &Arc<Core>,
    hello: &Hello,
    request: Request,
    tail: &[u8],
    asked_after_us: i64,
) -> Result<Answer, PeerError> {
    let from = hello.from;
    match request {
        Request::Vote(candidacy) => raft::vote(core, &candidacy).await,
        Request::PreVote(candidacy) => raft::pre_vote(core, from, &candidacy).await,
        Request::Transfer { from, to, last } => {
            let request = TransferLeaderRequest::new(from.into(), to, last.map(Into::into));
            raft::transfer(core, request).await
        }
        Request::Append {
            vote,
            previous,
            committed,
            entries,
        } => {
            let request = AppendEntriesRequest {
                vote: vote.into(),
                prev_log_id: previous.map(Into::into),
                entries: wire::entries(&entries, tail)?,
                leader_commit: committed.map(Into::into),
            };
            if hello.purpose == Purpose::Heartbeats && request.entries.is_empty() {
                raft::heartbeat(core, request, asked_after_us).await
            } else {
                raft::append(core, request, asked_after_us).await
            }
        }
        Request::Vitals => Ok(Answer::Vitals(vitals::own(core))),
        Request::Hazards => Ok(Answer::Hazards(hazards::own(core))),
        Request::Status => Ok(Answer::Status(peer_status::local_status(core))),
        Request::Format => Ok(Answer::Format(upgrade::own_support(core))),
        Request::Seek { format_max } => Ok(join::handle_seek(core, from, format_max).await),
        Request::Auth => Ok(optional_auth::handle_request(core)),
        Request::Lag => Ok(progress::handle_lag(core)),
        Request::Quorum => Ok(health::handle_quorum(core).await),
        Request::Announce {
            member,
            join,
            format_max,
        } => Ok(join::handle_announce(core, member, join, format_max).await),
        Request::Digest { index, digest } => Ok(divergence::handle_request(core, index, digest)),
        Request::Rollback {
            vote,
            acknowledged: upto,
            lacks,
        } => Ok(rollback::handle(core, vote.into(), upto, lacks).await),
        Request::SnapshotBegin { .. }
        | Request::SnapshotResume { .. }
        | Request::SnapshotPart
        | Request::SnapshotEnd
        | Request::Forward { .. } => Ok(Answer::Refused {
            why: "request not allowed on this connection type".to_owned(),
        }),
    }
}
