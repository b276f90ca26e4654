//! Local days, each tenant's daily totals, and changes of period on format 4 (S129, S130).

use fermata_pool::named_quota::{Period, ZoneCalendar};
use fermata_pool::query::HistoryOptions;
use fermata_pool::snapshot::Row;

use super::*;
use crate::quotas::harness::Formats;

/// In a zone that is 5:30 ahead of UTC. The month begins with day 0.
fn midnight(day: u64) -> Instant {
    BEGIN.plus_s(day * 86_400 + 66_600)
}

fn put_period(period: Period, today: u64) -> Command {
    let mut quota = Box::new(Quota::new("q"));
    quota.rates = vec![QuotaRate::new(
        "tokens",
        1_000_000,
        Length::Period {
            period,
            time_zone: "zone".into(),
        },
    )];
    quota.per_tenant.rates = quota.rates.clone();
    let calendars = vec![
        ZoneCalendar::new("zone", Period::Day, (today + 1..60).map(midnight).collect()),
        ZoneCalendar::new("zone", Period::Month, vec![midnight(30), midnight(60)]),
    ];
    let start = midnight(if period == Period::Day { today } else { 0 });
    Command::PutQuota {
        quota,
        if_revision: None,
        calendars,
    }
    .with(vec![Attribute::PeriodStarts(vec![start; 2])])
}

fn cluster_with(period: Period) -> Cluster {
    let mut cluster = Cluster::new(Formats::of(4));
    cluster.now = midnight(0);
    cluster.apply(put_period(period, 0));
    cluster
}

fn read(cluster: &Cluster, days: std::ops::Range<u64>, resolution: Resolution) -> UsageHistory {
    let mut options = HistoryOptions::default();
    (options.midnights, options.tenants_max) = ((0..60).map(midnight).collect(), Some(20_000));
    let range = (midnight(days.start)..midnight(days.end), resolution);
    cluster
        .state
        .usage_history("cap:q", range, Some(&|_| true), &options, cluster.now)
        .expect("a history")
}

#[test]
fn changed_period_starts_with_what_was_used_in_it() {
    for (from, to, expected) in [
        (Period::Month, Period::Day, [37, 37, 0]),
        (Period::Day, Period::Month, [637, 237, 400]),
    ] {
        let mut cluster = cluster_with(from);
        cluster.apply_all(vec![charge(Some("a"), 200), charge(Some("b"), 400)]);
        cluster.now = midnight(1).plus_s(7_200);
        cluster.apply_all(vec![charge(Some("a"), 30), submit("unconfirmed", "a", 7)]);
        cluster.apply(put_period(to, 1));
        cluster.restart();
        let used = [None, Some("a"), Some("b")].map(|tenant| {
            cluster
                .state
                .quota_usage("q", tenant, cluster.now)
                .unwrap()
                .rates[0]
                .used
        });
        assert_eq!(used, expected);
    }
}

#[test]
fn days_and_tenants_give_the_same_totals() {
    let mut cluster = cluster_with(Period::Month);
    for day in 0..3 {
        cluster.now = midnight(day).plus_s(60);
        cluster.apply_all(
            (0..60)
                .map(|tenant| charge(Some(&format!("t{tenant}")), day + 1))
                .collect(),
        );
        if day == 1 {
            cluster.apply(submit("late", "t59", 100));
            confirm(&mut cluster, "late");
        }
    }
    complete(&mut cluster, "late", 0, actual(10));
    for resolution in [Resolution::Hour, Resolution::Day] {
        let history = read(&cluster, 0..2, resolution);
        assert_eq!(history.total.counts.units_of("tokens"), 190);
        assert_eq!(
            (history.tenants.len(), history.other.units_of("tokens")),
            (60, 0)
        );
    }
    assert_eq!(read(&cluster, 0..3, Resolution::Day).amounts[0], [1, 12, 3]);
}

#[test]
fn daily_totals_are_bounded_and_expire() {
    let mut cluster = cluster_with(Period::Month);
    cluster.fill("q", 0..10_100);
    cluster.now = midnight(1);
    cluster.apply(charge(None, 1));
    assert!((10_000..=10_020).contains(&read(&cluster, 0..1, Resolution::Day).tenants.len()));
    cluster.now = midnight(37);
    for _ in 0..6 {
        cluster.apply_all(Vec::new());
    }
    cluster.state.begin_walk().unwrap();
    while cluster.state.walk(100, &mut |row| {
        assert!(!matches!(row, Row::UsageDay(..) | Row::DailyTotal(..)));
    }) {}
}

#[test]
fn day_of_the_upgrade_keeps_the_earlier_usage() {
    for formats in [Formats::of(4), LATEST] {
        let mut cluster = Cluster::new(Formats::of(3));
        cluster.apply_all(vec![
            put_quota(None, &[rate("tokens", 99, 60, Style::Fixed)]),
            charge(Some("a"), 5),
        ]);
        cluster.now = cluster.now.plus_s(3_600);
        cluster.apply(charge(Some("a"), 1));
        cluster.upgrade(formats);
        cluster.apply(charge(Some("a"), 2));
        let tenants = of_quota(&cluster, Resolution::Hour).tenants;
        assert_eq!(tenants[0].1.units_of("tokens"), 8, "{formats:?}");
    }
}
