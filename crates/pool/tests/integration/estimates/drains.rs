//! Estimates are within 20% of what then happens, and tell a burst from a lasting inflow.

use super::run::{Run, STYLES};
use crate::quotas::harness::{BEGIN, bucket, job, slots};
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::named_quota::{Length, Period, Quota, QuotaRate, ZoneCalendar};
use fermata_pool::outlook::Drain;
use fermata_pool::time::Boundaries;

/// Adds `jobs` submissions every `period_ms`, for `periods` periods.
fn inflow(run: &mut Run, cost: u64, (jobs, period_ms, periods): (u64, u64, u64)) {
    for period in 1..=periods {
        for number in 0..jobs {
            // Real arrivals are not punctual.
            let ms = period * period_ms + period * 37 % 200;
            run.at_ms(ms, run.job(&format!("n{period}-{number}"), cost));
        }
    }
}

#[test]
fn burst_drains_as_estimated_seconds_later() {
    type Cost = fn(u64) -> u64;
    let cases: [(&str, u64, u64, Cost); 6] = [
        ("starts", 10, 10, |_| 1),
        ("ten an hour", 10, 3_600, |_| 1),
        ("twenty a day", 20, 86_400, |_| 1),
        ("costs", 30_000, 60, |_| 3_000),
        ("costs that waste 40%", 10_000, 10, |_| 6_000),
        ("mixed costs", 10_000, 10, |it| 500 + it * 7_919 % 4_000),
    ];
    for (name, count, per_seconds, cost) in cases {
        for style in STYLES {
            for new in [Run::with_bucket, Run::with_quota] {
                let mut run = new(count, per_seconds, style);
                run.burst(150, cost);
                run.until_s(3);
                assert_eq!(run.flow().arrivals_per_s, 0.0);
                run.assert_drains_as_estimated(&["j75", "j149"], &format!("{name}, {style:?}"));
            }
        }
    }
}

#[test]
fn calendar_budget_drains_as_estimated() {
    let mut quota = Quota::new("q");
    let (period, time_zone) = (Period::Day, "UTC".into());
    let length = Length::Period { period, time_zone };
    quota.rates.push(QuotaRate::new("tokens", 1_000, length));
    let days = (1..40).map(|day| BEGIN.plus_s(day * 86_400));
    let calendar = ZoneCalendar::new("UTC", period, days.collect());
    let mut run = Run::governed_by(quota, vec![calendar]);
    run.burst(150, |_| 100);
    run.until_s(3);
    assert_eq!(run.earliest("j35"), BEGIN.plus_s(3 * 86_400));
    run.assert_drains_as_estimated(&["j15", "j149"], "a daily budget");
}

#[test]
fn steady_arrivals_delay_the_drain() {
    for style in STYLES {
        for (cost, period_ms, asked_s) in [(1, 2_000, 20), (3_000, 2_000, 120), (1, 1_430, 60)] {
            let mut run = Run::with_quota(10 * cost, 10, style);
            run.burst(200, |_| cost);
            inflow(&mut run, cost, (1, period_ms, 600));
            run.until_s(asked_s);
            let flow = run.flow();
            let ratio = flow.arrivals_per_s * period_ms as f64 / 1_000.0;
            assert!((0.9..1.1).contains(&ratio), "{flow:?}");
            assert!((0.8..1.2).contains(&flow.starts_per_s), "{flow:?}");
            let case = format!("every {period_ms} ms, {style:?}");
            run.assert_drains_as_estimated(&["j199"], &case);
        }
    }
}

#[test]
fn inflow_above_the_rate_is_not_draining() {
    for style in STYLES {
        for (per_seconds, arrivals, asked_s) in [
            (10, (2, 1_000, 100), [10, 30, 90]),
            // Like cron, and asked at every phase of it.
            (10, (80, 60_000, 8), [185, 290, 470]),
            (3_600, (15, 3_600_000, 8), [11_000, 17_000, 28_000]),
        ] {
            let mut run = Run::with_bucket(10, per_seconds, style);
            run.burst(100, |_| 1);
            inflow(&mut run, 1, arrivals);
            for seconds in asked_s {
                run.until_s(seconds);
                let flow = run.flow();
                assert_eq!(flow.drain, Some(Drain::Never), "{seconds} s: {flow:?}");
            }
        }
    }
}

#[test]
fn long_burst_stops_counting_when_it_ends() {
    for has_trickle in [false, true] {
        let mut run = Run::with_bucket(10, 10, Style::TokenBucket);
        for number in 0..400 {
            run.at_ms(60_000 + number * 50, run.job(&format!("j{number}"), 1));
        }
        inflow(&mut run, 1, (u64::from(has_trickle), 3_000, 300));
        run.until_s(70);
        assert_eq!(run.flow().drain, Some(Drain::Never));
        run.until_s(if has_trickle { 95 } else { 83 });
        run.assert_drains_as_estimated(&["j399"], "after a burst of 20 s");
    }
}

