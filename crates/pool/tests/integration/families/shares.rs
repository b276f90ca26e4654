//! Tenants get the same shares of a limit through sibling children as through one quota (S144).

use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota};

use super::callers::{BACKLOG, Callers, assign, gold, put, run, tokens};
use super::harness::{Cluster, LATEST};
use crate::many_tenants::rows::Random;

const CHILDREN: [&str; 3] = ["c0", "c1", "c2"];

/// The quota `q`, in which the tenant `gold` has weight 9.
fn limited(max: Option<u64>, count: Option<u64>, style: Style) -> Quota {
    let mut quota = Quota::new("q");
    (quota.max, quota.rates) = (max, tokens(count.unwrap_or(100_000), style));
    quota.options.plans = gold(9, Vec::new());
    quota
}

/// Each group's percentage of the slots' time if only `max` is reached, and otherwise of the tokens.
fn shares(quota: &Quota, child_counts: [Option<u64>; 3], groups: &[Callers]) -> Vec<f64> {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![put(quota), assign("q", "gold", Some("gold"))]);
    for (name, count) in CHILDREN.into_iter().zip(child_counts) {
        let mut child = Quota::new(name);
        child.options.parents = vec!["q".into()];
        child.rates = count.map_or(Vec::new(), |count| tokens(count, Style::Sliding));
        cluster.apply(put(&child));
    }
    let is_by_slots = quota.rates[0].count == 100_000 && child_counts.iter().all(Option::is_none);
    let starts = run(&mut cluster, groups, (2, 6), |_| Vec::new());
    let size = |it: &Callers| {
        if is_by_slots {
            it.run_ms as f64
        } else {
            it.cost as f64
        }
    };
    let used = Vec::from_iter(
        starts
            .iter()
            .zip(groups)
            .map(|(starts, it)| starts * size(it)),
    );
    Vec::from_iter(used.iter().map(|it| 100.0 * it / used.iter().sum::<f64>()))
}

fn callers(quota: &'static str, tenant: &'static str) -> Callers {
    Callers {
        quota,
        tenant,
        count: 70,
        ..BACKLOG
    }
}

#[track_caller]
fn assert_near(actual: &[f64], expected: &[f64], case: &str) {
    let is_near = actual
        .iter()
        .zip(expected)
        .all(|(one, other)| (one - other).abs() < 4.0);
    assert!(is_near, "{case}: {actual:.1?}, expected {expected:.1?}");
}

#[test]
fn siblings_share_a_parent_by_time_cost_and_weight() {
    let (a, b) = (callers("c0", "a"), callers("c1", "b"));
    let slots = limited(Some(8), None, Style::Sliding);
    let by_time = [Callers { run_ms: 100, ..a }, Callers { run_ms: 2_000, ..b }];
    assert_near(
        &shares(&slots, [None; 3], &by_time),
        &[50.0; 2],
        "short calls",
    );
    for style in [Style::Sliding, Style::Fixed, Style::TokenBucket] {
        // The children's own rates are never reached, so they must not matter.
        for children in [[None; 3], [Some(2_000), Some(50_000), None]] {
            let rate = limited(None, Some(200), style);
            let by_cost = [a, Callers { cost: 20, ..b }];
            assert_near(
                &shares(&rate, children, &by_cost),
                &[50.0; 2],
                "small costs",
            );
            let by_weight = [callers("c0", "gold"), b];
            assert_near(
                &shares(&rate, children, &by_weight),
                &[90.0, 10.0],
                "weight 9",
            );
        }
    }
}

#[test]
fn more_children_gain_a_tenant_nothing_and_each_has_its_own_work_without_one() {
    let groups = [
        callers("c0", "a"),
        callers("c1", "a"),
        callers("c0", ""),
        callers("c2", ""),
    ];
    let slow = groups.map(|it| Callers { run_ms: 200, ..it });
    for (quota, groups) in [
        (limited(None, Some(90), Style::Sliding), groups),
        (limited(Some(9), None, Style::Sliding), slow),
    ] {
        let shares = shares(&quota, [None; 3], &groups);
        assert_near(
            &[shares[0] + shares[1], shares[2], shares[3]],
            &[33.3; 3],
            "three users",
        );
    }
}

#[test]
fn backoff_leaves_the_slots_shared_by_time() {
    let (mut cluster, mut quota) = (Cluster::new(LATEST), limited(Some(8), None, Style::Sliding));
    let (per_seconds, style, burst) = (3_600, Style::Sliding, None);
    quota.rates[0].length = Length::Seconds {
        per_seconds,
        style,
        burst,
    };
    let (scope, for_s) = ("cap:q".into(), 2);
    cluster.apply_all(vec![put(&quota), Command::BackOff { scope, for_s }]);
    let groups = [("a", 100), ("b", 2_000)].map(|(tenant, run_ms)| Callers {
        run_ms,
        ..callers("q", tenant)
    });
    let starts = run(&mut cluster, &groups, (2, 6), |_| Vec::new());
    // Four slots serve 200 short calls in a window, or 10 long ones.
    assert_near(
        &[starts[0] / 4.0, starts[1] * 5.0],
        &[50.0; 2],
        "after a backoff",
    );
}

#[test]
fn work_in_one_child_does_not_count_against_a_tenant_in_another() {
    let groups = [
        callers("c0", "a"),
        callers("c1", "a"),
        Callers {
            cost: 5,
            ..callers("c1", "b")
        },
    ];
    let shares = shares(
        &limited(None, None, Style::Sliding),
        [Some(20), Some(180), None],
        &groups,
    );
    assert_near(&shares, &[10.0, 45.0, 45.0], "separate rates");
}

/// The law of placement, for shares.
#[test]
fn random_callers_get_the_same_shares_through_children() {
    for seed in 0..16 {
        let mut random = Random(seed);
        let style = [Style::Sliding, Style::Fixed, Style::TokenBucket][random.below(3) as usize];
        let mut quota = match random.below(3) {
            0 => limited(Some(6 + random.below(10)), None, style),
            max => limited(
                (max == 2).then_some(30),
                Some(150 + random.below(150)),
                style,
            ),
        };
        quota.reserve_percent = 30 * random.below(2);
        let priority = -(random.below(2) as i8);
        let groups = Vec::from_iter(["a", "b", "gold", "light"].into_iter().map(|tenant| {
            let is_light = tenant == "light";
            Callers {
                count: if is_light { 1 } else { 60 },
                pause_ms: if is_light { 700 } else { 0 },
                priority: if is_light { 0 } else { priority },
                cost: 1 + random.below(5),
                run_ms: 60 + random.below(300) as i64,
                ..callers(CHILDREN[random.below(3) as usize], tenant)
            }
        }));
        let flat = Vec::from_iter(groups.iter().map(|it| Callers { quota: "q", ..*it }));
        let [actual, expected] = [groups, flat].map(|groups| shares(&quota, [None; 3], &groups));
        assert_near(&actual, &expected, &format!("seed {seed}"));
    }
}
