//! An interrupted transfer resumes, provided that the snapshot is the same.

mod faulty_disk;
mod faulty_transport;

use crate::harness::{Cluster, DEADLINE, eventually, large, leads, propose};
use faulty_disk::{FaultyDisk, MemorySnapshots};
use faulty_transport::{FaultyTransport, Sending};
use fermata_replica::{NodeId, ReplicaError, Start};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// Launches, each in an entry of its own: more than stay in the log behind a snapshot.
const JOBS: usize = 200;
/// After so many parts a sending is cut.
const CUT_AFTER: u64 = 5;

/// A leader alone, on a transport, whose log begins behind a snapshot.
async fn alone(transport: &FaultyTransport) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.lives_in(1, transport.environment());
    let started = cluster.start(1, Start::Bootstrap).await;
    started.expect("it starts");
    fill(&cluster, "j").await;
    cluster
}

/// Launches much, and cuts the leader's log behind a snapshot of it.
async fn fill(cluster: &Cluster, name: &str) {
    let leader = cluster.leader().await;
    let purged = leader.status().purged;
    for number in 0..JOBS {
        propose(cluster, &large(&format!("{name}{number}"))).await;
    }
    leader.take_snapshot().await.expect("it is taken");
    eventually("the log is cut behind a snapshot", || {
        leader.status().purged > purged
    })
    .await;
}

async fn cut(transport: &FaultyTransport) {
    eventually("the sending is cut", || transport.is_cut()).await;
}

/// The member has everything, and the sendings that it took, of which the first was cut.
async fn arrived(cluster: &Cluster, transport: &FaultyTransport) -> Vec<Sending> {
    cluster.agrees().await;
    let sendings = transport.sendings();
    assert_eq!(sendings[0].parts, CUT_AFTER);
    let whole = sendings[0].parts_of_all();
    assert!(whole > CUT_AFTER + 2, "{whole} parts are too few to be cut");
    sendings
}

/// A sending went on where the one before was cut. The last part of that one may not have come.
fn went_on(first: &Sending, second: &Sending) {
    assert!(second.asked);
    assert_eq!(first.outline, second.outline);
    let came = first.part_bytes - first.part_bytes / CUT_AFTER;
    let from = second.from();
    // What is short of a chunk is sent again.
    assert!(
        came - 4_096 < from && from <= first.part_bytes,
        "after {} bytes it went on from {from}",
        first.part_bytes
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sending_that_breaks_goes_on_where_it_broke_off() {
    let transport = FaultyTransport::default();
    let mut cluster = alone(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("it joins");
    cut(&transport).await;
    transport.open();
    let sendings = arrived(&cluster, &transport).await;
    assert_eq!(sendings.len(), 2);
    went_on(&sendings[0], &sendings[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_was_killed_goes_on_with_what_it_has() {
    let transport = FaultyTransport::default();
    let mut cluster = alone(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("it joins");
    cut(&transport).await;
    cluster.kill(2).await;
    cluster.restart(2).await;
    transport.open();
    let sendings = arrived(&cluster, &transport).await;
    assert_eq!(sendings.len(), 2);
    went_on(&sendings[0], &sendings[1]);

    // It is a snapshot like any other.
    cluster.kill(2).await;
    cluster.restart(2).await;
    cluster.agrees().await;
    assert_eq!(transport.sendings().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_snapshot_begins_at_its_first_byte() {
    let transport = FaultyTransport::default();
    let mut cluster = alone(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("it joins");
    cut(&transport).await;
    fill(&cluster, "k").await;
    transport.open();
    let sendings = arrived(&cluster, &transport).await;
    let [first, second] = &sendings[..] else {
        panic!("{} sendings", sendings.len());
    };
    assert_ne!(second.outline, first.outline);
    assert_eq!((second.from(), second.parts), (0, second.parts_of_all()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_in_what_has_arrived_has_all_of_it_sent_again() {
    let transport = FaultyTransport::default();
    let mut cluster = alone(&transport).await;
    transport.cut_after(CUT_AFTER);
    let folder = TempDir::new().expect("a folder");
    let snapshots = Arc::new(Mutex::new(MemorySnapshots::default()));
    let disk = FaultyDisk {
        folder: folder.path().to_owned(),
        snapshots: Arc::clone(&snapshots),
    };
    cluster.join_with(2, disk).await;
    cut(&transport).await;
    eventually("a part has arrived", || {
        snapshots.lock().expect("no panic").try_damage()
    })
    .await;
    transport.open();
    let sendings = arrived(&cluster, &transport).await;
    let [first, second, third] = &sendings[..] else {
        panic!("{} sendings", sendings.len());
    };
    went_on(first, second);
    assert_eq!(third.outline, first.outline);
    assert_eq!((third.from(), third.parts), (0, third.parts_of_all()));
    let left = snapshots.lock().expect("no panic").count();
    assert_eq!(left, 1, "what was damaged is gone");
}

/// It was taken for a broken connection: the member was sent the same for ever, and told nobody why.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_fails_while_a_snapshot_arrives_stops_the_member() {
    let transport = FaultyTransport::default();
    let mut cluster = alone(&transport).await;
    let folder = TempDir::new().expect("a folder");
    let snapshots = Arc::new(Mutex::new(MemorySnapshots::default()));
    snapshots.lock().expect("no panic").fail();
    let disk = FaultyDisk {
        folder: folder.path().to_owned(),
        snapshots,
    };
    let joined = cluster.join_with(2, disk).await;
    let cause = tokio::time::timeout(DEADLINE, joined.failed()).await;
    let cause = cause.expect("it stops");
    assert!(matches!(cause, ReplicaError::Io { .. }), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_goes_on_with_the_same_snapshot() {
    let transport = FaultyTransport::default();
    let mut cluster = Cluster::empty();
    for node in [1, 3] {
        cluster.lives_in(node, transport.environment());
    }
    cluster.grow(3).await;
    lead(&cluster, 1).await;
    cluster.kill(2).await;
    fill(&cluster, "j").await;
    cluster.agrees().await;
    let heir = cluster.running[&3].clone();
    heir.take_snapshot().await.expect("it is taken");
    transport.cut_after(CUT_AFTER);
    cluster.restart(2).await;
    cut(&transport).await;
    lead(&cluster, 3).await;
    transport.open();
    let sendings = arrived(&cluster, &transport).await;
    went_on(&sendings[0], sendings.last().expect("some"));
}

/// Has a member lead.
async fn lead(cluster: &Cluster, node: NodeId) {
    let leader = cluster.leader().await;
    if !leads(&cluster.running[&node]) {
        leader
            .transfer(Some(node))
            .await
            .expect("it is handed over");
    }
    eventually("it leads", || leads(&cluster.running[&node])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_does_not_know_the_question_is_sent_all_of_it() {
    let transport = FaultyTransport::default();
    let mut cluster = alone(&transport).await;
    transport.cut_after(CUT_AFTER);
    cluster.join(2).await.expect("it joins");
    cut(&transport).await;
    transport.knows_no_question();
    transport.open();
    let sendings = arrived(&cluster, &transport).await;
    let last = sendings.last().expect("some");
    assert!(!last.asked);
    assert_eq!((last.from(), last.parts), (0, last.parts_of_all()));
}
