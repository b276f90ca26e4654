//! Health agrees with whether a write can commit, and readiness with the node's vote.

use crate::cluster::harness::{Cluster, DEADLINE, eventually, node_id, propose, submit};
use fermata_replica::environment::{Accept, Environment, Later, Stream, Transport};
use fermata_replica::{Config, FORMAT_LATEST, Health, Replica, ReplicaError, Start};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

async fn wait_for_health(replica: &Replica, expected: Health) {
    let reached = async {
        while replica.health().await != expected {
            tokio::task::yield_now().await;
        }
    };
    let reached = tokio::time::timeout(DEADLINE, reached).await;
    assert!(
        reached.is_ok(),
        "never {expected:?}: {:?}",
        replica.status()
    );
}

/// The last follower still gets heartbeats. Format 2 stands for a leader that cannot be asked.
#[tokio::test(flavor = "multi_thread")]
async fn minority_with_the_leader_reports_no_quorum() {
    for format_max in [FORMAT_LATEST, 2] {
        let mut cluster = Cluster::empty();
        (1..=4).for_each(|node| cluster.set_format_max(node, format_max));
        cluster.grow(4).await;
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        wait_for_health(&follower, Health::Ready).await;
        let kept = [node_id(&leader), node_id(&follower)];
        let killed = Vec::from_iter((1..=4).filter(|node| !kept.contains(node)));
        for node in &killed {
            cluster.kill(*node).await;
        }
        assert_eq!(follower.health().await, Health::NoQuorum);
        assert_eq!(leader.health().await, Health::NoQuorum);
        cluster.restart(killed[0]).await;
        wait_for_health(&follower, Health::Ready).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_node_is_ready_only_as_a_committed_voter() {
    let mut cluster = Cluster::with_nodes(1).await;
    propose(&cluster, &submit("j")).await;
    for node in [2, 3] {
        let joiner = cluster.join(node).await.expect("the node joins");
        wait_for_health(&joiner, Health::Ready).await;
        let status = joiner.status();
        let voters = status.members.iter().filter(|it| it.voter).count();
        assert_eq!((voters as u64, status.changing), (node, false));
    }
}

/// A node that can be reached, but reaches nobody.
#[derive(Debug)]
struct ListenOnly;

impl Transport for ListenOnly {
    fn connect<'a>(&'a self, _: &'a str) -> Later<'a, Stream> {
        Box::pin(async { Err(io::ErrorKind::HostUnreachable.into()) })
    }

    fn listen(&self, address: SocketAddr) -> Later<'_, Box<dyn Accept>> {
        Box::pin(async move { Environment::machine().transport.listen(address).await })
    }
}

/// It gets heartbeats, but could not forward a write.
#[tokio::test(flavor = "multi_thread")]
async fn follower_that_cannot_reach_the_leader_reports_no_quorum() {
    let mut cluster = Cluster::with_nodes(3).await;
    let node = node_id(&cluster.follower().await);
    cluster.kill(node).await;
    cluster.transports.insert(node, Arc::new(ListenOnly));
    let follower = cluster.restart(node).await;
    eventually("it knows the leader", || follower.status().leader.is_some()).await;
    assert_eq!(follower.health().await, Health::NoQuorum);
    wait_for_health(&cluster.leader().await, Health::Ready).await;
}

/// Without `bootstrap_expect` the old member stays, and a second wipe would leave two of four.
#[tokio::test(flavor = "multi_thread")]
async fn replacement_is_not_ready_until_its_predecessor_is_removed() {
    let mut cluster = Cluster::with_nodes(3).await;
    let old = cluster.follower().await;
    let (node, address) = (node_id(&old), old.peer_address());
    drop(old);
    cluster.kill(node).await;
    let peers = cluster.peers();
    let mut config = cluster.config(4, Start::Join { peers });
    config.peer_advertise = address.to_string();
    config.peer_listen = address;
    let new = open_when_free(config).await;
    wait_for_health(&new, Health::Replaces { node }).await;
    let removed = cluster.leader().await.remove_member(node).await;
    removed.expect("a dead node can be removed");
    wait_for_health(&new, Health::Ready).await;
}

/// A killed node's port closes a moment after its directory is unlocked.
async fn open_when_free(config: Config) -> Replica {
    let opening = async {
        loop {
            match Replica::open(config.clone(), Environment::machine()).await {
                Err(ReplicaError::Listen { .. }) => tokio::task::yield_now().await,
                opened => return opened.expect("the node joins"),
            }
        }
    };
    let opened = tokio::time::timeout(DEADLINE, Box::pin(opening)).await;
    opened.expect("the port becomes free")
}
