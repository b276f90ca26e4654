//! Checks by counting steps that operations stay cheap as jobs, pools and workers grow.
//! `scripts/bench/pool` times the same operations.

use super::workload::{Cluster, LARGE, OPERATIONS, SMALL};
use fermata_pool::steps;

/// Maximum ratio of steps. A thousand times as many jobs may double the height of a tree.
const RATIO_MAX: f64 = 2.5;
/// Repetitions of each operation.
const REPETITIONS: u64 = 8;

/// The mean steps of each operation.
fn steps_of(cluster: &mut Cluster) -> Vec<f64> {
    let count = |work: &mut dyn FnMut()| {
        let before = steps::taken();
        work();
        steps::taken() - before
    };
    OPERATIONS
        .iter()
        .map(|it| {
            let steps: u64 = (0..REPETITIONS).map(|_| it.run(cluster, count)).sum();
            steps as f64 / REPETITIONS as f64
        })
        .collect()
}

/// F36: 200,000 waiting jobs made every submission slow. This compares 1,000 with 1,000,000.
#[test]
fn command_cost_is_independent_of_backlog() {
    let name = "complexity::backlog::command_cost_is_independent_of_backlog";
    super::in_own_process(name, compare_steps);
}

fn compare_steps() {
    let small = steps_of(&mut Cluster::new(SMALL));
    let mut cluster = Cluster::new(LARGE);
    let large = steps_of(&mut cluster);
    // `restore` and `inspect` run this check, which must not scan a queue for each job.
    assert_eq!(cluster.state.check_invariants(), Ok(()));
    let mut too_slow = Vec::new();
    for (it, (small, large)) in OPERATIONS.iter().zip(small.iter().zip(&large)) {
        let ratio = large / small;
        println!(
            "{}: {small:.1} steps, {large:.1}, {ratio:.2} times",
            it.name
        );
        if !(*small > 0.0 && ratio <= RATIO_MAX) {
            too_slow.push(it.name);
        }
    }
    assert!(
        too_slow.is_empty(),
        "more than {RATIO_MAX} times: {too_slow:?}"
    );
}
