//! Slow, full and replaced disks.

use std::time::Duration;

use rand::RngExt;

use super::testbed::Testbed;
use crate::disk::{DiskFault, FaultyDisk};
use crate::wait::{DEADLINE, wait_for};

/// Less than the election timeout, so that the leader can keep its term.
const DELAY: Duration = Duration::from_millis(150);

pub(super) async fn slow(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    let is_leader: bool = testbed.random.random();
    let node = if is_leader {
        leader
    } else {
        testbed.cluster.follower().await
    };
    let process = testbed.cluster.node(node).process().id();
    let disk = FaultyDisk::attach(process, DiskFault::Slow(DELAY)).await;
    testbed.count_fault(if is_leader {
        "the leader's disk was slow"
    } else {
        "a follower's disk was slow"
    });
    testbed.wait_for_progress().await;
    disk.detach().await;
}

pub(super) async fn full(testbed: &mut Testbed) {
    let node = testbed.any_node();
    let leader = testbed.cluster.leader().await;
    let disk = usize::try_from(node).expect("a small id") - 1;
    testbed.disks[disk].fill();
    testbed.count_fault(if node == leader {
        "the leader's disk was full"
    } else {
        "a follower's disk was full"
    });
    let exit = testbed.cluster.wait_for_exit(node).await;
    assert!(
        !exit.status.success() && exit.output.contains("No space left on device"),
        "{}: {}",
        exit.status,
        exit.output
    );
    testbed.wait_for_progress().await;
    testbed.disks[disk].restore_size();
    testbed.cluster.start_node(node).await;
}

/// Waits for nothing but `/readyz` between nodes, as an orchestrator does.
pub(super) async fn replace_all(testbed: &mut Testbed) {
    for old in testbed.node_ids() {
        let new = testbed.cluster.replace_disk(old).await;
        testbed.count_fault("a disk was replaced");
        let api = testbed.cluster.api(new);
        wait_for(
            &format!("node {new} passes /readyz"),
            DEADLINE,
            async || api.get("/readyz").await.status.is_success().then_some(()),
        )
        .await;
    }
}
