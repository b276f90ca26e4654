//! Slow and full disks.

use std::time::Duration;

use rand::RngExt;

use super::testbed::Testbed;
use crate::disk::{DiskFault, FaultyDisk};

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
