//! Refusals and readings slow the quota that made the call (S157–S159).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{
    Length, Quota, QuotaOverride, QuotaRate, QuotaReset, VendorReading, VendorRefusal,
};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::outlook::Stall;
use fermata_pool::quota::Throttle;

use super::callers::{BACKLOG, Callers, assign, completion, gold, permit, put, run};
use super::harness::{BEGIN, Cluster, Formats, LATEST};
use crate::many_tenants::rows::Random;

const CALLERS: Callers = Callers {
    count: 20,
    ..BACKLOG
};

fn per_minute(count: u64) -> Quota {
    let (mut quota, style, burst) = (Quota::new("q"), Style::Sliding, None);
    quota.rates = vec![QuotaRate::new(
        "tokens",
        count,
        Length::Seconds {
            per_seconds: 60,
            style,
            burst,
        },
    )];
    quota
}

fn following(count: u64) -> Quota {
    let mut quota = per_minute(count);
    quota.options.follow_vendor = true;
    quota
}

fn child(name: &str) -> Quota {
    let mut quota = Quota::new(name);
    quota.options.parents = vec!["q".into()];
    quota
}

fn cluster(quotas: &[Quota]) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(quotas.iter().map(put).collect());
    cluster
}

fn refused(is_repeat: bool, retry_after_s: Option<u64>) -> Attribute {
    let mut refusal = VendorRefusal::default();
    (refusal.is_repeat, refusal.retry_after_s) = (is_repeat, retry_after_s);
    Attribute::Refused(refusal)
}

fn throttle(retry_after_s: u64) -> Attribute {
    Attribute::Throttle(Throttle {
        retry_after_s,
        window: None,
    })
}

fn reading(limit: u64, remaining: u64, reset_ms: u64, per_seconds: u64) -> Attribute {
    let mut reading = VendorReading::default();
    (reading.unit, reading.limit, reading.remaining) = ("tokens".into(), limit, Some(remaining));
    (reading.reset_ms, reading.per_seconds) = (Some(reset_ms), Some(per_seconds));
    Attribute::Vendor(vec![reading])
}

impl Cluster {
    /// Waits for a permit, and completes it.
    fn call(&mut self, quota: &str, report: &[Attribute]) {
        self.now = self.now.plus_us(1_000);
        let id = self.now.us().to_string();
        self.apply(permit(&id, (quota, ""), 1, 0));
        while !self.starts.contains(&id) {
            self.tick();
        }
        self.apply(completion(self, &id).with(report.to_vec()));
    }

    fn is_slowed(&self, quota: &str) -> bool {
        self.state.slowed_until(quota, self.now).is_some()
    }

    fn paced_count(&self) -> Option<u64> {
        Some(self.state.vendor_limit("cap:q", self.now)?.count)
    }
}

/// The calls served a minute and the percentage refused, in the second and third minute.
fn load(quota: Quota, mut accepts: impl FnMut(i64) -> bool) -> (u64, u64) {
    let (mut served, mut all) = (0, 0);
    run(&mut cluster(&[quota]), &[CALLERS], (0, 36), |ms| {
        let is_served = accepts(ms);
        served += u64::from(is_served && ms >= 60_000);
        all += u64::from(ms >= 60_000);
        Vec::from_iter((!is_served).then(|| refused(false, None)))
    });
    println!("{served} of {all}");
    (served / 2, (all - served) * 100 / all)
}

/// nginx's `limit_req` with a burst of 10.
fn leaky_bucket(per_minute: i64) -> impl FnMut(i64) -> bool {
    let (mut empty_at_ms, gap_ms) = (0, 60_000 / per_minute);
    move |ms| {
        let has_room = empty_at_ms - ms <= 10 * gap_ms;
        empty_at_ms = empty_at_ms.max(ms) + gap_ms * i64::from(has_room);
        has_room
    }
}

#[test]
fn published_rate_is_spread_after_a_burst_is_refused() {
    for quota in [per_minute(300), following(300)] {
        let (served, refused_percent) = load(quota, leaky_bucket(300));
        assert!(served >= 280 && refused_percent == 0);
    }
}

/// nginx's plain `limit_req`, which calls reach after a delay of up to 8 ms.
#[test]
fn published_rate_works_without_bursts() {
    for quota in [per_minute(300), following(300)] {
        let (mut random, mut opens_at_ms) = (Random(1), 0);
        let (served, refused_percent) = load(quota, |ms| {
            let arrives_at_ms = ms + random.below(9).cast_signed();
            let is_served = arrives_at_ms >= opens_at_ms;
            if is_served {
                opens_at_ms = arrives_at_ms + 200;
            }
            is_served
        });
        assert!(served >= 280 && refused_percent == 0);
    }
}

