//! Kills, pauses, restarts and leadership transfers.

use std::time::{Duration, Instant};

use rand::seq::IndexedRandom;

use super::testbed::Testbed;
use crate::wait::{DEADLINE, wait_for};

/// The time between leadership transfers.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn kill_leader(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    kill(testbed, leader, "the leader was killed").await;
}

pub(super) async fn kill_follower(testbed: &mut Testbed) {
    let follower = testbed.cluster.follower().await;
    kill(testbed, follower, "a follower was killed").await;
}

async fn kill(testbed: &mut Testbed, node: u64, what: &str) {
    testbed.cluster.kill(node).await;
    testbed.count_fault(what);
    testbed.wait_for_progress().await;
    testbed.cluster.start_node(node).await;
}

pub(super) async fn kill_all(testbed: &mut Testbed) {
    for node in 1..=3 {
        testbed.cluster.kill(node).await;
    }
    testbed.count_fault("all nodes were killed");
    for node in 1..=3 {
        testbed.cluster.start_node(node).await;
    }
}

pub(super) async fn pause_leader(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    testbed.cluster.node(leader).process().pause();
    testbed.count_fault("the leader was paused");
    testbed.wait_for_progress().await;
    testbed.cluster.node(leader).process().resume();
}

pub(super) async fn rolling_restart(testbed: &mut Testbed) {
    for node in 1..=3 {
        let exit = testbed.cluster.stop(node).await;
        assert!(exit.status.success(), "{}: {}", exit.status, exit.output);
        assert!(!exit.output.contains("ERROR"), "{}", exit.output);
        testbed.count_fault("a node was restarted");
        testbed.wait_for_progress().await;
        testbed.cluster.start_node(node).await;
        testbed.cluster.leader().await;
    }
}

pub(super) async fn move_leadership(testbed: &mut Testbed) {
    let started_at = Instant::now();
    let leader = testbed.cluster.leader().await;
    let others = testbed.others(leader);
    let to = *others.choose(&mut testbed.random).expect("others");
    transfer_leadership(testbed, to).await;
    testbed.count_fault("leadership was transferred");
    testbed.wait_for_progress().await;
    wait_for("one second has passed", DEADLINE, async || {
        (started_at.elapsed() >= TRANSFER_INTERVAL).then_some(())
    })
    .await;
}

/// Makes a node the leader. Retries, because it may lag or lose an election.
pub(super) async fn transfer_leadership(testbed: &Testbed, to: u64) {
    wait_for(&format!("node {to} leads"), DEADLINE, async || {
        // The request fails if the node already leads or still lags.
        let _ = testbed.client.transfer(Some(to)).await;
        let view = testbed.cluster.view(to).await?;
        (view.leader == Some(to)).then_some(())
    })
    .await;
}
