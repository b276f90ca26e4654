//! Checks by counting steps that bounds and estimates stay cheap as a backlog with costs grows (S105).

use crate::quotas::harness::{Cluster, LATEST, bucket, job};
use fermata_pool::limits::Style;
use fermata_pool::steps;
use fermata_pool::time::Boundaries;

fn steps_of(jobs: usize) -> f64 {
    let mut cluster = Cluster::new(LATEST);
    cluster.define("e", vec![bucket("k", 10_000, 60, Style::Sliding)]);
    // One tenant has half of the jobs, and the others have two each.
    let submissions = Vec::from_iter((0..jobs).map(|number| {
        let tenant = if number % 2 == 1 { 0 } else { 1 + number / 4 };
        let job = job(&format!("j{number}")).of("e");
        let job = job.cost("rate:k", 100 + number as u64 % 97);
        job.tenant(&format!("t{tenant}")).submit()
    }));
    for batch in submissions.chunks(1_000) {
        cluster.apply_all(batch.to_vec());
    }
    let (state, now, last) = (&cluster.state, cluster.now, format!("j{}", jobs - 1));
    let before = steps::taken();
    let why = state.why(&last, now, &Boundaries::utc);
    assert!(why.and_then(|it| it.earliest) > Some(now.plus_s(120)));
    let outlook = state.job_outlook(&last, now, &Boundaries::utc);
    assert!(outlook.is_some_and(|it| it.starts_at.is_some()));
    assert!(state.flow("event:e", now, &Boundaries::utc).is_some());
    let largest = state.tenants_by_backlog("event:e", None).next();
    assert_eq!(largest.map(|it| it.tenant), Some("t0"));
    (steps::taken() - before) as f64
}

#[test]
fn estimate_cost_is_independent_of_backlog() {
    let name = "complexity::estimates::estimate_cost_is_independent_of_backlog";
    super::in_own_process(name, || {
        let [few, many] = [1_000, 30_000].map(steps_of);
        assert!(few > 0.0 && many / few <= 2.5, "{few} steps, then {many}");
    });
}
