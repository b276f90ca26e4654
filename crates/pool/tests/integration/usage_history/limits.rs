//! The history stays bounded, and keeps what matters (S104).

use super::*;
use crate::quotas::harness;
use fermata_pool::query::HistoryOptions;
use fermata_pool::quota::Take;
use fermata_pool::series::{OTHER_SERIES_MAX, TENANTS_KEPT_MAX, TENANTS_TRACKED_MAX};
use fermata_pool::snapshot::Row;

/// The numbers of series, closed points and tracked tenants.
fn rows(cluster: &mut Cluster) -> [usize; 3] {
    let mut rows = [0; 3];
    cluster.state.begin_walk().expect("no snapshot in progress");
    while cluster.state.walk(100, &mut |row| match row {
        Row::Series(..) => rows[0] += 1,
        Row::SeriesPoint(..) => rows[1] += 1,
        Row::SeriesTenant(..) => rows[2] += 1,
        _ => {}
    }) {}
    rows
}

/// Adds enough jobs that debug builds stop checking the whole state after each command.
fn large_cluster() -> Cluster {
    let mut cluster = cluster(None);
    cluster.apply_all((0..65).map(|it| job(&format!("j{it}")).submit()).collect());
    cluster
}

fn take(key: &str) -> Command {
    let limit = harness::rate(key, 9, 1, Style::Fixed);
    Command::Take(Box::new(Take { limit, cost: 1 }))
}

#[test]
fn large_tenant_is_found_after_thousands_of_small_ones() {
    let mut cluster = large_cluster();
    let small = |number: u64, tokens| charge(Some(&format!("t{number}")), tokens);
    cluster.apply_all((0..2_000).map(|it| small(it, 30)).collect());
    // Each of its charges is smaller than those of the early tenants.
    for round in 20..60 {
        let mut commands = Vec::from_iter((0..100).map(|it| small(100 * round + it, 1)));
        commands.push(charge(Some("late"), 10));
        cluster.apply_all(commands);
    }
    assert!(rows(&mut cluster)[2] <= 2 * 4 * TENANTS_TRACKED_MAX as usize);
    cluster.now = minute(60);
    cluster.apply_all(Vec::new());
    assert_eq!(rows(&mut cluster), [1, 2, 0]);
    // With later activity, the range is only part of a day, so the daily totals do not apply.
    cluster.apply(charge(None, 1));
    for resolution in [Resolution::Minute, Resolution::Hour] {
        let range = (minute(0)..minute(60), resolution);
        let history = cluster
            .state
            .usage_history(
                "cap:q",
                range,
                Some(&|_| true),
                &HistoryOptions::default(),
                cluster.now,
            )
            .unwrap();
        assert_eq!(history.tenants.len(), TENANTS_KEPT_MAX);
        let (name, counts) = &history.tenants[0];
        assert_eq!((&**name, counts.units_of("tokens")), ("late", 400));
        let named: u64 = history
            .tenants
            .iter()
            .map(|(_, it)| it.units_of("tokens"))
            .sum();
        assert_eq!(named + history.other.units_of("tokens"), 64_400);
    }
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

#[test]
fn idle_pools_give_way_but_quotas_and_pools_with_jobs_do_not() {
    let mut cluster = large_cluster();
    cluster.define("busy", Vec::new());
    cluster.apply(job("long").of("busy").submit());
    cluster.apply_all(
        (0..OTHER_SERIES_MAX)
            .map(|it| take(&format!("k{it}")))
            .collect(),
    );
    let starts = |cluster: &Cluster, scope| {
        history(cluster, scope, Resolution::Hour).map(|it| it.total.counts.starts)
    };
    cluster.now = minute(5);
    cluster.apply(take("new"));
    assert_eq!(starts(&cluster, "rate:new"), None);

    cluster.now = minute(90);
    cluster.apply(take("new"));
    assert_eq!(starts(&cluster, "rate:new"), Some(1));
    assert_eq!(starts(&cluster, "rate:k0"), None);
    for kept in ["cap:q", "event:busy", "rate:k1"] {
        assert!(starts(&cluster, kept).is_some(), "{kept}");
    }
    assert_eq!(rows(&mut cluster)[0], OTHER_SERIES_MAX + 1);
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}

#[test]
fn minutes_expire_after_a_day_and_hours_after_35_days() {
    let mut cluster = cluster(None);
    cluster.apply_all(vec![charge(Some("a"), 5), take("k")]);
    let day = 24 * 60;
    for (at, starts, expected_rows) in [
        (day, [1, 1], [2, 4, 0]),
        (day + 1, [0, 1], [2, 2, 0]),
        (35 * day + 59, [0, 1], [2, 2, 0]),
        (35 * day + 60, [0, 0], [1, 0, 0]),
    ] {
        cluster.now = minute(at);
        let read = [Resolution::Minute, Resolution::Hour].map(|it| of_quota(&cluster, it));
        assert_eq!(read[0].points.len(), 1_441);
        let sum = |it: UsageHistory| it.points.iter().map(|it| it.1.counts.starts).sum::<u64>();
        assert_eq!(read.map(sum), starts, "{at}");
        cluster.apply_all(Vec::new());
        assert_eq!(rows(&mut cluster), expected_rows, "{at}");
    }
}
