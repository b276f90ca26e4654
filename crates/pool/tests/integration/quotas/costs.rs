//! Costs, settlements, large counts, takes and inherited rates.

use super::harness::{
    BEGIN, Cluster, Formats, LATEST, bucket, costs, event, job, on_each_format, rate, slots,
};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Submission;
use fermata_pool::command::{Category, Command, Override};
use fermata_pool::limits::{COUNT_MAX, JobLimit, Style};
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::quota::{Report, Take};
use fermata_pool::snapshot::Row;

const STYLES: [Style; 3] = [Style::Fixed, Style::Sliding, Style::TokenBucket];

fn remaining(cluster: &Cluster, window: &str) -> Option<u64> {
    let usage = cluster.state.window_usage(window, cluster.now);
    usage.map(|usage| usage.remaining)
}

fn actual(amount: u64) -> Report {
    Report {
        costs: costs("rate:t", amount),
        throttle: None,
    }
}

fn with_tokens(formats: Formats, count: u64, style: Style) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.define("e", vec![bucket("t", count, 60, style)]);
    cluster
}

fn submit(cluster: &mut Cluster, id: &str, cost: u64) -> Outcome {
    cluster.apply(job(id).of("e").cost("rate:t", cost).submit())
}

fn rejection(outcome: Outcome) -> String {
    match outcome {
        Outcome::Refused(refusal) => refusal.to_string(),
        other => panic!("not rejected: {other:?}"),
    }
}

#[test]
fn a_start_takes_all_costs_or_none_and_a_refund_returns_them() {
    on_each_format(|formats| {
        for (style, unit) in STYLES
            .into_iter()
            .flat_map(|it| [(it, 1), (it, COUNT_MAX / 10)])
        {
            let mut cluster = Cluster::new(formats);
            let limits = [("requests", 5), ("t", 10 * unit)];
            cluster.define(
                "e",
                limits
                    .map(|(key, count)| bucket(key, count, 60, style))
                    .into(),
            );
            submit(&mut cluster, "first", 7 * unit);
            submit(&mut cluster, "second", 4 * unit);
            assert_eq!(cluster.starts, ["first"]);
            assert_eq!(remaining(&cluster, "rate:requests"), Some(4));
            assert_eq!(remaining(&cluster, "rate:t"), Some(3 * unit));
            cluster.apply(Command::Cancel {
                job: "first".into(),
            });
            assert_eq!(cluster.starts, ["first", "second"]);
            assert_eq!(remaining(&cluster, "rate:t"), Some(6 * unit));
        }
    });
}

#[test]
fn impossible_costs_are_rejected() {
    on_each_format(|formats| {
        let mut cluster = with_tokens(formats, 100, Style::Fixed);
        assert_eq!(
            rejection(submit(&mut cluster, "j", 101)),
            "invalid cost.rate:t: got 101, expected 1 to 100, the capacity of that window"
        );
        assert!(rejection(submit(&mut cluster, "j", 0)).contains("expected 1 to"));
        assert_eq!(
            rejection(cluster.apply(job("j").of("e").cost("rate:typo", 1).submit())),
            r#"invalid cost: got "rate:typo", expected one of the job's windows: "rate:t""#
        );
        let too_large = job("j").with([bucket("k", COUNT_MAX + 1, 1, Style::Sliding)]);
        assert!(rejection(cluster.apply(too_large.submit())).contains("limits[0].count"));
        assert_eq!(cluster.state.stats().submitted, 0);
    });
}

#[test]
fn an_oversized_job_waits_and_lets_other_pools_pass() {
    on_each_format(|formats| {
        let mut cluster = with_tokens(formats, 100, Style::Sliding);
        let sizes = Override {
            count: Some(10),
            ..Override::default()
        };
        cluster.apply(Command::PutOverride {
            scope: "rate:t".into(),
            sizes,
        });
        submit(&mut cluster, "large", 50);
        submit(&mut cluster, "behind", 1);
        cluster.apply(
            job("other")
                .with([bucket("t", 100, 60, Style::Sliding)])
                .submit(),
        );
        assert_eq!(cluster.starts, ["other"]);
        cluster.apply(Command::DeleteOverride {
            scope: "rate:t".into(),
        });
        assert_eq!(cluster.starts, ["other", "large", "behind"]);
    });
}

