//! An interrupted transfer resumes, provided that the snapshot is the same.

mod faulty_disk;
mod faulty_transport;

use crate::cluster::harness::{
    Cluster, DEADLINE, eventually, is_leader, large_submission, propose,
};
use faulty_disk::{FaultyDisk, MemorySnapshots};
use faulty_transport::{FaultyTransport, Transfer};
use fermata_replica::{NodeId, ReplicaError, Start};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// One entry each, and more than the log keeps behind a snapshot.
const JOBS: usize = 200;
/// The first transfer breaks after this many parts.
const CUT_AFTER: u64 = 5;

/// A single node whose log has been compacted.
async fn start_single_node(transport: &FaultyTransport) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.set_environment(1, transport.environment());
    let started = cluster.start(1, Start::Bootstrap).await;
    started.expect("the node starts");
    fill_and_compact(&cluster, "j").await;
    cluster
}

/// Submits large jobs, takes a snapshot and waits for the log to be purged.
async fn fill_and_compact(cluster: &Cluster, name: &str) {
    let leader = cluster.leader().await;
    let purged = leader.status().purged;
    for number in 0..JOBS {
        propose(cluster, &large_submission(&format!("{name}{number}"))).await;
    }
    leader.take_snapshot().await.expect("the snapshot is taken");
    eventually("the log is purged", || leader.status().purged > purged).await;
}

async fn wait_for_cut(transport: &FaultyTransport) {
    eventually("the transfer is interrupted", || transport.is_cut()).await;
}

/// Waits until the nodes agree. Returns all transfers, of which the first was interrupted.
async fn wait_for_catch_up(cluster: &Cluster, transport: &FaultyTransport) -> Vec<Transfer> {
    cluster.wait_for_same_state().await;
    let transfers = transport.transfers();
    assert_eq!(transfers[0].parts, CUT_AFTER);
    let whole = transfers[0].total_parts();
    assert!(whole > CUT_AFTER + 2, "{whole} parts are too few to be cut");
    transfers
}

/// Asserts that `second` continued where `first` broke. The last part of `first` may be lost.
fn assert_resumed(first: &Transfer, second: &Transfer) {
    assert_eq!(first.outline, second.outline);
    let received = first.part_bytes - first.part_bytes / CUT_AFTER;
    let from = second.start_offset();
    // An incomplete chunk is sent again.
    assert!(
        received - 4_096 < from && from <= first.part_bytes,
        "resumed at {from} after {} bytes",
        first.part_bytes
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_transfer_resumes() {
    let transport = FaultyTransport::default();
    let mut cluster = start_single_node(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("the node joins");
    wait_for_cut(&transport).await;
    transport.unblock();
    let transfers = wait_for_catch_up(&cluster, &transport).await;
    assert_eq!(transfers.len(), 2);
    assert_resumed(&transfers[0], &transfers[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn transfer_resumes_after_receiver_restart() {
    let transport = FaultyTransport::default();
    let mut cluster = start_single_node(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("the node joins");
    wait_for_cut(&transport).await;
    cluster.kill(2).await;
    cluster.restart(2).await;
    transport.unblock();
    let transfers = wait_for_catch_up(&cluster, &transport).await;
    assert_eq!(transfers.len(), 2);
    assert_resumed(&transfers[0], &transfers[1]);

    // The resumed snapshot survives a restart.
    cluster.kill(2).await;
    cluster.restart(2).await;
    cluster.wait_for_same_state().await;
    assert_eq!(transport.transfers().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn different_snapshot_restarts_transfer() {
    let transport = FaultyTransport::default();
    let mut cluster = start_single_node(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("the node joins");
    wait_for_cut(&transport).await;
    fill_and_compact(&cluster, "k").await;
    transport.unblock();
    let transfers = wait_for_catch_up(&cluster, &transport).await;
    let [first, second] = &transfers[..] else {
        panic!("{} transfers", transfers.len());
    };
    assert_ne!(second.outline, first.outline);
    assert_eq!(
        (second.start_offset(), second.parts),
        (0, second.total_parts())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_partial_snapshot_restarts_transfer() {
    let transport = FaultyTransport::default();
    let mut cluster = start_single_node(&transport).await;
    transport.cut_after(CUT_AFTER);
    let directory = TempDir::new().expect("a directory");
    let snapshots = Arc::new(Mutex::new(MemorySnapshots::default()));
    let disk = FaultyDisk {
        directory: directory.path().to_owned(),
        snapshots: Arc::clone(&snapshots),
    };
    cluster.join_with(2, disk).await;
    wait_for_cut(&transport).await;
    eventually("a part has arrived", || {
        snapshots.lock().expect("no panic").try_corrupt()
    })
    .await;
    transport.unblock();
    let transfers = wait_for_catch_up(&cluster, &transport).await;
    let [first, second, third] = &transfers[..] else {
        panic!("{} transfers", transfers.len());
    };
    assert_resumed(first, second);
    assert_eq!(third.outline, first.outline);
    assert_eq!(
        (third.start_offset(), third.parts),
        (0, third.total_parts())
    );
    let left = snapshots.lock().expect("no panic").count();
    assert_eq!(left, 1, "the corrupt snapshot is removed");
}

/// Treating this as a broken connection would repeat the transfer forever, without an error.
#[tokio::test(flavor = "multi_thread")]
async fn disk_failure_during_transfer_stops_node() {
    let transport = FaultyTransport::default();
    let mut cluster = start_single_node(&transport).await;
    let directory = TempDir::new().expect("a directory");
    let snapshots = Arc::new(Mutex::new(MemorySnapshots::default()));
    snapshots.lock().expect("no panic").fail();
    let disk = FaultyDisk {
        directory: directory.path().to_owned(),
        snapshots,
    };
    let joined = cluster.join_with(2, disk).await;
    let cause = tokio::time::timeout(DEADLINE, joined.failed()).await;
    let cause = cause.expect("the node stops");
    assert!(matches!(cause, ReplicaError::Io { .. }), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn transfer_resumes_after_leader_change() {
    let transport = FaultyTransport::default();
    let mut cluster = Cluster::empty();
    for node in [1, 3] {
        cluster.set_environment(node, transport.environment());
    }
    cluster.grow(3).await;
    make_leader(&cluster, 1).await;
    cluster.kill(2).await;
    fill_and_compact(&cluster, "j").await;
    cluster.wait_for_same_state().await;
    let successor = cluster.running[&3].clone();
    successor
        .take_snapshot()
        .await
        .expect("the snapshot is taken");
    transport.cut_after(CUT_AFTER);
    cluster.restart(2).await;
    wait_for_cut(&transport).await;
    make_leader(&cluster, 3).await;
    transport.unblock();
    let transfers = wait_for_catch_up(&cluster, &transport).await;
    assert_resumed(&transfers[0], transfers.last().expect("a transfer"));
}

async fn make_leader(cluster: &Cluster, node: NodeId) {
    let leader = cluster.leader().await;
    if !is_leader(&cluster.running[&node]) {
        leader
            .transfer(Some(node))
            .await
            .expect("the transfer succeeds");
    }
    eventually("the node leads", || is_leader(&cluster.running[&node])).await;
}
