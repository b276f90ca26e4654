//! Wall clocks that step by an hour, a day or a year (S36, F18).
//!
//! No step lasts, so timestamps must stay close to real time whichever node leads.

use fermata_audit::Begin;
use rand::seq::IndexedRandom;

use super::budget;
use super::processes::transfer_leadership;
use super::testbed::Testbed;

const STEPS_S: [i64; 2] = [3_600, 86_400];
const YEAR_S: i64 = 365 * 86_400;
/// The allowed difference between a start's timestamp and its execution. It covers a busy machine.
/// Following a step would far exceed it.
const SKEW_MAX_US: i64 = 120_000_000;

/// Steps one random node's clock forward, and then one backward.
pub(super) async fn step(testbed: &mut Testbed) {
    for direction in [1, -1] {
        let step_s = *STEPS_S.choose(&mut testbed.random).expect("a step size");
        step_once(testbed, direction * step_s).await;
    }
}

/// Steps a random node's clock, makes that node the leader, and restores the clock.
async fn step_once(testbed: &mut Testbed, step_s: i64) {
    let node = testbed.any_node();
    let leader = testbed.cluster.leader().await;
    let clock = usize::try_from(node).expect("a small id") - 1;
    testbed.clocks[clock].set(step_s);
    let role = if node == leader { "leader" } else { "follower" };
    testbed.count_fault(&format!("the clock of a {role} stepped by {step_s:+} s"));
    testbed.wait_for_progress().await;
    transfer_leadership(testbed, node).await;
    testbed.count_fault("a node with a wrong clock became leader");
    testbed.wait_for_progress().await;
    testbed.clocks[clock].set(0);
    testbed.count_fault("the clock was restored");
    testbed.wait_for_progress().await;
}

/// Sets all clocks a year ahead. Neither the leader nor its successor may follow them.
pub(super) async fn wrong_date(testbed: &mut Testbed) {
    let (nodes, used) = (testbed.node_ids(), budget::define(&testbed.cluster).await);
    budget::take_everywhere(&testbed.cluster).await;
    testbed.clocks.iter().for_each(|clock| clock.set(YEAR_S));
    testbed.count_fault("all clocks were a year ahead");
    testbed
        .cluster
        .wait_for_health(&nodes, "degraded", "cluster time")
        .await;
    let follower = testbed.cluster.follower().await;
    transfer_leadership(testbed, follower).await;
    testbed.wait_for_progress().await;
    testbed.clocks.iter().for_each(|clock| clock.set(0));
    testbed.cluster.wait_for_health(&nodes, "healthy", "").await;
    assert_eq!(budget::take_everywhere(&testbed.cluster).await, used + 6);
}

/// Checks that timestamps are close to real time.
pub(super) fn check(begins: &[Begin]) -> Vec<String> {
    let skewed = begins
        .iter()
        .filter(|begin| begin.start_us.abs_diff(begin.at_us) > SKEW_MAX_US.unsigned_abs());
    let failures = skewed.map(|begin| {
        format!(
            "{} attempt {} has a timestamp {} s before its real start",
            begin.job,
            begin.attempt,
            (begin.at_us - begin.start_us) / 1_000_000
        )
    });
    failures.take(10).collect()
}
