//! Checks by counting steps that backfilling (S92) and turns by cost (S95) stay cheap as the number
//! of tenants grows.

use crate::quotas::harness::{Cluster, Job, LATEST, bucket, costs, job, slots};
use fermata_pool::command::Command;
use fermata_pool::limits::{JobLimit, Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use fermata_pool::quota::Report;
use fermata_pool::steps;

const RATIO_MAX: f64 = 2.5;
const TENANTS: [u64; 2] = [100, 4_000];
const STARTS: usize = 200;

/// A rate of tokens and two slots, as a quota or as a key on an event.
#[derive(Clone, Copy, Debug)]
struct Layout {
    is_quota: bool,
    style: Style,
}

impl Layout {
    fn cluster(self, count: u64, per_seconds: u64) -> Cluster {
        let mut cluster = Cluster::new(LATEST);
        let mut limits = slots(JobLimit {
            amount: 2,
            ..JobLimit::default()
        });
        limits.push(bucket("t", count, per_seconds, self.style));
        cluster.define("e", limits);
        let length = Length::Seconds {
            per_seconds,
            style: self.style,
            burst: None,
        };
        let mut quota = Box::new(Quota::new("q"));
        (quota.max, quota.queue) = (Some(2), 10_000_000);
        quota.rates = vec![QuotaRate::new("tokens", count, length)];
        cluster.apply(Command::PutQuota {
            quota,
            if_revision: None,
            calendars: Vec::new(),
        });
        cluster
    }

    fn window(self) -> &'static str {
        if self.is_quota { "tokens" } else { "rate:t" }
    }

    fn job(self, id: &str, tenant: &str, cost: u64) -> Job {
        let job = job(id).tenant(tenant).cost(self.window(), cost);
        match self.is_quota {
            true => job.with([Limit::quota("q")]),
            false => job.of("e"),
        }
    }
}

fn submit_all(cluster: &mut Cluster, jobs: impl Iterator<Item = Job>) {
    for batch in Vec::from_iter(jobs.map(Job::submit)).chunks(1_000) {
        cluster.apply_all(batch.to_vec());
    }
}

/// The steps per start of a cheap tenant, whose jobs pass those of all others.
fn steps_per_backfill(layout: Layout, tenants: u64) -> f64 {
    let mut cluster = layout.cluster(1_000_000, 86_400);
    for (id, cost) in [("first", 300_000), ("second", 400_000)] {
        cluster.apply(layout.job(id, "earlier", cost).submit());
        cluster.finish(id, Report::default());
        cluster.now = cluster.now.plus_s(3_600);
    }
    // 300,000 are left. In a sliding window the holder spares 100,000 of them, so some of the
    // other jobs fit and must still wait.
    let least = match layout.style {
        Style::Sliding => 150_000,
        _ => 350_000,
    };
    let large = (0..tenants).map(|number| {
        let (cost, priority) = match number {
            0 => (500_000, 2),
            _ => (least + number * 7_919 % 400_000, 1),
        };
        let mut job = layout.job(&format!("l{number}"), &format!("t{number}"), cost);
        job.0.priority = Some(priority);
        job
    });
    submit_all(&mut cluster, large);
    let before = steps::taken();
    // Of each four jobs, two start at their submission and two after a completion.
    for first in (0..STARTS).step_by(4) {
        let ids = Vec::from_iter((first..first + 4).map(|number| format!("c{number}")));
        submit_all(&mut cluster, ids.iter().map(|id| layout.job(id, "c", 10)));
        for id in &ids {
            cluster.finish(id, Report::default());
        }
        cluster.now = cluster.now.plus_s(1);
    }
    assert_eq!(cluster.starts.len(), 2 + STARTS, "{layout:?}");
    (steps::taken() - before) as f64 / STARTS as f64
}

/// The steps per start, including the settlements and ticks that lead to it.
fn steps_per_turn(layout: Layout, tenants: u64) -> f64 {
    let mut cluster = layout.cluster(30_000, 1);
    let jobs = (0..tenants + 2 * STARTS as u64).map(|number| {
        let (id, tenant) = (format!("j{number}"), format!("t{}", number % tenants));
        layout.job(&id, &tenant, 2_000 + number * 7_919 % 18_000)
    });
    submit_all(&mut cluster, jobs);
    let before = steps::taken();
    for next in 0..STARTS {
        while next == cluster.starts.len() {
            cluster.tick();
        }
        let id = cluster.starts[next].clone();
        let report = Report {
            costs: costs(layout.window(), 1_000 + next as u64 * 7_919 % 9_000),
            throttle: None,
        };
        cluster.finish(&id, report);
    }
    (steps::taken() - before) as f64 / STARTS as f64
}

fn assert_flat(styles: &[Style], measure: fn(Layout, u64) -> f64) {
    let mut too_slow = Vec::new();
    for (&style, is_quota) in styles.iter().flat_map(|it| [(it, true), (it, false)]) {
        let layout = Layout { is_quota, style };
        let [few, many] = TENANTS.map(|tenants| measure(layout, tenants));
        let ratio = many / few;
        println!("{layout:?}: {few:.0} steps, {many:.0}, {ratio:.2} times");
        if !(few > 0.0 && ratio <= RATIO_MAX) {
            too_slow.push(layout);
        }
    }
    assert!(too_slow.is_empty(), "{too_slow:?}");
}

#[test]
fn backfill_cost_is_independent_of_held_back_tenants() {
    let name = "complexity::backfill::backfill_cost_is_independent_of_held_back_tenants";
    super::in_own_process(name, || {
        assert_flat(&[Style::Fixed, Style::Sliding], steps_per_backfill);
    });
}

#[test]
fn turn_cost_is_independent_of_tenants_with_different_costs() {
    let name = "complexity::backfill::turn_cost_is_independent_of_tenants_with_different_costs";
    super::in_own_process(name, || {
        let styles = [Style::Fixed, Style::Sliding, Style::TokenBucket];
        assert_flat(&styles, steps_per_turn);
    });
}
