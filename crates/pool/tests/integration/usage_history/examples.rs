//! What each number of the history means (S102, S103).

use super::*;
use crate::quotas::harness::Formats;
use crate::quotas::harness::{FORMATS, bucket, slots};
use fermata_pool::command::Override;
use fermata_pool::limits::JobLimit;
use fermata_pool::named_quota::{Period, ZoneCalendar};
use fermata_pool::query::HistoryOptions;
use fermata_pool::quota::Throttle;

/// The peak of the first rate, and its limit.
fn peak(figures: &Figures) -> (u64, u64) {
    let first = &figures.peaks.rates[0];
    (first.used, first.limit)
}

#[test]
fn start_that_a_takeover_refunds_counts_once() {
    let mut cluster = cluster(None);
    cluster.apply(submit("j", "a", 100));
    cluster.apply(Command::Takeover);
    assert_eq!(attempt(&cluster, "j"), 2);
    assert_eq!(by_minute(&cluster, |it| it.counts.starts), [0]);
    confirm(&mut cluster, "j");
    confirm(&mut cluster, "j");
    let counts = of_quota(&cluster, Resolution::Hour).total.counts;
    assert_eq!((counts.starts, counts.units_of("tokens")), (1, 100));
    assert_eq!(counts.units_of("requests"), 1);
}

#[test]
fn actual_cost_replaces_the_estimate_in_the_period_of_the_start() {
    let mut cluster = cluster(None);
    cluster.apply(submit("j", "a", 100));
    confirm(&mut cluster, "j");
    cluster.now = minute(61);
    complete(&mut cluster, "j", 0, actual(30));
    complete(&mut cluster, "j", 0, actual(30));
    for resolution in [Resolution::Minute, Resolution::Hour] {
        let history = of_quota(&cluster, resolution);
        assert_eq!(history.points[0].1.counts.units_of("tokens"), 30);
        assert_eq!(history.total.counts.units_of("tokens"), 30);
        assert_eq!(history.tenants[0].1.units_of("tokens"), 30);
    }
    // The counter never falls: it waits for later costs to make up for the refund.
    for expected in [100, 130] {
        cluster.apply(charge(None, 50));
        let totals = cluster.state.usage_totals("cap:q").expect("totals");
        assert_eq!(totals.units().next(), Some(("tokens", expected)));
    }
}

#[test]
fn reservation_in_one_rate_is_not_usage() {
    let with_reservation = |tokens| [costs("cap:q", 900), costs("tokens", tokens)].concat();
    for (format, expected) in [(3, [900, 900]), (4, [100, 30])] {
        let mut cluster = Cluster::new(Formats::of(format));
        cluster.apply(put_quota(None, &[rate("tokens", 1_000, 600, Style::Fixed)]));
        let job = job("j").with([Limit::quota("q")]).cost("cap:q", 900);
        cluster.apply(job.cost("tokens", 100).submit());
        confirm(&mut cluster, "j");
        let tokens =
            |cluster: &Cluster| by_minute(cluster, |figures| figures.counts.units_of("tokens"))[0];
        let estimated = tokens(&cluster);
        let report = vec![Attribute::Costs(with_reservation(30))];
        complete(&mut cluster, "j", 0, report);
        assert_eq!([estimated, tokens(&cluster)], expected, "format {format}");
        assert_eq!(by_minute(&cluster, peak), [(900, 1_000)]);
    }
}

#[test]
fn quiet_minutes_keep_their_backlog_and_usage() {
    let mut cluster = cluster(Some(1));
    for id in ["running", "second", "third"] {
        cluster.apply(submit(id, "a", 400));
    }
    confirm(&mut cluster, "running");
    let levels = |it: &Figures| (it.peaks.running, it.peaks.queued, peak(it).0);
    let mut expected = [[(1, 2, 400); 10], [(1, 2, 0); 10]].concat();
    cluster.now = minute(19);
    assert_eq!(by_minute(&cluster, levels), expected);

    cluster.now = minute(20);
    complete(&mut cluster, "running", 0, Vec::new());
    confirm(&mut cluster, "second");
    cluster.now = minute(21);
    expected.extend([(1, 2, 400), (1, 1, 400)]);
    assert_eq!(by_minute(&cluster, levels), expected);
    let counts = of_quota(&cluster, Resolution::Minute).total.counts;
    assert_eq!([counts.wait_us, counts.wait_max_us], [1_200_000_000; 2]);

    // A range that ends in a quiet stretch reads the same.
    let range = (minute(5)..minute(6), Resolution::Minute);
    let part = cluster.state.usage_history(
        "cap:q",
        range,
        None,
        &HistoryOptions::default(),
        cluster.now,
    );
    assert_eq!(levels(&part.expect("a history").total), (1, 2, 400));
}

#[test]
fn quiet_token_bucket_refills() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_quota(
        None,
        &[rate("tokens", 400, 240, Style::TokenBucket)],
    ));
    cluster.apply(charge(None, 300));
    cluster.now = minute(4);
    assert_eq!(by_minute(&cluster, |it| peak(it).0), [300, 200, 100, 0, 0]);
}

#[test]
fn peak_is_measured_against_the_limit_of_its_time() {
    let mut cluster = cluster(None);
    cluster.apply(charge(None, 300));
    for (at, count) in [(1, 400), (3, 0)] {
        cluster.now = minute(at);
        cluster.apply(Command::PutOverride {
            scope: "cap:q".into(),
            sizes: Override {
                count: Some(count),
                expires_at: Some(minute(at).plus_s(30)),
                ..Override::default()
            },
        });
        cluster.tick();
    }
    cluster.now = minute(4);
    cluster.apply(Command::Reset {
        scope: "cap:q".into(),
    });
    cluster.now = minute(5);
    let usual = (300, 1_000);
    let expected = [usual, (300, 400), usual, usual, usual, (0, 1_000)];
    assert_eq!(by_minute(&cluster, peak), expected);
    assert_eq!(peak(&of_quota(&cluster, Resolution::Day).total), (300, 400));
}

