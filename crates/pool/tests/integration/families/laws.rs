//! Properties that hold with plans, reserves, priorities and paces switched on together.
//!
//! Most tests give two layouts of the same limits the same random work, and compare what callers see.

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::condition::Cause;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Quota, QuotaUse, VendorReading};
use fermata_pool::outcome::{JobStatus, Outcome, Reason};

use super::callers::{assign, completion, gold, permit, put, tokens};
use super::harness::{Cluster, LATEST, costs};
use crate::many_tenants::rows::Random;

const SEEDS: u64 = 24;
const STYLES: [Style; 3] = [Style::Sliding, Style::Fixed, Style::TokenBucket];
const TENANTS: [&str; 4] = ["a", "a", "b", "gold"];

fn random_limits(name: &str, random: &mut Random) -> Quota {
    let mut quota = Quota::new(name);
    let style = STYLES[random.below(3) as usize];
    let mut some = |least, more| (random.below(2) == 0).then(|| least + random.below(more));
    (quota.max, quota.per_tenant.max) = (some(3, 6), some(2, 3));
    (quota.queue, quota.per_tenant.queue) = (some(20, 20).unwrap_or(1_000), some(9, 9));
    quota.per_tenant.rates = some(15, 20).map_or(Vec::new(), |count| tokens(count, style));
    (quota.reserve_percent, quota.options.follow_vendor) = (some(10, 30).unwrap_or(0), true);
    quota.rates = tokens(20 + random.below(30), style);
    quota.options.plans = gold(3, Vec::new());
    quota
}

fn child(name: &str, parents: &[&str]) -> Quota {
    let mut quota = Quota::new(name);
    quota.options.parents = parents.iter().map(|name| (*name).into()).collect();
    quota
}

fn take(id: &str, (quota, tenant): (&str, &str), cost: u64, priority: i8) -> Command {
    let mut take = Box::new(QuotaUse::new(quota));
    (take.id, take.tenant) = (Some(id.into()), Some(tenant.into()));
    (take.costs, take.priority) = (costs("tokens", cost), priority);
    Command::UseQuota(take)
}

fn reading(limit: u64) -> Attribute {
    let mut reading = VendorReading::default();
    (reading.unit, reading.limit, reading.per_seconds) = ("tokens".into(), limit, Some(5));
    Attribute::Vendor(vec![reading])
}

struct Layout<'a> {
    quotas: Vec<Quota>,
    /// The quota that a tenant calls.
    quota_of: fn(&str) -> &'static str,
    /// Commands that must change nothing. One of them precedes every fifth step.
    no_ops: &'a [Command],
}

/// What callers see of random work in the quota `q`, step by step, and whether any had to wait for a pace.
fn observe(seed: u64, layout: &Layout<'_>) -> (Vec<String>, bool) {
    let (mut cluster, mut random) = (Cluster::new(LATEST), Random(seed + 1_000));
    cluster.apply_all(layout.quotas.iter().map(put).collect());
    cluster.apply(assign("q", "gold", Some("gold")));
    let (mut seen, mut running, mut was_paced) = (Vec::new(), Vec::<String>::new(), false);
    for step in 0..400 {
        cluster.now = cluster.now.plus_us(random.below(3) as i64 * 100_000);
        let no_op = layout
            .no_ops
            .iter()
            .cycle()
            .nth(step / 5)
            .filter(|_| step % 5 == 0);
        cluster.apply_all(Vec::from_iter(no_op.cloned()));
        let tenant = TENANTS[random.below(4) as usize];
        let (id, place) = (format!("j{step}"), ((layout.quota_of)(tenant), tenant));
        let (cost, priority) = (
            1 + random.below(5),
            [-1, -1, 0, 0, 0, 1][random.below(6) as usize],
        );
        let command = match random.below(10) {
            0..5 if !running.is_empty() => {
                let mut report = vec![Attribute::Costs(costs("tokens", cost))];
                report.extend((random.below(30) == 0).then(|| reading(15)));
                completion(&cluster, &running.remove(0)).with(report)
            }
            5 => take(&id, place, cost, priority),
            _ => permit(&id, place, cost, priority),
        };
        let outcome = cluster.apply(command);
        let usage =
            [None, Some(tenant)].map(|tenant| cluster.state.quota_usage("q", tenant, cluster.now));
        seen.push(format!("{outcome:?} {:?} {usage:?}", cluster.starts));
        running.append(&mut cluster.starts);
        let rates = cluster
            .state
            .job(&id)
            .map(|job| cluster.state.job_rates(&job, cluster.now));
        was_paced |= cluster.state.slowed_until(place.0, cluster.now).is_some();
        was_paced |= rates
            .into_iter()
            .flatten()
            .any(|rate| rate.paced_until.is_some());
    }
    (seen, was_paced)
}

