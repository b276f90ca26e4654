//! Checks by counting steps that a workflow's step does not visit the other open runs.

use fermata_pool::limits::Limit;
use fermata_pool::quota::Report;
use fermata_pool::steps;

use crate::events::workflows::put_workflow;
use crate::events::{put_event, submit, vendor, worker};

const RATIO_MAX: f64 = 3.0;

/// The cost of ending a step and submitting the next, while this many runs hold every slot of their quota
/// and wait for the `max` of their steps' event.
fn cost_with_open_runs(runs: u64) -> u64 {
    let mut cluster = vendor(runs);
    let quota = || vec![Limit::quota("vendor")];
    cluster.apply(put_event("a", quota(), Some(1)));
    cluster.apply(put_workflow(
        "w",
        &[("a", &[]), ("a", &[0])],
        quota(),
        Vec::new(),
    ));
    cluster.apply_all(worker("any", &[]));
    for first in (0..runs).step_by(100) {
        cluster.apply_all(
            (first..first + 100)
                .map(|it| submit(&format!("w{it}")))
                .collect(),
        );
        assert_eq!(cluster.submit_steps(), 100);
    }
    let before = steps::taken();
    for _ in 0..20 {
        let step = cluster.state.held_by("any").next().expect("a step");
        let step = step.job.id.to_string();
        cluster.finish(&step, Report::default());
        assert_eq!(cluster.submit_steps(), 1);
    }
    steps::taken() - before
}

#[test]
fn cost_of_a_step_is_independent_of_the_open_runs() {
    let name = "complexity::workflows::cost_of_a_step_is_independent_of_the_open_runs";
    super::in_own_process(name, || {
        let [few, many] = [100, 10_000].map(cost_with_open_runs);
        println!("{few} steps, {many}");
        assert!(few > 0 && many as f64 / few as f64 <= RATIO_MAX);
    });
}