#[test]
fn refusals_find_a_lower_limit() {
    let results = [per_minute(300), Quota::new("q"), following(300)]
        .map(|quota| load(quota, leaky_bucket(150)));
    for ((served, refused_percent), percent_max) in results.into_iter().zip([12, 12, 2]) {
        assert!(
            served >= 127 && refused_percent <= percent_max,
            "{results:?}"
        );
    }
}

#[test]
fn outage_and_noise_leave_the_rate_as_it_is() {
    for outage in [0..10_000, 0..45_000, 50_000..59_000, 40_000..59_000] {
        let mut accepts = leaky_bucket(300);
        assert!(
            load(per_minute(300), |ms| !outage.contains(&ms) && accepts(ms)).0 >= 270,
            "{outage:?}"
        );
    }
    let mut calls = 0;
    let one_in_20 = |_| {
        calls += 1;
        calls % 20 != 0
    };
    assert!(load(per_minute(300), one_in_20).0 >= 270);
}

#[test]
fn repeats_of_one_call_slow_nothing() {
    let mut cluster = cluster(&[following(300)]);
    for attempt in 0..20 {
        cluster.call("q", &[refused(attempt > 0, Some(7_200))]);
    }
    assert!(!cluster.is_slowed("q"));
    assert_eq!(cluster.now, BEGIN.plus_us(20_000));
}

#[test]
fn requeued_job_counts_as_one_call() {
    let mut cluster = cluster(&[following(300)]);
    cluster.apply(permit("a", ("q", ""), 1, 0));
    for _ in 0..5 {
        cluster.apply(completion(&cluster, "a").with(vec![throttle(1)]));
        cluster.tick();
    }
    assert_eq!(cluster.paced_count(), None);
    cluster.call("q", &[throttle(1)]);
    assert_eq!(cluster.paced_count(), Some(285));
}

#[test]
fn starts_are_spread_after_a_pause() {
    for (quota, gap_ms) in [
        (per_minute(300), 200),
        (per_minute(10), 1_000),
        (Quota::new("q"), 20),
    ] {
        let (mut cluster, mut times) = (cluster(&[quota]), Vec::new());
        run(
            &mut cluster,
            &[Callers {
                count: 1,
                ..CALLERS
            }],
            (0, 2),
            |ms| {
                times.push(ms);
                if ms == 0 {
                    vec![throttle(2), refused(false, None)]
                } else {
                    Vec::new()
                }
            },
        );
        assert_eq!((times[1], times[8] - times[7]), (2_010, gap_ms));
        cluster.now = BEGIN.plus_s(13);
        assert!(!cluster.is_slowed("q"));
    }
}

#[test]
fn long_delay_pauses_once_the_next_call_gets_one_too() {
    let mut cluster = cluster(&[per_minute(300)]);
    for report in [
        vec![refused(false, Some(7_200))],
        Vec::new(),
        vec![refused(false, Some(7_200))],
    ] {
        cluster.call("q", &report);
        assert_eq!(cluster.state.backoff_until("cap:q", cluster.now), None);
    }
    cluster.call("q", &[refused(false, Some(900_000))]);
    assert_eq!(
        cluster.state.backoff_until("cap:q", cluster.now),
        Some(cluster.now.plus_s(7_200))
    );
    cluster.apply(Command::ClearBackoff {
        scope: "cap:q".into(),
    });
    cluster.call("q", &[]);
    assert!(cluster.now < BEGIN.plus_s(2));
}

#[test]
fn report_slows_only_the_child_that_made_the_call() {
    let mut without_rate = following(1);
    without_rate.rates.clear();
    for parent in [following(300), without_rate] {
        let mut cluster = cluster(&[parent, child("a"), child("b")]);
        cluster.call("a", &[reading(100, 0, 15_000, 60)]);
        cluster.apply(permit("waits", ("a", ""), 1, 0));
        for _ in 0..20 {
            cluster.call("b", &[]);
        }
        assert_eq!(cluster.now, BEGIN.plus_us(21_000));
        assert_eq!(
            cluster.state.stall("cap:a", cluster.now),
            Some(Stall::Slowed { by: "cap:a".into() })
        );
        cluster.restart();
        cluster.tick();
        assert_eq!(cluster.now, BEGIN.plus_us(15_001_000));
        assert_ne!(cluster.state.job_status("waits"), Some(JobStatus::Queued));
    }
}