#[test]
fn cheap_jobs_and_takes_do_not_starve_an_expensive_job() {
    on_each_format(|formats| {
        for style in STYLES {
            let mut cluster = with_tokens(formats, 100, style);
            submit(&mut cluster, "first", 1);
            submit(&mut cluster, "expensive", 100);
            for cheap in 0..20 {
                let cheap = job(&format!("cheap{cheap}")).with([bucket("t", 100, 60, style)]);
                cluster.apply(cheap.submit());
            }
            let take = Take {
                limit: rate("t", 100, 60, style),
                cost: 1,
            };
            let taken = cluster.apply(Command::Take(Box::new(take)));
            // These charges leave the window together with the first, so they delay nothing (S92).
            if formats.state > 2 && style != Style::TokenBucket {
                assert_eq!((taken, cluster.starts.len()), (Outcome::Done, 21));
                cluster.tick();
                assert_eq!(cluster.starts[21..], ["expensive"]);
                assert_eq!(cluster.now, BEGIN.plus_s(60));
                continue;
            }
            assert_eq!(taken, Outcome::Refused(Refusal::RateLimited));
            let view = cluster.state.job("cheap0").expect("launched");
            let rates = cluster.state.job_rates(&view, cluster.now);
            assert_eq!(rates[0].reserved_by.as_deref(), Some("expensive"));
            cluster.tick();
            assert_eq!(cluster.starts, ["first", "expensive"]);
            cluster.tick();
            assert_eq!(cluster.starts[2], "cheap0");
        }
    });
}

#[test]
fn a_surplus_returns_once_and_only_to_the_charged_window() {
    on_each_format(|formats| {
        let mut cluster = with_tokens(formats, 100, Style::Fixed);
        submit(&mut cluster, "early", 40);
        submit(&mut cluster, "late", 40);
        for _ in 0..2 {
            cluster.finish("early", actual(10));
            assert_eq!(remaining(&cluster, "rate:t"), Some(50));
        }
        cluster.now = BEGIN.plus_s(60);
        submit(&mut cluster, "next", 90);
        cluster.finish("late", actual(0));
        assert_eq!(remaining(&cluster, "rate:t"), Some(10));
    });
}

#[test]
fn an_overrun_delays_later_starts() {
    on_each_format(|formats| {
        for (style, delay_s) in STYLES.into_iter().zip([60, 70, 46]) {
            let mut cluster = with_tokens(formats, 60, style);
            submit(&mut cluster, "first", 10);
            cluster.now = BEGIN.plus_s(10);
            cluster.finish("first", actual(105));
            submit(&mut cluster, "second", 1);
            assert_eq!(cluster.starts, ["first"]);
            cluster.tick();
            assert_eq!(
                (cluster.starts.len(), cluster.now),
                (2, BEGIN.plus_s(delay_s))
            );
        }
    });
}

#[test]
fn a_large_sliding_window_keeps_a_bounded_history() {
    const TAKES: u64 = 250_000;
    let mut cluster = Cluster::new(LATEST);
    let take = Take {
        limit: rate("t", COUNT_MAX, 3_600, Style::Sliding),
        cost: 1_000,
    };
    for _ in 0..TAKES {
        cluster.now = cluster.now.plus_us(100);
        cluster.apply(Command::Take(Box::new(take.clone())));
    }
    assert_eq!(
        remaining(&cluster, "rate:t"),
        Some(COUNT_MAX - TAKES * 1_000)
    );
    let mut runs = 0;
    cluster.state.begin_walk().expect("no snapshot in progress");
    while cluster.state.walk(1_000, &mut |row| {
        runs += u64::from(matches!(row, Row::Run(..)));
    }) {}
    // 100 exact takes, then one run per 36 ms.
    assert_eq!(runs, 100 + 25_000_u64.div_ceil(36));
    let expires_at = cluster
        .state
        .window("rate:t", cluster.now)
        .and_then(|it| it.expires_at);
    let late_us = expires_at.expect("an end").us() - cluster.now.plus_s(3_600).us();
    assert!((0..36_000).contains(&late_us), "{late_us}");
}

