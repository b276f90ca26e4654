//! Wall clocks that step by an hour or a day (S36, F18).
//!
//! One wrong clock is a minority, so timestamps must stay close to real time whichever node leads.

use fermata_audit::Begin;
use rand::seq::IndexedRandom;

use super::processes::transfer_leadership;
use super::testbed::Testbed;

const STEPS_S: [i64; 2] = [3_600, 86_400];
/// The allowed difference between a start's timestamp and its execution. It covers a busy machine,
/// and cluster time running at half speed while a clock is behind. Following a step would far
/// exceed it.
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