#[test]
fn edits_and_deletion_leave_earlier_periods_as_they_were() {
    let mut cluster = cluster(None);
    cluster.apply(charge(Some("a"), 700));
    let before = by_minute(&cluster, Figures::clone);
    // The pool's window ID passes to the new first rate.
    cluster.now = minute(1);
    let rates = [
        rate("requests", 5, 60, Style::Fixed),
        rate("tokens", 2_000, 600, Style::Fixed),
    ];
    cluster.apply(put_quota(None, &rates));
    cluster.now = minute(3);
    cluster.apply(Command::DeleteQuota {
        quota: "q".into(),
        if_revision: None,
    });
    cluster.now = minute(4);
    let points = by_minute(&cluster, Figures::clone);
    assert_eq!(points[..1], before);
    let rates = points[2].peaks.rates.iter();
    let rates = Vec::from_iter(rates.map(|it| (&*it.unit, it.used, it.limit)));
    assert_eq!(rates, [("requests", 0, 5), ("tokens", 700, 2_000)]);
    assert_eq!(points[4], Figures::default());
}

#[test]
fn pools_and_buckets_count_their_own_costs_and_throttles() {
    let mut cluster = Cluster::new(LATEST);
    let mut limits = slots(JobLimit::default());
    limits.push(bucket("k", 10, 60, Style::Fixed));
    cluster.define("e", limits);
    for id in ["failed", "throttled", "cancelled"] {
        cluster.apply(job(id).of("e").cost("rate:k", 4).submit());
    }
    cluster.apply(job("own-pool").submit());
    cluster.apply(Command::Cancel {
        job: "cancelled".into(),
    });
    confirm(&mut cluster, "failed");
    confirm(&mut cluster, "throttled");
    complete(&mut cluster, "failed", 1, Vec::new());
    let throttle = Throttle {
        retry_after_s: 5,
        window: None,
    };
    complete(
        &mut cluster,
        "throttled",
        0,
        vec![Attribute::Throttle(throttle)],
    );

    let total = |scope| {
        history(&cluster, scope, Resolution::Minute)
            .expect("a history")
            .total
    };
    let sums = |scope| {
        let it = total(scope).counts;
        [
            it.starts,
            it.units_of("units"),
            it.failures,
            it.throttles,
            it.backoffs,
        ]
    };
    assert_eq!(sums("event:e"), [2, 2, 1, 1, 1]);
    assert_eq!(sums("rate:k"), [2, 8, 0, 1, 1]);
    assert_eq!(peak(&total("rate:k")), (8, 10));
    assert!(cluster.state.recorded_scopes().eq(["event:e", "rate:k"]));
}

#[test]
fn denied_permit_is_not_a_failure() {
    let mut cluster = cluster(None);
    cluster.apply(submit("first", "a", 1_000));
    for (id, timeout_s) in [("rejected", 0), ("timed-out", 5)] {
        let job = job(id).with([Limit::quota("q")]).0;
        cluster
            .apply(Command::Submit(Box::new(job)).with(vec![Attribute::QueueTimeout(timeout_s)]));
    }
    cluster.tick();
    let counts = of_quota(&cluster, Resolution::Minute).total.counts;
    assert_eq!(
        (counts.throttles, counts.denials, counts.failures),
        (2, 2, 0)
    );
}

#[test]
fn history_begins_with_the_backlog_when_the_format_rises() {
    let mut cluster = Cluster::new(FORMATS[0]);
    let mutex = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    cluster.define("e", slots(mutex));
    for id in ["running", "waiting"] {
        cluster.apply(job(id).of("e").submit());
    }
    confirm(&mut cluster, "running");
    assert_eq!(history(&cluster, "event:e", Resolution::Minute), None);
    cluster.now = minute(5);
    cluster.upgrade(LATEST);
    cluster.now = minute(7);
    let history = history(&cluster, "event:e", Resolution::Minute).expect("a history");
    assert_eq!(history.recorded_since, minute(5));
    let points = history.points.iter();
    assert!(points.map(|(_, it)| it.peaks.queued).eq([1; 3]));
    assert_eq!(history.total.counts.starts, 0);
}

#[test]
fn calendar_rate_runs_out_at_the_recent_pace() {
    let hour = |number: u64| minute(60 * number);
    let mut quota = Box::new(Quota::new("q"));
    let length = Length::Period {
        period: Period::Day,
        time_zone: "UTC".into(),
    };
    quota.rates = vec![QuotaRate::new("tokens", 1_000, length)];
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(Command::PutQuota {
        quota,
        if_revision: None,
        calendars: vec![ZoneCalendar::new(
            "UTC",
            Period::Day,
            vec![hour(24), hour(48)],
        )],
    });
    let runs_out = |cluster: &Cluster, at| {
        let usage = cluster.state.quota_usage("q", None, at).expect("a quota");
        cluster.state.runs_out_at("q", &usage.rates[0], at)
    };
    let mut spend = |at, tokens| {
        cluster.now = hour(at);
        cluster.apply(charge(None, tokens));
        [0, 1, 3].map(|later| runs_out(&cluster, hour(at + later)))
    };
    assert_eq!(spend(0, 100), [None; 3], "a tenth is too little evidence");
    assert_eq!(
        spend(5, 150),
        [Some(hour(10)), Some(hour(11)), None],
        "the pace has fallen"
    );
    assert_eq!(
        spend(22, 750),
        [Some(hour(22)), Some(hour(23)), None],
        "it has reset"
    );
}