#[test]
fn estimate_counts_the_shares_of_other_tenants() {
    for style in STYLES {
        let mut run = Run::with_quota(2_000, 10, style);
        for (tenant, jobs, cost) in [("a", 200, 100), ("b", 60, 400)] {
            for number in 0..jobs {
                let job = run.job(&format!("{tenant}{number}"), cost);
                run.at_ms(0, job.tenant(tenant));
            }
        }
        // More than are read one by one.
        for number in 0..80 {
            let tenant = format!("small{number}");
            run.at_ms(0, run.job(&tenant, 100).tenant(&tenant));
        }
        run.until_s(3);
        let (state, now) = (&run.cluster.state, run.cluster.now);
        let outlook = state.job_outlook("b30", now, &Boundaries::utc);
        let (_, tenant) = outlook.and_then(|it| it.turn).expect("another turn");
        assert!(tenant.is_some_and(|it| it != "b"), "{tenant:?}");
        run.assert_drains_as_estimated(&["a100", "a199", "b30", "b59"], &format!("{style:?}"));
    }
}

#[test]
fn estimate_counts_tenants_that_keep_arriving() {
    let mut run = Run::with_quota(10, 10, Style::TokenBucket);
    for number in 0..200 {
        run.at_ms(0, run.job(&format!("a{number}"), 1).tenant("a"));
    }
    for number in 1..300 {
        let tenant = format!("small{number}");
        run.at_ms(number * 2_000, run.job(&tenant, 1).tenant(&tenant));
    }
    run.until_s(40);
    run.assert_drains_as_estimated(&["a199"], "a new tenant every 2 s");
}

#[test]
fn estimate_counts_other_pools_of_a_bucket() {
    let mut run = Run::with_bucket(10, 10, Style::Sliding);
    let limits = vec![bucket("k", 10, 10, Style::Sliding)];
    run.cluster.define("other", limits);
    for number in 0..100 {
        run.at_ms(0, job(&format!("o{number}")).of("other"));
        run.at_ms(0, run.job(&format!("j{number}"), 1));
    }
    run.until_s(3);
    let (state, now) = (&run.cluster.state, run.cluster.now);
    let of_bucket = state.flow("rate:k", now, &Boundaries::utc);
    assert_eq!(of_bucket.and_then(|it| it.drain), run.flow().drain);
    run.assert_drains_as_estimated(&["j50", "j99"], "two pools");
}

#[test]
fn slot_limited_pool_drains_at_its_pace() {
    for (job_s, arrivals) in [(10, 0), (10, 1), (600, 0)] {
        let mut run = Run::with_limits(slots(JobLimit {
            amount: 4,
            ..JobLimit::default()
        }));
        run.job_s = Some(job_s);
        run.burst(120, |_| 1);
        inflow(&mut run, 1, (arrivals, 5_000, 200));
        run.until_s(5);
        assert_eq!(run.flow().drain, Some(Drain::Unknown));
        run.until_s(job_s * 9 / 2);
        run.assert_drains_as_estimated(&["j119"], &format!("jobs of {job_s} s"));
    }
}

#[test]
fn jobs_that_disagree_on_limits_have_no_estimate() {
    let rate = |rate| {
        slots(JobLimit {
            cap_key: Some("crm".into()),
            rate,
            window: Some(60),
            ..JobLimit::default()
        })
    };
    let shared = |count| vec![bucket("k", count, 60, Style::Fixed)];
    for (pool, slow, fast) in [
        ("cap:crm", rate(2), rate(20)),
        ("event:e", shared(2), shared(20)),
    ] {
        let mut run = Run::with_limits(slow);
        run.pool = pool;
        run.cluster.define("fast", fast);
        run.burst(6, |_| 1);
        run.until_s(1);
        assert!(matches!(run.flow().drain, Some(Drain::At(_))), "{pool}");
        for number in 0..30 {
            run.at_ms(2_000, job(&format!("f{number}")).of("fast"));
        }
        run.until_s(3);
        assert_eq!(run.flow().drain, Some(Drain::Unknown), "{pool}");
        let (state, now) = (&run.cluster.state, run.cluster.now);
        let outlook = state.job_outlook("f29", now, &Boundaries::utc);
        assert_eq!(outlook.map(|it| it.starts_at), Some(None), "{pool}");
    }
}

#[test]
fn start_rates_at_a_shared_bucket_are_observed() {
    let mut run = Run::with_bucket(30, 60, Style::Sliding);
    let limits = vec![bucket("k", 30, 60, Style::Sliding)];
    run.cluster.define("other", limits);
    for number in 0..30 {
        run.at_ms(number * 1_000, job(&format!("o{number}")).of("other"));
    }
    for number in 0..10 {
        run.at_ms(40_000, run.job(&format!("j{number}"), 1));
    }
    run.until_s(45);
    assert_eq!(run.flow().starts_per_s, 0.0, "none of its jobs has started");
    let (state, now) = (&run.cluster.state, run.cluster.now);
    let flow = state.flow("rate:k", now, &Boundaries::utc).expect("a flow");
    assert!(
        (24.0..=30.0).contains(&(flow.starts_per_s * 60.0)),
        "{flow:?}"
    );
}
