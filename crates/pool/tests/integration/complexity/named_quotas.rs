//! Checks by counting steps that a start stays cheap as quotas and their tenants grow in number.

use crate::many_tenants;
use crate::quotas::harness::{Cluster, LATEST, job};
use fermata_pool::command::Command;
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use fermata_pool::quota::Report;
use fermata_pool::steps;

const RATIO_MAX: f64 = 2.5;
const STARTS: usize = 600;

fn tokens(count: u64, per_seconds: u64) -> QuotaRate {
    let length = Length::Seconds {
        per_seconds,
        style: Style::Sliding,
        burst: None,
    };
    QuotaRate::new("tokens", count, length)
}

/// A quota whose `max` and rate block in turn.
fn put_quota(number: usize) -> Command {
    let mut quota = Box::new(Quota::new(&format!("q{number}")));
    (quota.max, quota.queue) = (Some(2), 10_000_000);
    quota.rates = vec![tokens(1_000, 1), tokens(1_000_000_000, 86_400)];
    quota.per_tenant.max = Some(1);
    quota.per_tenant.rates = vec![tokens(200, 60)];
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    }
}

/// The steps per start, including the completions and ticks that lead to it.
fn steps_per_start(quotas: usize, tenants: usize) -> f64 {
    let mut cluster = Cluster::new(LATEST);
    let puts = (0..quotas).map(put_quota);
    // Every quota has a backlog, and every tenant that is served still has jobs afterwards.
    let submissions = (0..tenants.max(3 * quotas).max(2 * STARTS) + 2 * STARTS).map(|number| {
        job(&format!("j{number}"))
            .with([Limit::quota(&format!("q{}", number % quotas))])
            .tenant(&format!("t{}", number / quotas % tenants))
            .cost("tokens", 101 + number as u64 % 97)
            .submit()
    });
    for batch in puts.chain(submissions).collect::<Vec<_>>().chunks(1_000) {
        cluster.apply_all(batch.to_vec());
    }
    let (before, started) = (steps::taken(), cluster.starts.len());
    let mut next = 0;
    while cluster.starts.len() < started + STARTS {
        match cluster.starts.get(next).cloned() {
            Some(id) => {
                cluster.finish(&id, Report::default());
                next += 1;
            }
            None => cluster.tick(),
        }
    }
    (steps::taken() - before) as f64 / (cluster.starts.len() - started) as f64
}

fn assert_flat(name: &str, [few, many]: [f64; 2]) {
    println!("{name}: {few:.0} steps, {many:.0}, {:.2} times", many / few);
    assert!(few > 0.0 && many / few <= RATIO_MAX, "{name}");
}

#[test]
fn start_cost_is_independent_of_limited_tenants() {
    let name = "complexity::named_quotas::start_cost_is_independent_of_limited_tenants";
    super::in_own_process(name, || {
        let steps = [100, 100_000].map(|tenants| steps_per_start(1, tenants));
        assert_flat("tenants", steps);
    });
}

#[test]
fn start_cost_is_independent_of_quota_count() {
    let name = "complexity::named_quotas::start_cost_is_independent_of_quota_count";
    super::in_own_process(name, || {
        let steps = [100, 10_000].map(|quotas| steps_per_start(quotas, 100));
        assert_flat("quotas", steps);
    });
}

/// The steps of each entry in which a quota is used, edited, deleted, created again and reset.
fn steps_per_entry(tenants: usize) -> Vec<f64> {
    let put = |count, style| many_tenants::put("q", &[many_tenants::tokens(count, 60, style)]);
    let take = || many_tenants::take("q", 5, 1);
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put(10, Style::Fixed));
    assert_eq!(cluster.fill("q", 0..tenants), tenants);
    let commands = [
        take(),
        put(20, Style::Fixed),
        take(),
        put(20, Style::Sliding),
        take(),
        Command::DeleteQuota {
            quota: "q".into(),
            if_revision: None,
        },
        put(30, Style::Fixed),
        Command::Reset {
            scope: "cap:q".into(),
        },
        take(),
        Command::ResetAll,
    ];
    let measure = |command| {
        let before = steps::taken();
        cluster.apply(command);
        (steps::taken() - before) as f64
    };
    commands.into_iter().map(measure).collect()
}

#[test]
fn no_entry_grows_with_the_tenants() {
    super::in_own_process(
        "complexity::named_quotas::no_entry_grows_with_the_tenants",
        || {
            let [few, many] = [2_000, 100_000].map(steps_per_entry);
            for (entry, steps) in few.into_iter().zip(many).enumerate() {
                assert_flat(&format!("entry {entry}"), steps.into());
            }
        },
    );
}
