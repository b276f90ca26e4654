//! Forms a cluster from nodes that all start with the same join list.
//!
//! An empty node probes every listed address. If one belongs to a cluster, the node joins that
//! cluster, however long it has no leader. Only if all are empty is a cluster founded, by the node
//! at the address that sorts first. Unlike a generated node id, that address survives a restart, so
//! there is never a second founder.

use super::join::{RETRY_DELAY, seek_at};
use super::membership::MEMBERS_MAX;
use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::{Answer, Greeting, Hello, Purpose, Request};
use crate::model::error::ReplicaError;
use crate::peer::connection::{Connection, Dialer, PeerError};
use crate::platform::environment::{Accept, Stream};
use crate::platform::runtime::random;
use fermata_pool::state::FORMAT_LATEST;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The first format whose binaries understand [`Answer::Waiting`].
const WAITING_SINCE: u32 = 2;
const CONNECTIONS_MAX: usize = 64;
/// How often an unchanged reason for waiting is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The nodes that are expected to form a cluster.
pub(crate) struct Formation {
    /// Sorted, so that the order in the configuration does not matter.
    addresses: Vec<String>,
    dialer: Dialer,
    /// Lets this process recognize itself under any address, even if node ids collide.
    process: u128,
}

/// What a probe found at an address.
#[derive(Clone, Debug)]
enum Found {
    Empty {
        node: NodeId,
        process: u128,
        addresses: Vec<String>,
    },
    Member {
        node: NodeId,
        cluster: u128,
        has_leader: bool,
    },
    Failed(String),
}

impl Formation {
    pub(crate) fn new(expect: usize, peers: &[String], dialer: &Dialer) -> Result<Self, String> {
        let addresses: BTreeSet<String> = peers.iter().cloned().collect();
        if !(1..=MEMBERS_MAX).contains(&expect) || addresses.len() != expect {
            return Err(format!(
                "invalid bootstrap_expect: got {expect}, expected 1 to {MEMBERS_MAX} and the \
                 number of distinct join addresses, which is {}",
                addresses.len()
            ));
        }
        Ok(Formation {
            addresses: addresses.into_iter().collect(),
            dialer: dialer.clone(),
            process: random(),
        })
    }

    /// Waits for the id of a cluster to join. `None` means that this node must found it.
    pub(crate) async fn discover(
        &self,
        listener: &dyn Accept,
        format_max: u32,
    ) -> Result<Option<u128>, ReplicaError> {
        tokio::select! {
            found = self.search(format_max) => found,
            never = self.answer_probes(listener) => match never {},
        }
    }

