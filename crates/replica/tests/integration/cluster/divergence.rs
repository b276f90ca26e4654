//! A node that diverges from the quorum stops. If no quorum agrees, all nodes stop (S37).

use crate::cluster::harness::{
    Cluster, DEADLINE, eventually, is_leader, node_id, propose, submit, worker,
};
use fermata_pool::command::Entry;
use fermata_replica::raft::{LogEntry, Proposal};
use fermata_replica::store::{Owner, Store};
use fermata_replica::{NodeId, Replica, ReplicaError};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use std::path::Path;

/// Stops a node and adds a worker to its snapshot that the other nodes lack.
async fn make_diverge(cluster: &mut Cluster, node: NodeId) {
    let replica = &cluster.running[&node];
    replica
        .take_snapshot()
        .await
        .expect("the snapshot is taken");
    let status = replica.status();
    let owner = Owner {
        cluster: u128::from_str_radix(&status.cluster, 16).expect("hexadecimal"),
        node,
    };
    cluster.kill(node).await;
    write_diverged_snapshot(cluster.directory(node), owner).await;
}

async fn write_diverged_snapshot(directory: &Path, owner: Owner) {
    let mut store = Store::open(directory, owner).expect("the directory is unlocked");
    let applied = store
        .machine
        .applied_state()
        .await
        .expect("the applied state");
    let last = applied.0.expect("the snapshot's last entry");
    let (term, stamp) = store
        .machine
        .shared()
        .read(|state| (state.term(), state.stamp()));
    let entry = Entry {
        term,
        stamp,
        commands: vec![worker("forged")],
    };
    let proposal = Proposal::new(entry).expect("within the size limit");
    let entry = LogEntry::new(last, EntryPayload::Normal(proposal));
    let entries = futures_util::stream::iter([Ok((entry, None))]);
    store
        .machine
        .apply(entries)
        .await
        .expect("the entries are applied");
    let mut builder = store.machine.get_snapshot_builder().await;
    let snapshot = builder
        .build_snapshot()
        .await
        .expect("the snapshot is built");
    assert_eq!(snapshot.meta.last_log_id, Some(last));
}

async fn wait_for_failure(replica: &Replica) -> ReplicaError {
    tokio::time::timeout(DEADLINE, replica.failed())
        .await
        .expect("the node stops")
}

#[tokio::test(flavor = "multi_thread")]
async fn diverged_follower_stops_and_cluster_continues() {
    let mut cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &submit("j1")).await;
    let diverged = node_id(&cluster.follower().await);
    make_diverge(&mut cluster, diverged).await;
    let replica = cluster.restart(diverged).await;
    let error = wait_for_failure(&replica).await;
    assert!(
        matches!(error, ReplicaError::Diverged { own, majority, .. } if own != majority),
        "{error}"
    );
    assert!(error.to_string().contains("new node id"), "{error}");
    drop(replica);
    cluster.kill(diverged).await;
    propose(&cluster, &submit("j2")).await;
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn diverged_leader_stops() {
    let mut cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &submit("j1")).await;
    make_diverge(&mut cluster, 1).await;
    cluster.kill(2).await;
    cluster.kill(3).await;
    // Two differing digests of three give no majority yet, so the diverged node can lead.
    let diverged = cluster.restart(1).await;
    cluster.restart(2).await;
    eventually("the node leads", || {
        if let Some(leader) = cluster.running.values().find(|replica| is_leader(replica))
            && node_id(leader) != 1
        {
            let leader = leader.clone();
            tokio::spawn(async move { leader.transfer(Some(1)).await });
        }
        is_leader(&diverged)
    })
    .await;
    cluster.restart(3).await;
    let error = wait_for_failure(&diverged).await;
    assert!(matches!(error, ReplicaError::Diverged { .. }), "{error}");
    drop(diverged);
    cluster.kill(1).await;
    propose(&cluster, &submit("j2")).await;
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_stop_without_majority_digest() {
    let mut cluster = Cluster::with_nodes(2).await;
    propose(&cluster, &submit("j1")).await;
    make_diverge(&mut cluster, 2).await;
    cluster.restart(2).await;
    for replica in cluster.running.values() {
        let error = wait_for_failure(replica).await;
        assert!(
            matches!(error, ReplicaError::NoMajorityState { .. }),
            "{error}"
        );
    }
}
