//! Checks by counting steps that a start stays cheap as the number of tenants grows.
//!
//! In each layout two shared gates block in turn, which is the worst case for a scheduler that
//! moves its waiters from gate to gate.

use crate::quotas::harness::{Cluster, FORMATS, Formats, Job, bucket, job, slots};
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::quota::Report;
use fermata_pool::steps;

const RATIO_MAX: f64 = 2.5;
const STARTS: usize = 600;

type Layout = fn(&str, Job) -> Job;

const LAYOUTS: [(&str, Layout); 4] = [
    ("one pool", |_, job| job.of("limited")),
    ("one pool, a rate key per tenant", |tenant, job| {
        job.of("limited")
            .with([bucket(tenant, 1_000, 60, Style::Sliding)])
    }),
    ("a pool per tenant, scarce servers", |tenant, job| {
        let pool = JobLimit {
            cap_key: Some(tenant.into()),
            ..JobLimit::default()
        };
        job.of("limited").with(slots(pool)).on_worker()
    }),
    ("a pool per job, scarce servers", |_, job| {
        job.with(slots(JobLimit::default()))
            .with([bucket("t", 1_000, 1, Style::Fixed)])
            .on_worker()
    }),
];

/// The steps per start, including the completions and ticks that lead to it.
fn steps_per_start(tenants: usize, layout: Layout, formats: Formats) -> f64 {
    let mut cluster = Cluster::new(formats);
    let mut limits = slots(JobLimit {
        amount: 2,
        ..JobLimit::default()
    });
    limits.push(bucket("t", 1_000, 1, Style::Fixed));
    cluster.define("limited", limits);
    cluster.add_worker(2);
    // Every tenant that is served still has jobs afterwards.
    let submissions = (0..tenants.max(2 * STARTS) + 2 * STARTS).map(|number| {
        let tenant = format!("t{}", number % tenants);
        let job = job(&format!("j{number}")).tenant(&tenant);
        layout(&tenant, job.cost("rate:t", 100 + number as u64 % 97)).submit()
    });
    for batch in submissions.collect::<Vec<_>>().chunks(1_000) {
        cluster.apply_all(batch.to_vec());
    }
    let before = steps::taken();
    for next in 0..STARTS {
        if next == cluster.starts.len() {
            cluster.tick();
        }
        let id = cluster.starts[next].clone();
        cluster.finish(&id, Report::default());
    }
    (steps::taken() - before) as f64 / STARTS as f64
}

#[test]
fn start_cost_is_independent_of_tenant_count() {
    let name = "complexity::tenants::start_cost_is_independent_of_tenant_count";
    super::in_own_process(name, compare_steps);
}

fn compare_steps() {
    for ((name, layout), formats) in LAYOUTS.into_iter().zip(FORMATS.into_iter().cycle()) {
        let [few, many] = [100, 100_000].map(|tenants| steps_per_start(tenants, layout, formats));
        println!("{name}: {few:.0} steps, {many:.0}, {:.2} times", many / few);
        assert!(few > 0.0 && many / few <= RATIO_MAX, "{name}");
    }
}
