//! Checks by counting steps that an eviction visits neither the finished jobs nor their tenants.

use crate::failed_jobs::exit;
use crate::quotas::harness::{Cluster, LATEST, job};
use fermata_pool::steps;

const RATIO_MAX: f64 = 2.5;

/// The steps of 100 jobs that each evict one of this many, all of different tenants.
fn steps_with_finished(jobs: u32) -> u64 {
    let mut cluster = Cluster::new(LATEST);
    cluster.add_worker(1);
    cluster.change_settings(|settings| settings.finished_max = jobs);
    let mut run_hundred = |first: u32| {
        let commands = (first..first + 100).flat_map(|number| {
            let id = format!("j{number}");
            let submit = job(&id).on_worker().tenant(&id).submit();
            [vec![submit], exit(&id, 0)].concat()
        });
        cluster.apply_all(commands.collect());
    };
    (0..jobs).step_by(100).for_each(&mut run_hundred);
    let before = steps::taken();
    run_hundred(jobs);
    let taken = steps::taken() - before;
    assert_eq!(cluster.state.job_counts().finished, u64::from(jobs));
    taken
}

#[test]
fn cost_of_an_eviction_is_independent_of_the_finished_jobs() {
    let name = "complexity::eviction::cost_of_an_eviction_is_independent_of_the_finished_jobs";
    super::in_own_process(name, || {
        let [few, many] = [200, 20_000].map(steps_with_finished);
        println!("{few} steps, {many}");
        assert!(few > 0 && many as f64 / few as f64 <= RATIO_MAX);
    });
}