#[test]
fn takes_share_the_bucket_with_jobs_and_store_no_job() {
    on_each_format(|formats| {
        let mut cluster = with_tokens(formats, 10, Style::Sliding);
        submit(&mut cluster, "job", 4);
        let outcomes = [6, 1, 11].map(|cost| {
            let limit = rate("t", 10, 60, Style::Sliding);
            cluster.apply(Command::Take(Box::new(Take { limit, cost })))
        });
        assert_eq!(
            outcomes[..2],
            [Outcome::Done, Outcome::Refused(Refusal::RateLimited)]
        );
        assert_eq!(
            rejection(outcomes[2].clone()),
            "invalid cost: got 11, expected 1 to 10"
        );
        assert_eq!(cluster.state.stats().submitted, 1);
    });
}

#[test]
fn a_take_does_not_change_the_settings_of_a_queued_job() {
    on_each_format(|formats| {
        let mut cluster = Cluster::new(formats);
        let mut limits = slots(JobLimit {
            amount: 1,
            ..JobLimit::default()
        });
        limits.push(bucket("t", 10, 60, Style::Sliding));
        cluster.define("e", limits);
        submit(&mut cluster, "running", 1);
        submit(&mut cluster, "queued", 1);
        let limit = rate("t", 1_000, 60, Style::Sliding);
        cluster.apply(Command::Take(Box::new(Take { limit, cost: 1 })));
        // On format 2 the take's settings apply until the job starts (S72, S89).
        let left = if formats.state == 2 { 998 } else { 8 };
        assert_eq!(remaining(&cluster, "rate:t"), Some(left));
        cluster.finish("running", Report::default());
        assert_eq!(remaining(&cluster, "rate:t"), Some(7));
    });
}

#[test]
fn a_submission_or_event_can_drop_inherited_rates() {
    on_each_format(|formats| {
        let key = |key| bucket(key, 9, 60, Style::Fixed);
        let mut cluster = Cluster::new(formats);
        let category = Box::new(Category {
            id: "c".into(),
            title: "".into(),
            limits: vec![key("category")],
        });
        cluster.apply(Command::PutCategory {
            category,
            if_revision: None,
        });
        for (id, event_inherits, submission_drops, expected) in [
            (
                "a",
                true,
                false,
                "event:e rate:launch rate:event rate:category",
            ),
            ("b", false, false, "event:e rate:launch rate:event"),
            ("c", true, true, "event:e rate:launch"),
        ] {
            let mut event = event(
                "e",
                slots(JobLimit {
                    rate: 9,
                    window: Some(60),
                    ..JobLimit::default()
                }),
            );
            event.limits.push(key("event"));
            event.category = Some("c".into());
            cluster.apply(Command::PutEventWith {
                event,
                if_revision: None,
                inherit_rates: event_inherits,
            });
            let mut request = job(id).of("e").with([key("launch")]);
            request.1.drops_inherited_rates = submission_drops;
            cluster.apply(request.submit());
            let view = cluster.state.job(id).expect("launched");
            let rates = cluster.state.job_rates(&view, cluster.now);
            let windows: Vec<String> = rates.into_iter().map(|it| it.window).collect();
            assert_eq!(windows.join(" "), expected);
        }
    });
}

#[test]
fn dry_run_with_options_counts_earlier_costs() {
    let cluster = Cluster::new(LATEST);
    let limit = || [bucket("t", 10, 60, Style::Sliding)];
    let jobs = ["a", "b"].map(|id| job(id).with(limit()).cost("rate:t", 6));
    let costs = jobs
        .each_ref()
        .map(|job| [Attribute::Costs(job.1.costs.clone())]);
    let batch = [0, 1].map(|at| Submission::new(&jobs[at].0, &costs[at]));
    let calendar = fermata_pool::time::Boundaries::utc;
    let dry_run = cluster.state.dry_run_batch(&batch, cluster.now, &calendar);
    let mut dry_run = dry_run.expect("a small batch");
    dry_run.submit(&batch[0]);
    let second = dry_run.predict(&batch[1]);
    assert_eq!(second.map(|why| why.status), Ok(JobStatus::Queued));
}