#[test]
fn window_comes_from_the_reading() {
    for (report, expected) in [
        (reading(50, 49, 1_000, 1), Some(3_000)),
        (reading(100, 99, 10_000, 10), Some(600)),
        (reading(3_600, 3_599, 3_600_000, 3_600), Some(60)),
        (reading(5_000, 90, 3_000_000, 3_600), Some(15)),
        (reading(1_000, 1, 1_000, 86_400), None),
        (reading(50, 49, 1_000, 0), None),
        (reading(50, 20, 1_900, 0), Some(3_000)),
        (reading(3_600, 1_000, 1_800_000, 0), Some(120)),
        (reading(3_600, 1_000, 40_000_000, 0), None),
    ] {
        let mut cluster = cluster(&[following(6_000)]);
        cluster.call("q", std::slice::from_ref(&report));
        assert_eq!(cluster.paced_count(), expected, "{report:?}");
    }
}

#[test]
fn unknown_window_needs_format_5() {
    let mut cluster = Cluster::new(Formats::of(4));
    cluster.apply_all(vec![put(&following(10)), permit("a", ("q", ""), 1, 0)]);
    let outcome = cluster.apply(completion(&cluster, "a").with(vec![reading(5, 0, 1, 0)]));
    assert!(matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
}

#[test]
fn readings_use_the_count_in_effect_and_recover_at_once() {
    let (mut cluster, mut request) = (cluster(&[following(100)]), Box::<QuotaOverride>::default());
    (request.quota, request.rates) = ("q".into(), per_minute(1_000).rates);
    cluster.apply(Command::OverrideQuota(request));
    for (limit, expected) in [(500, 500), (10, 10), (2_000, 1_000)] {
        cluster.call("q", &[reading(limit, limit - 1, 100, 60)]);
        assert_eq!(cluster.paced_count(), Some(expected));
    }
    cluster.call("q", &[]);
    assert!(cluster.now < BEGIN.plus_s(1));
}

#[test]
fn reset_or_new_rate_ends_a_slowdown() {
    let mut reset = Box::<QuotaReset>::default();
    reset.quota = "q".into();
    for (command, ends) in [
        (Command::ResetQuota(reset), true),
        (put(&per_minute(200)), true),
        (put(&per_minute(300)), false),
    ] {
        let mut cluster = cluster(&[per_minute(300), child("a")]);
        for _ in 0..3 {
            cluster.call("a", &[refused(false, None)]);
        }
        cluster.apply_all(vec![permit("waits", ("a", ""), 1, 0), command]);
        assert_eq!(cluster.starts.contains(&"waits".into()), ends);
    }
}

#[test]
fn spread_batch_work_does_not_delay_urgent_work() {
    let mut quota = per_minute(60);
    quota.reserve_percent = 20;
    let mut cluster = cluster(&[quota]);
    for _ in 0..3 {
        cluster.call("q", &[refused(false, None)]);
    }
    cluster.starts.clear();
    cluster.apply_all(
        ["b0", "b1"]
            .map(|id| permit(id, ("q", "t"), 1, -1))
            .to_vec(),
    );
    cluster.tick();
    cluster.apply(permit("urgent", ("q", "u"), 1, 0));
    assert_eq!(cluster.starts, ["b0", "urgent"]);
}

#[test]
fn slowdown_gives_the_same_shares_wherever_the_limits_are() {
    for seed in 0..6 {
        let mut random = Random(seed);
        let (mut parent, limit) = (following(1_200), 300 + random.below(300));
        (parent.max, parent.options.plans) = (Some(4 + random.below(4)), gold(3, Vec::new()));
        let groups = ["a", "gold"].map(|tenant| Callers {
            tenant,
            count: 10,
            cost: 1 + random.below(3),
            run_ms: 10 + random.below(500) as i64,
            ..CALLERS
        });
        for quota in ["q", "c"] {
            let mut cluster = cluster(&[parent.clone(), child("c")]);
            cluster.apply(assign("q", "gold", Some("gold")));
            let starts = run(
                &mut cluster,
                &groups.map(|it| Callers { quota, ..it }),
                (2, 12),
                |_| vec![reading(limit, limit - 1, 100, 60)],
            );
            for (group, expected) in [0.25, 0.75].into_iter().enumerate() {
                let share = starts[group] * 12.0 * groups[group].cost as f64 / limit as f64;
                assert!(
                    (share - expected).abs() < 0.02,
                    "seed {seed}, {quota}: {share}"
                );
            }
        }
    }
}