fn assert_alike<'a>(layouts: impl Fn(&mut Random) -> [Layout<'a>; 2]) {
    let (mut paced, mut following) = (0, 0);
    for seed in 0..SEEDS {
        let layouts = layouts(&mut Random(seed));
        following += u64::from(layouts[0].quotas[0].options.follow_vendor);
        let [one, other] = layouts.map(|layout| observe(seed, &layout));
        for (step, (one, other)) in one.0.iter().zip(&other.0).enumerate() {
            assert_eq!(one, other, "seed {seed}, step {step}");
        }
        paced += u64::from(one.1);
    }
    assert!(paced >= following / 2, "only {paced} runs met a pace");
}

fn by_tenant(tenant: &str) -> &'static str {
    if tenant == "a" { "c0" } else { "c1" }
}

fn family(parent: Quota, no_ops: &[Command]) -> Layout<'_> {
    let quotas = vec![parent, child("c0", &["q"]), child("c1", &["q"])];
    Layout {
        quotas,
        quota_of: by_tenant,
        no_ops,
    }
}

#[test]
fn limits_on_a_parent_give_the_same_starts_refusals_and_counts() {
    assert_alike(|random| {
        let mut quota = random_limits("q", random);
        // A vendor's report slows only the child that got it. `slowdowns` compares the shares under one.
        quota.options.follow_vendor = false;
        let flat = Layout {
            quotas: vec![quota.clone()],
            quota_of: |_| "q",
            no_ops: &[],
        };
        [flat, family(quota, &[])]
    });
}

#[test]
fn order_of_parents_changes_nothing() {
    assert_alike(|random| {
        let parents = ["p", "q"].map(|name| random_limits(name, random));
        [["p", "q"], ["q", "p"]].map(|order| {
            let children = [child("c0", &order), child("c1", &["q"])];
            let quotas = parents.iter().cloned().chain(children).collect();
            Layout {
                quotas,
                quota_of: by_tenant,
                no_ops: &[],
            }
        })
    });
}

#[test]
fn repeated_edits_and_empty_siblings_change_nothing() {
    assert_alike(|random| {
        let quota = random_limits("q", random);
        let deletion = Command::DeleteQuota {
            quota: "empty".into(),
            if_revision: None,
        };
        let no_ops = vec![
            put(&quota),
            put(&child("c0", &["q"])),
            put(&child("empty", &["q"])),
            deletion,
        ];
        [family(quota.clone(), &[]), family(quota, no_ops.leak())]
    });
}

