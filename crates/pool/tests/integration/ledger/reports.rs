//! Reports by month and day, and when they say that they are incomplete (S153, S154).

use fermata_pool::ledger::Denials;
use fermata_pool::query::HistoryOptions;

use super::*;

#[test]
fn month_reads_the_same_for_13_months_and_then_says_that_it_expired() {
    let mut cluster = cluster_on(LATEST, 1);
    cluster.store(&quota("llm", &[monthly(1 << 30)], &[]));
    for day in 1..=480 {
        cluster.advance_to(noon(day));
        cluster.apply_all(vec![charge("llm", Some("a"), 2), charge("llm", None, 1)]);
        let report = cluster.report("llm", november());
        // From December 2026 to December 2027.
        if (31..=426).contains(&day) {
            let of_tenant = report.tenants[0].1.units_of("tokens");
            assert_eq!(
                (tokens(&report), of_tenant, gaps(&report)),
                (90, 60, vec![]),
                "{day}"
            );
        } else if day > 30 {
            assert!(
                tokens(&report) == 90 || gaps(&report) == [Gap::Expired],
                "{day}"
            );
        }
    }
    assert_eq!(tokens(&cluster.report("llm", november())), 0);
    assert!(cluster.state.memory().ledger_bytes < 20_000);
}

#[test]
fn old_range_that_cuts_a_month_says_so() {
    let mut cluster = cluster_on(LATEST, 1);
    cluster.store(&quota("llm", &[monthly(1 << 30)], &[]));
    for day in 1..=100 {
        cluster.advance_to(noon(day));
        cluster.succeed(charge("llm", Some("a"), 1));
    }
    let options = HistoryOptions {
        month_starts: vec![november().start, november().end],
        ..HistoryOptions::default()
    };
    let report = cluster.report_with("llm", NOVEMBER.plus_s(10 * DAY_S)..cluster.now, &options);
    assert_eq!((tokens(&report), report.since), (70, november().end));
    assert_eq!(gaps(&report), [Gap::Expired]);
}

#[test]
fn days_in_india_end_at_local_midnight() {
    let mut cluster = cluster();
    let (zone, day) = ("Asia/Kolkata", Period::Day);
    cluster.store(&quota("org", &[budget(1_000, Period::Month, zone, 1)], &[]));
    cluster.store(&quota("llm", &[], &["org"]));
    let december = end_of((zone, Period::Month), cluster.now);
    cluster.advance_to(december.plus_us(-600_000_000));
    cluster.succeed(charge("llm", Some("a"), 800));
    cluster.advance_to(december.plus_s(600));
    cluster.succeed(charge("llm", Some("a"), 10));
    assert_eq!(cluster.state.governing_calendar("llm"), Some((zone, 1)));
    let options = HistoryOptions {
        midnights: boundaries((zone, day), cluster.now).collect(),
        ..HistoryOptions::default()
    };
    for name in ["org", "llm"] {
        let report = cluster.report_with(name, december..cluster.now.plus_us(1), &options);
        assert_eq!(
            (tokens(&report), report.since),
            (cluster.spent("org", None), december)
        );
        let since = december.plus_us(-86_400_000_000);
        let both = cluster.report_with(name, since..cluster.now.plus_us(1), &options);
        let points = both
            .points
            .iter()
            .map(|(at, it)| (*at, it.counts.units_of("tokens")));
        assert_eq!(Vec::from_iter(points), [(since, 800), (december, 10)]);
        assert_eq!(both.amounts, [[800, 10]]);
    }
}

#[test]
fn range_that_cuts_a_day_says_when_it_lacks_tenants() {
    let mut cluster = cluster();
    cluster.store(&recording("llm", &[]));
    for hour in 0..3 {
        cluster.advance_to(noon(10).plus_s(hour * 3_600));
        cluster.apply_all(
            (0..30)
                .map(|it| charge("llm", Some(&format!("t{it}")), 1))
                .collect(),
        );
    }
    let read = |since| {
        let range = (since..cluster.now.plus_us(1), Resolution::Hour);
        let history = cluster.state.usage_history(
            "cap:llm",
            range,
            Some(&|_| true),
            &HistoryOptions::default(),
            cluster.now,
        );
        history.map(|it| (tokens(&it), gaps(&it)))
    };
    assert_eq!(read(noon(10)), Some((90, vec![])));
    assert_eq!(
        read(noon(10).plus_s(3_600)),
        Some((60, vec![Gap::LargestOnly]))
    );
}

#[test]
fn denials_count_by_quota_and_tenant() {
    let mut cluster = cluster();
    cluster.store(&recording("org", &[]));
    let mut llm = quota("llm", &[monthly(10)], &["org"]);
    llm.queue = 1;
    cluster.store(&llm);
    cluster.succeed(charge("llm", Some("acme"), 10));
    let mut denials = Denials::default();
    (denials.quota, denials.tenant, denials.count) = ("llm".into(), Some("acme".into()), 97);
    cluster.succeed(Command::CountDenials(vec![denials]));
    for id in ["gives-up", "finds-the-queue-full"] {
        cluster.apply(submit(id, "llm", Some("acme"), 1));
    }
    cluster.apply(Command::Cancel {
        job: "gives-up".into(),
    });
    for name in ["org", "llm"] {
        let report = cluster.report(name, november());
        let counts = [
            &report.total.counts,
            &report.tenants[0].1,
            &report.points[0].1.counts,
        ];
        assert_eq!(counts.map(|it| (it.denials, it.units.len())), [(99, 2); 3]);
        assert_eq!(cluster.state.recent_denials(name, cluster.now), 99);
        assert_eq!(
            cluster.state.recent_denials(name, cluster.now.plus_s(70)),
            0
        );
    }
}

#[test]
fn unused_permits_are_no_failures_from_format_5() {
    for (formats, expected) in [(Formats::of(4), 3), (LATEST, 1)] {
        let mut cluster = cluster_on(formats, 8);
        cluster.store(&quota("llm", &[monthly(1_000)], &[]));
        for (id, code, description) in [("a", 1, "withdrawn"), ("b", 75, ""), ("c", 1, "HTTP 500")]
        {
            cluster.apply(submit(id, "llm", None, 300));
            let (job, attempt) = (Box::<str>::from(id), 1);
            cluster.apply(Command::Started {
                job: job.clone(),
                attempt,
                from: None,
            });
            cluster.apply(Command::Completed {
                job,
                attempt,
                code,
                description: description.into(),
                from: None,
            });
        }

        assert_eq!(
            cluster.state.usage_totals("cap:llm").unwrap().failures,
            expected
        );
    }
}
