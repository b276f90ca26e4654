//! Full and one-way network partitions.

use rand::RngExt;

use super::testbed::Testbed;

pub(super) async fn cut_leader(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    cut(testbed, leader, "the leader was partitioned").await;
}

pub(super) async fn cut_follower(testbed: &mut Testbed) {
    let follower = testbed.cluster.follower().await;
    cut(testbed, follower, "a follower was partitioned").await;
}

async fn cut(testbed: &mut Testbed, node: u64, what: &str) {
    testbed.network().cut(host_number(node));
    testbed.count_fault(what);
    testbed.wait_for_progress().await;
    testbed.network().heal(host_number(node));
}

/// Drops peer traffic from or to the leader. Clients still reach every node.
pub(super) async fn cut_one_way(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    let is_outgoing = testbed.random.random();
    let others = testbed.others(leader);
    let links = others.iter().map(|&other| {
        let (leader, other) = (host_number(leader), host_number(other));
        if is_outgoing {
            (leader, other)
        } else {
            (other, leader)
        }
    });
    let links: Vec<(u8, u8)> = links.collect();
    for (from, to) in &links {
        testbed.network().cut_one_way(*from, *to);
    }
    testbed.count_fault(if is_outgoing {
        "traffic from the leader was dropped"
    } else {
        "traffic to the leader was dropped"
    });
    testbed.wait_for_progress().await;
    for (from, to) in &links {
        testbed.network().heal_one_way(*from, *to);
    }
}

/// The leader's heartbeats still arrive, so only the leader itself can end its term.
pub(super) async fn cut_inbound(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    let node = testbed.cluster.node(leader);
    let ports = [node.peer.port(), node.client.port()];
    testbed
        .network()
        .silence_ports(host_number(leader), &ports, true);
    testbed.count_fault("nobody could connect to the leader");
    testbed.cluster.wait_for_successor(leader).await;
    testbed.wait_for_progress().await;
    testbed
        .network()
        .silence_ports(host_number(leader), &ports, false);
}

pub(super) fn host_number(node: u64) -> u8 {
    u8::try_from(node).expect("a small id")
}
