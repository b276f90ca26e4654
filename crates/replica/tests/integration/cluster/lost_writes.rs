//! A follower's disk zeroes its last synced write, which only the stopped leader still has (S176).

use crate::cluster::harness::{Cluster, DEADLINE, applied, eventually, node_id, propose, submit};
use fermata_replica::store::log_file::examine;
use fermata_replica::{Health, Leadership, NodeId};
use std::fs;
use std::path::PathBuf;

fn log_file(cluster: &Cluster, node: NodeId) -> PathBuf {
    let files = fs::read_dir(cluster.directory(node).join("log")).unwrap();
    let mut files = files.map(|entry| entry.unwrap().path());
    let is_log = |path: &PathBuf| path.extension().is_some_and(|end| end == "wal");
    files.find(is_log).unwrap()
}

/// Stops all nodes, and returns the intact, the faulty and the lagging one.
async fn lose_a_write(cluster: &mut Cluster) -> [NodeId; 3] {
    propose(cluster, &submit("earlier")).await;
    cluster.wait_for_same_state().await;
    let intact = node_id(&cluster.leader().await);
    let [faulty, lagging] = [1, 2].map(|step| (intact - 1 + step) % 3 + 1);
    cluster.kill(lagging).await;
    propose(cluster, &submit("acknowledged")).await;
    let file = log_file(cluster, faulty);
    cluster.kill(faulty).await;
    let mut bytes = fs::read(&file).unwrap();
    let id = b"acknowledged";
    let at = bytes.windows(id.len()).position(|it| it == id).unwrap();
    let record = examine(&bytes[..at]).unwrap().offset;
    bytes[record..].fill(0);
    fs::write(&file, bytes).unwrap();
    cluster.shut_down(intact).await;
    [intact, faulty, lagging]
}

#[tokio::test(flavor = "multi_thread")]
async fn faulty_node_waits_for_the_intact_one_also_after_a_restart() {
    let mut cluster = Cluster::with_nodes(3).await;
    let [intact, faulty, lagging] = lose_a_write(&mut cluster).await;
    cluster.restart(faulty).await;
    cluster.kill(faulty).await;
    let nodes = [
        cluster.restart(faulty).await,
        cluster.restart(lagging).await,
    ];
    assert_eq!(nodes[0].disk_monitor().unwrap().repairs(), 1);
    let mut changes = nodes[1].leadership();
    let is_known = |it: &_| *it != Leadership::Unknown;
    let time = cluster.timers.election_timeout() * 5;
    let elected = tokio::time::timeout(time, changes.wait_for(is_known)).await;
    assert!(elected.is_err());
    assert_eq!(nodes[0].health().await, Health::NoQuorum);

    cluster.restart(intact).await;
    let index = cluster.leader().await.status().applied.unwrap();
    for node in &nodes {
        applied(node, index).await;
        assert!(node.read(|state| state.job("acknowledged").is_some()));
    }
    let marker = cluster.directory(faulty).join("log/catching-up");
    eventually("the node has caught up", || !marker.exists()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_recover_alone_and_a_late_one_keeps_what_they_lost() {
    let mut cluster = Cluster::with_nodes(3).await;
    let [intact, faulty, lagging] = lose_a_write(&mut cluster).await;
    cluster.restart(faulty).await;
    let mut changes = cluster.restart(lagging).await.leadership();
    let is_known = |it: &_| *it != Leadership::Unknown;
    let elected = tokio::time::timeout(2 * DEADLINE, changes.wait_for(is_known)).await;
    assert!(elected.is_ok_and(|it| it.is_ok()));
    propose(&cluster, &submit("later")).await;

    for _ in 0..2 {
        let late = cluster.restart(intact).await;
        let cause = tokio::time::timeout(DEADLINE, late.failed()).await.unwrap();
        assert!(cause.to_string().contains("fermata recover"), "{cause}");
        assert!(late.read(|state| state.job("acknowledged").is_some()));
        drop(late);
        cluster.kill(intact).await;
    }
}