    async fn search(&self, format_max: u32) -> Result<Option<u128>, ReplicaError> {
        let mut logged = (String::new(), Instant::now());
        loop {
            let mut found = self.probe_all().await;
            for (address, found) in self.addresses.iter().zip(&mut found) {
                if matches!(found, Found::Member { has_leader, .. } if *has_leader) {
                    match seek_at(&self.dialer, address, format_max).await {
                        Ok(Ok(cluster)) => return Ok(Some(cluster)),
                        Ok(Err(why)) => return Err(ReplicaError::NotJoined { why }),
                        Err(error) => {
                            *found = Found::Failed(format!("cannot join {address}: {error}"));
                        }
                    }
                }
            }
            let Err(reason) = self.may_found(&found) else {
                tracing::info!("all expected nodes are empty; founding a new cluster");
                return Ok(None);
            };
            if reason != logged.0 || logged.1.elapsed() >= LOG_INTERVAL {
                tracing::info!(reason, "waiting to form or join a cluster");
                logged = (reason, Instant::now());
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Completes the work of a founder that crashed after storing its identity. Returns once this
    /// node has a log, whether it founded the cluster or joined it.
    pub(crate) async fn resume(&self, core: &Core) {
        while matches!(core.raft.is_initialized().await, Ok(false)) {
            let mut found = self.probe_all().await;
            if let Some(first) = found.first_mut()
                && matches!(*first, Found::Member { node, cluster, .. }
                    if (node, cluster) == (core.node, core.cluster))
            {
                *first = Found::Empty {
                    node: core.node,
                    process: self.process,
                    addresses: self.addresses.clone(),
                };
            }
            if self.may_found(&found).is_ok() {
                return initialize(core).await;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// A working cluster that has taken the place of `own` at the listed addresses. The leftovers of
    /// a failed cluster have no leader, and must not keep a recovered node from starting.
    pub(crate) async fn successor_of(&self, own: u128, peers: &[String]) -> Option<u128> {
        let mut probes = FuturesUnordered::new();
        for peer in peers {
            probes.push(self.probe(peer));
        }
        let mut successor = None;
        while let Some(found) = probes.next().await {
            match found {
                Found::Member { cluster, .. } if cluster == own => return None,
                Found::Member {
                    cluster,
                    has_leader: true,
                    ..
                } => successor = Some(cluster),
                _ => {}
            }
        }
        successor
    }

    /// The error says what this node waits for.
    fn may_found(&self, found: &[Found]) -> Result<(), String> {
        let mut reasons = Vec::new();
        let mut ids = BTreeMap::new();
        for (address, found) in self.addresses.iter().zip(found) {
            reasons.extend(match found {
                Found::Failed(why) => Some(why.clone()),
                Found::Member { cluster, .. } => Some(format!(
                    "{address} belongs to cluster {cluster:032x}, which has no leader (if a \
                     majority of its disks is lost, see `fermata recover --help`)"
                )),
                Found::Empty { addresses, .. } if *addresses != self.addresses => Some(format!(
                    "{address} has a different join list: {}",
                    addresses.join(",")
                )),
                Found::Empty { node, .. } => ids
                    .insert(node, address)
                    .map(|other| format!("{other} and {address} are both node {node}")),
            });
        }
        match found.first() {
            _ if !reasons.is_empty() => Err(reasons.join("; ")),
            Some(Found::Empty { process, .. }) if *process == self.process => Ok(()),
            _ => Err(format!(
                "{} has not founded the cluster yet",
                self.addresses[0]
            )),
        }
    }

    async fn probe_all(&self) -> Vec<Found> {
        let mut probes = Vec::new();
        for address in &self.addresses {
            probes.push(self.probe(address));
        }
        join_all(probes).await
    }

    async fn probe(&self, address: &str) -> Found {
        // Id 0 is never in use, so no node rejects it as its own.
        let dialer = self.dialer.without_cluster(0);
        let (node, mut connection) = match dialer.greet(address, None, Purpose::Membership).await {
            Ok(greeted) => greeted,
            Err(error) => return Found::Failed(error.to_string()),
        };
        let seek = Request::Seek {
            format_max: FORMAT_LATEST,
        };
        match timeout(self.exchange_timeout(), connection.ask(&seek, &[])).await {
            Ok(Ok(Answer::Waiting { process, addresses })) => Found::Empty {
                node,
                process,
                addresses,
            },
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

    fn exchange_timeout(&self) -> Duration {
        self.dialer.timers.connect_timeout() + self.dialer.timers.request_timeout()
    }

    /// Spawns no tasks, so that nothing reports this node as empty once it has a cluster.
    async fn answer_probes(&self, listener: &dyn Accept) -> Infallible {
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if open.len() < CONNECTIONS_MAX => match accepted {
                    Ok(stream) => open.push(timeout(self.exchange_timeout(), self.answer(stream))),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept peer connection");
                        sleep(RETRY_DELAY).await;
                    }
                },
                // The peer reports a failure and tries again.
                Some(_) = open.next() => {}
            }
        }
    }

    async fn answer(&self, stream: Stream) -> Result<(), PeerError> {
        let Connection {
            mut reader,
            mut writer,
        } = Connection::over(stream, Purpose::Membership);
        let why = "this node is empty and waits to form or join a cluster".to_owned();
        let (hello, _) = reader.next::<Hello>().await?;
        if hello.cluster.is_some() || hello.purpose != Purpose::Membership {
            return writer.send(&Greeting::Refused { why }, &[]).await;
        }
        let node = self.dialer.own.node;
        writer.send(&Greeting::Welcome { node }, &[]).await?;
        let answer = match reader.next::<Request>().await?.0 {
            Request::Seek { format_max } if format_max >= WAITING_SINCE => Answer::Waiting {
                process: self.process,
                addresses: self.addresses.clone(),
            },
            _ => Answer::Refused { why },
        };
        writer.send(&answer, &[]).await
    }
}

/// Makes this node, whose log is empty, the only member of its cluster.
pub(crate) async fn initialize(core: &Core) {
    let members = BTreeMap::from([(core.node, core.own.to_node())]);
    if let Err(error) = core.raft.initialize(members).await {
        tracing::warn!(%error, "cluster is already bootstrapped");
    }
}