#[test]
fn batch_work_never_delays_urgent_work_that_fits_the_reserve() {
    let mut paced = 0;
    for seed in 0..SEEDS {
        let (mut cluster, mut random) = (Cluster::new(LATEST), Random(seed));
        let mut quota = Quota::new("q");
        (quota.rates, quota.max) = (tokens(200, STYLES[seed as usize % 3]), Some(20));
        (quota.reserve_percent, quota.options.follow_vendor) = (30, true);
        quota.options.plans = gold(3, Vec::new());
        let vendor_limit = (seed % 2 == 1).then_some(100);
        cluster.apply_all(family(quota, &[]).quotas.iter().map(put).collect());
        cluster.apply(assign("q", "gold", Some("gold")));
        // One tenant has a backlog and the other calls now and then, which is what starts a pace.
        let backlog = (0..600).map(|n| permit(&format!("b{n}"), ("c0", "a"), 2, -1));
        cluster.apply_all(backlog.collect());
        for step in 0..300 {
            cluster.now = cluster.now.plus_us(100_000);
            let done = Vec::from_iter(std::mem::take(&mut cluster.starts).iter().map(|id| {
                completion(&cluster, id).with(Vec::from_iter(vendor_limit.map(reading)))
            }));
            cluster.apply_all(done);
            if step % 10 == 0 {
                cluster.apply(permit(
                    &format!("g{step}"),
                    ("c1", "gold"),
                    1 + random.below(3),
                    -1,
                ));
            }
            if step >= 100 && step % 60 == 0 {
                let batch = cluster.state.job("b599").expect("a job");
                let rates = cluster.state.job_rates(&batch, cluster.now);
                paced += u64::from(
                    rates[0]
                        .paced_until
                        .or(cluster.state.slowed_until("c0", cluster.now))
                        .is_some(),
                );
                for call in 0..5 {
                    let (id, place) = (
                        format!("u{step}-{call}"),
                        (["c0", "c1"][call % 2], TENANTS[random.below(4) as usize]),
                    );
                    let outcome = cluster.apply(take(&id, place, 1 + random.below(5), 0));
                    assert!(
                        matches!(outcome, Outcome::Job(_)),
                        "seed {seed}, {id}: {outcome:?}"
                    );
                }
            }
        }
    }
    assert!(paced > SEEDS, "only {paced} bursts met a pace");
}

#[test]
fn queue_limits_of_a_parent_cover_its_children() {
    let mut parent = Quota::new("q");
    (parent.max, parent.queue, parent.per_tenant.queue) = (Some(1), 4, Some(3));
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(family(parent, &[]).quotas.iter().map(put).collect());
    let tenants = ["t", "t", "t", "t", "t", "u", "u"];
    let is_full = Vec::from_iter(tenants.into_iter().enumerate().map(|(n, tenant)| {
        cluster.apply(permit(&n.to_string(), (["c0", "c1"][n % 2], tenant), 1, 0));
        let reason = Reason::QueueFull;
        cluster.state.job_status(&n.to_string()) == Some(JobStatus::Aborted { reason })
    }));
    assert_eq!(is_full, [false, false, false, false, true, false, true]);
}

#[test]
fn default_queue_of_a_parent_does_not_shorten_a_childs() {
    let (mut cluster, mut long) = (Cluster::new(LATEST), child("c0", &["q"]));
    (long.max, long.queue) = (Some(1), 20_000);
    cluster.apply_all(vec![put(&Quota::new("q")), put(&long)]);
    cluster.apply_all(
        (0..10_100)
            .map(|n| permit(&n.to_string(), ("c0", ""), 1, 0))
            .collect(),
    );
    assert_eq!(cluster.state.job_status("10099"), Some(JobStatus::Queued));
}

#[test]
fn every_denied_take_has_a_reason_and_the_limits_agree_with_it() {
    let mut denials = 0;
    for seed in 0..SEEDS {
        let (mut cluster, mut random) = (Cluster::new(LATEST), Random(seed));
        let layout = family(random_limits("q", &mut random), &[]);
        cluster.apply_all(layout.quotas.iter().map(put).collect());
        cluster.apply(assign("q", "gold", Some("gold")));
        for step in 0..200 {
            cluster.now = cluster.now.plus_us(random.below(3) as i64 * 20_000);
            let tenant = TENANTS[random.below(4) as usize];
            let (quota, state) = (by_tenant(tenant), &cluster.state);
            let limits = state.limits(quota, Some(tenant), cluster.now).into_iter();
            let empty = Vec::from_iter(
                limits
                    .filter(|it| it.usage.remaining == 0)
                    .map(|it| it.usage.window),
            );
            let reasons = state
                .reasons(&format!("cap:{quota}"), Some(tenant), cluster.now)
                .into_iter();
            let named = Vec::from_iter(
                reasons
                    .filter(|it| it.cause == Cause::UsedUp)
                    .map(|it| it.scope),
            );
            let outcome = cluster.apply(take(&format!("t{step}"), (quota, tenant), 1, 0));
            let is_denied = matches!(outcome, Outcome::Refused(_));
            assert_eq!(
                (is_denied, &named),
                (!empty.is_empty(), &empty),
                "seed {seed}, step {step}"
            );
            denials += u64::from(is_denied);
        }
    }
    assert!(denials > SEEDS, "only {denials} takes were denied");
}
