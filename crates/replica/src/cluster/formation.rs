//! Forms a cluster from nodes that all start with the same join list.
//!
//! An empty node probes every listed address. If one belongs to a cluster, the node joins that
//! cluster, however long it has no leader. Only if all are empty is a cluster founded, by the node
//! at the address that sorts first. Unlike a generated node id, that address survives a restart, so
//! there is never a second founder.

use super::join::{RETRY_DELAY, seek_at};
use super::membership::MEMBERS_MAX;
use super::probe::{Found, LoggedReason, probe, probe_all, respond};
use crate::core::Core;
use crate::format::wire::Answer;
use crate::model::error::ReplicaError;
use crate::peer::connection::Dialer;
use crate::platform::environment::Accept;
use crate::platform::runtime::random;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::sleep;

/// The nodes that are expected to form a cluster.
pub(crate) struct Formation {
    /// Sorted, so that the order in the configuration does not matter.
    addresses: Vec<String>,
    dialer: Dialer,
    /// Lets this process recognize itself under any address, even if node ids collide.
    process: u128,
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
        let answer = Answer::Waiting {
            process: self.process,
            addresses: self.addresses.clone(),
        };
        tokio::select! {
            found = self.search(format_max) => found,
            never = respond(&self.dialer, listener, &answer) => match never {},
        }
    }

    async fn search(&self, format_max: u32) -> Result<Option<u128>, ReplicaError> {
        let mut logged = LoggedReason::default();
        loop {
            let mut found = probe_all(&self.dialer, &self.addresses).await;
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
            if logged.is_due(&reason) {
                tracing::info!(reason, "waiting to form or join a cluster");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Completes the work of a founder that crashed after storing its identity. Returns once this
    /// node has a log, whether it founded the cluster or joined it.
    pub(crate) async fn resume(&self, core: &Core) {
        while matches!(core.raft.is_initialized().await, Ok(false)) {
            let mut found = probe_all(&self.dialer, &self.addresses).await;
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
            probes.push(probe(&self.dialer, peer));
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
                Found::Restored { .. } => Some(format!(
                    "{address} was restored, and starts once all other nodes are empty"
                )),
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
}

/// Makes this node, whose log is empty, the only member of its cluster.
pub(crate) async fn initialize(core: &Core) {
    let members = BTreeMap::from([(core.node, core.own.to_node())]);
    if let Err(error) = core.raft.initialize(members).await {
        tracing::warn!(%error, "cluster is already bootstrapped");
    }
}
