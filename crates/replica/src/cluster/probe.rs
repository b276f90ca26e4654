//! Asks who is at a join address, and responds to that question before Raft runs.

use super::join::RETRY_DELAY;
use crate::format::raft::NodeId;
use crate::format::wire::{Answer, Greeting, Hello, Purpose, Request};
use crate::peer::connection::{Connection, Dialer, PeerError};
use crate::platform::environment::{Accept, Stream};
use fermata_pool::state::FORMAT_LATEST;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const CONNECTIONS_MAX: usize = 64;
/// How often an unchanged reason for waiting is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// What a probe found at an address.
#[derive(Clone, Debug)]
pub(super) enum Found {
    Empty {
        node: NodeId,
        process: u128,
        addresses: Vec<String>,
    },
    /// Restored or recovered, and not serving yet.
    Restored {
        process: u128,
    },
    Member {
        node: NodeId,
        cluster: u128,
        has_leader: bool,
    },
    Failed(String),
}

pub(super) async fn probe_all(dialer: &Dialer, addresses: &[String]) -> Vec<Found> {
    let mut probes = Vec::new();
    for address in addresses {
        probes.push(probe(dialer, address));
    }
    join_all(probes).await
}

pub(super) async fn probe(dialer: &Dialer, address: &str) -> Found {
    // Id 0 is never in use, so no node rejects it as its own.
    let dialer = dialer.without_cluster(0);
    let (node, mut connection) = match dialer.greet(address, None, Purpose::Membership).await {
        Ok(greeted) => greeted,
        Err(error) => return Found::Failed(error.to_string()),
    };
    let seek = Request::Seek {
        format_max: FORMAT_LATEST,
    };
    match timeout(exchange_timeout(&dialer), connection.ask(&seek, &[])).await {
        Ok(Ok(Answer::Waiting { process, addresses })) => Found::Empty {
            node,
            process,
            addresses,
        },
        Ok(Ok(Answer::Restored { process })) => Found::Restored { process },
        Ok(Ok(Answer::Cluster {
            cluster, leader, ..
        })) => Found::Member {
            node,
            cluster,
            has_leader: leader.is_some(),
        },
        Ok(Ok(other)) => Found::Failed(format!("{address}: {}", PeerError::unexpected(&other))),
        Ok(Err(error)) => Found::Failed(format!("{address}: {error}")),
        Err(_) => Found::Failed(format!("{address} does not respond")),
    }
}

fn exchange_timeout(dialer: &Dialer) -> Duration {
    dialer.timers.connect_timeout() + dialer.timers.request_timeout()
}

/// Responds to probes with `answer` until cancelled. Spawns no tasks, so that nothing reports this
/// node as waiting once it has a cluster.
pub(super) async fn respond(dialer: &Dialer, listener: &dyn Accept, answer: &Answer) -> Infallible {
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            // The peer reports a failure and tries again.
            Some(_) = open.next() => {}
            accepted = listener.accept(), if open.len() < CONNECTIONS_MAX => match accepted {
                Ok(stream) => {
                    let responding = respond_once(dialer.own.node, stream, answer);
                    open.push(timeout(exchange_timeout(dialer), responding));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept peer connection");
                    sleep(RETRY_DELAY).await;
                }
            },
        }
    }
}

async fn respond_once(node: NodeId, stream: Stream, answer: &Answer) -> Result<(), PeerError> {
    let Connection {
        mut reader,
        mut writer,
    } = Connection::over(stream, Purpose::Membership);
    let why = match answer {
        Answer::Restored { .. } => "this node was restored and waits for its peers",
        _ => "this node is empty and waits to form or join a cluster",
    };
    let why = why.to_owned();
    let (hello, _) = reader.next::<Hello>().await?;
    if hello.cluster.is_some() || hello.purpose != Purpose::Membership {
        return writer.send(&Greeting::Refused { why }, &[]).await;
    }
    writer.send(&Greeting::Welcome { node }, &[]).await?;
    let answer = match reader.next::<Request>().await?.0 {
        Request::Seek { .. } => answer.clone(),
        _ => Answer::Refused { why },
    };
    writer.send(&answer, &[]).await
}

/// Limits how often a node logs the same reason.
#[derive(Default)]
pub(crate) struct LoggedReason(Option<(String, Instant)>);

impl LoggedReason {
    /// Whether to log `reason`, because it changed or was last logged long ago.
    pub(crate) fn is_due(&mut self, reason: &str) -> bool {
        let last = self.0.as_ref();
        let is_due = last.is_none_or(|(last, at)| last != reason || at.elapsed() >= LOG_INTERVAL);
        if is_due {
            self.0 = Some((reason.to_owned(), Instant::now()));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_reason_is_logged_once_per_interval() {
        let mut logged = LoggedReason::default();
        assert!(logged.is_due("wrong node"));
        assert!(!logged.is_due("wrong node"));
        tokio::time::advance(LOG_INTERVAL).await;
        assert!(logged.is_due("wrong node"));
        assert!(logged.is_due("wrong cluster"));
    }
}
