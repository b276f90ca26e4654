//! The earliest start counts the costs ahead, and is never too late.

use super::run::{Run, STYLES};
use crate::quotas::harness::{BEGIN, bucket, job, slots};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Override};
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::snapshot::Restore;

/// Drains the pool, and returns each waiting job's earliest and actual start in seconds.
fn bounds_and_starts(run: &mut Run) -> Vec<(i64, i64)> {
    let ids = Vec::from_iter(run.cluster.state.queue(run.pool).map(str::to_owned));
    let bounds = Vec::from_iter(ids.iter().map(|id| run.earliest(id)));
    run.until_drained();
    let started = ids.iter().zip(bounds).filter_map(|(id, earliest)| {
        let actual = *run.started.get(id)?;
        assert!(earliest <= actual, "{id}: {earliest} > {actual}");
        let [earliest, actual] = [earliest, actual].map(|it| it.since_us(BEGIN) / 1_000_000);
        Some((earliest, actual))
    });
    started.collect()
}

#[test]
fn bound_is_the_start_when_costs_fill_the_windows() {
    for style in STYLES {
        for new in [Run::with_bucket, Run::with_quota] {
            let mut run = new(30_000, 60, style);
            run.burst(300, |_| 3_000);
            run.until_s(5);
            let times = bounds_and_starts(&mut run);
            assert_eq!(times.len(), 290);
            assert!(times.iter().all(|(a, b)| a == b), "{style:?}: {times:?}");
        }
    }
}

#[test]
fn bound_holds_for_mixed_costs_and_priorities() {
    for style in STYLES {
        let mut run = Run::with_quota(10_000, 10, style);
        for number in 0..150 {
            let mut job = run.job(&format!("j{number}"), 1 + number * 7_919 % 4_000);
            job.0.priority = Some((number % 3) as i8);
            run.at_ms(number * 10, job);
        }
        run.until_s(5);
        let (earliest, actual) = *bounds_and_starts(&mut run).last().expect("a backlog");
        assert!(earliest * 10 >= actual * 7, "{style:?}: {earliest}");
    }
}

#[test]
fn bound_ends_where_a_job_ahead_may_time_out() {
    let mut run = Run::with_bucket(1, 100, Style::Sliding);
    let impatient = (0..10).map(|number| Command::With {
        command: Box::new(Command::Submit(Box::new(
            job(&format!("t{number}")).of("e").0,
        ))),
        attributes: vec![Attribute::QueueTimeout(150)],
    });
    run.cluster.apply_all(impatient.collect());
    run.burst(1, |_| 1);
    run.until_s(5);
    assert_eq!(run.earliest("j0"), BEGIN.plus_s(150));
    assert_eq!(run.until_drained(), BEGIN.plus_s(200));
}

#[test]
fn bound_ends_with_an_override() {
    let mut run = Run::with_bucket(100, 10, Style::TokenBucket);
    let sizes = Override {
        count: Some(1),
        expires_at: Some(BEGIN.plus_s(100)),
        ..Override::default()
    };
    let scope = "rate:k".into();
    run.cluster.apply(Command::PutOverride { scope, sizes });
    run.burst(200, |_| 1);
    run.until_s(5);
    assert_eq!(run.earliest("j5"), BEGIN.plus_s(50));
    assert_eq!(run.earliest("j199"), BEGIN.plus_s(100));
    run.assert_drains_as_estimated(&["j199"], "an override that expires");
}

#[test]
fn jobs_ahead_without_the_rate_do_not_count() {
    let mut run = Run::with_limits(slots(JobLimit::default()));
    for number in 0..20 {
        let limit = bucket("k", 1, 100, Style::Sliding);
        let limits = [0, 1, 19].contains(&number).then_some(limit);
        run.at_ms(0, run.job(&format!("j{number}"), 1).with(limits));
    }
    run.until_s(5);
    assert_eq!(bounds_and_starts(&mut run).last(), Some(&(100, 200)));
}

#[test]
fn restored_state_gives_the_same_bounds() {
    let mut run = Run::with_quota(10_000, 10, Style::Sliding);
    for number in 0..100 {
        let job = run.job(&format!("j{number}"), 500 + number * 10);
        run.at_ms(
            0,
            if number % 2 == 0 {
                job
            } else {
                job.tenant("a")
            },
        );
    }
    run.until_s(15);
    let before = ["j98", "j99"].map(|id| run.earliest(id));
    assert!(before.iter().all(|it| *it > BEGIN.plus_s(30)), "{before:?}");
    let (state, mut restore) = (&mut run.cluster.state, Restore::default());
    state.begin_walk().expect("no snapshot in progress");
    while state.walk(100, &mut |row| restore.push(row.clone()).expect("a row")) {}
    *state = restore.finish().expect("the same digest");
    assert_eq!(["j98", "j99"].map(|id| run.earliest(id)), before);
}
