//! Turns between tenants.

use super::harness::{Cluster, Job, bucket, job, on_each_format, slots};
use fermata_pool::command::Command;
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::quota::Report;

fn amount(amount: u64) -> JobLimit {
    JobLimit {
        amount,
        ..JobLimit::default()
    }
}

/// Submits jobs whose tenant is the first letter of their id.
fn submit(cluster: &mut Cluster, tenant: &str, count: usize, shape: impl Fn(usize, Job) -> Job) {
    for number in 0..count {
        let job = job(&format!("{tenant}{number}")).tenant(tenant);
        cluster.apply(shape(number, job).submit());
    }
}

/// Finishes jobs in start order until `count` have started.
fn run(cluster: &mut Cluster, count: usize) -> String {
    for next in 0..count - 1 {
        let id = cluster.starts[next].clone();
        cluster.finish(&id, Report::default());
    }
    cluster.starts[..count].join(" ")
}

#[test]
fn a_tenant_that_waits_for_its_own_rate_blocks_nobody() {
    on_each_format(|formats| {
        for has_tenants in [false, true] {
            let mut cluster = Cluster::new(formats);
            // Before lanes, only a tenant separated the jobs of one pool.
            let is_separate = has_tenants || cluster.state.format() >= 6;
            let expected = if is_separate {
                &["a0", "b0"][..]
            } else {
                &["a0"]
            };
            cluster.define("e", slots(amount(10)));
            for (tenant, count) in [("a", 2), ("b", 1)] {
                submit(&mut cluster, tenant, count, |_, mut job| {
                    job.1.tenant = job.1.tenant.filter(|_| has_tenants);
                    job.of("e").with([bucket(tenant, 1, 3_600, Style::Fixed)])
                });
            }
            assert_eq!(cluster.starts, expected);
        }
    });
}

#[test]
fn tenants_take_turns_in_a_pool_after_higher_priorities() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        cluster.define("e", slots(amount(1)));
        submit(&mut cluster, "a", 40, |_, job| job.of("e"));
        submit(&mut cluster, "b", 2, |_, job| job.of("e"));
        cluster.apply_all(
            ["plain0", "plain1"]
                .map(|id| job(id).of("e").submit())
                .into(),
        );
        submit(&mut cluster, "c", 2, |_, mut job| {
            job.0.priority = Some(1);
            job.of("e")
        });
        assert_eq!(
            run(&mut cluster, 11),
            "a0 c0 c1 a1 b0 plain0 a2 b1 plain1 a3 a4"
        );
    });
}

#[test]
fn a_tenant_gets_one_turn_at_a_worker_however_many_pools_it_uses() {
    on_each_format(|formats| {
        let own_pools = |_, job: Job| job.with(slots(amount(0)));
        let one_event = |_, job: Job| job.of("e0");
        let five_events = |number: usize, job: Job| job.of(&format!("e{}", number % 5));
        let shapes: [&dyn Fn(usize, Job) -> Job; 3] = [&own_pools, &one_event, &five_events];
        for (shape, capacity) in shapes.into_iter().flat_map(|it| [(it, 1), (it, 4)]) {
            let mut cluster = Cluster::new(formats);
            for event in 0..6 {
                cluster.define(&format!("e{event}"), slots(amount(0)));
            }
            submit(&mut cluster, "a", 40, |number, job| {
                shape(number, job).on_worker()
            });
            submit(&mut cluster, "b", 3, |_, job| job.of("e5").on_worker());
            cluster.add_worker(capacity);
            assert_eq!(run(&mut cluster, 8), "a0 b0 a1 b1 a2 b2 a3 a4");
        }
    });
}

#[test]
fn a_busy_pool_does_not_cost_a_tenant_its_turn_in_another() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        for event in ["busy", "shared"] {
            cluster.define(
                event,
                slots(JobLimit {
                    rate: 4,
                    window: Some(60),
                    ..amount(0)
                }),
            );
        }
        cluster.add_worker(100);
        submit(&mut cluster, "a", 40, |number, job| {
            job.of(if number < 20 { "busy" } else { "shared" })
                .on_worker()
        });
        submit(&mut cluster, "b", 20, |_, job| job.of("shared").on_worker());
        cluster.starts.clear();
        cluster.tick();
        let of_b = cluster.starts.iter().filter(|id| id.starts_with('b'));
        assert_eq!((cluster.starts.len(), of_b.count()), (8, 2));
    });
}

#[test]
fn turns_survive_a_takeover() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        cluster.define("e", slots(amount(1)));
        for tenant in ["a", "b", "c"] {
            submit(&mut cluster, tenant, 3, |_, job| job.of("e"));
        }
        assert_eq!(run(&mut cluster, 3), "a0 a1 b0");
        cluster.starts.clear();
        cluster.apply(Command::Takeover);
        assert_eq!(run(&mut cluster, 5), "c0 a2 b0 c1 b1");
    });
}

#[test]
fn freed_worker_is_offered_to_heads_between_two_tenants() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        cluster.add_worker(1);
        let own_pool = |id: &str| job(id).with(slots(amount(0))).on_worker();
        let key = |key| [bucket(key, 1, 3_600, Style::Fixed)];
        let waiting = [
            own_pool("running"),
            own_pool("first").with(key("shared")),
            own_pool("a").with(key("a")).tenant("a"),
            own_pool("second").with(key("shared")),
            own_pool("b").tenant("b"),
            own_pool("last"),
            job("exhausts").with(key("shared")).with(key("a")),
        ];
        cluster.apply_all(waiting.map(Job::submit).into());
        cluster.finish("running", Report::default());
        assert_eq!(cluster.starts, ["running", "exhausts", "b"]);
        assert_eq!(cluster.state.stats().throttled, 3, "first, a and second");
    });
}
