//! Times a page of filtered jobs with few and with many retained jobs.
//!
//! Both states have the same number of each rare kind of job, spread evenly. Both pages are thus
//! full, and the large state has a hundred times as many jobs to skip.

use crate::driver::{BATCH, Driver, completed, job_id, quartiles, started};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::outcome::Reason;
use fermata_pool::query::{JobResult, JobSelector};
use fermata_pool::time::Instant;
use std::hint::black_box;
use std::time::Instant as Clock;

const SIZES: [usize; 2] = [10_000, 1_000_000];
const RATIO_MAX: f64 = 3.0;
const PAGE_JOBS: usize = 100;
/// The rows that the server reads for one response.
const ROWS_MAX: usize = 10_000;
/// The jobs of each rare kind.
const RARE_JOBS: usize = 200;
/// The newest jobs, which `since` selects.
const RECENT_JOBS: usize = 1_000;
const EVENTS: usize = 10;
const TENANTS: usize = 20;
const FAILS_EVERY: usize = 7;
const ROUNDS: usize = 101;

struct State {
    state: ClusterState,
    recent: Instant,
}

/// The submission of a job, and the commands that end it.
fn life_of(number: usize, size: usize) -> (Command, Vec<Command>) {
    // Each common tenant has one event, so that the rare pair below has two common halves.
    let mut event = format!("event-{}", number % EVENTS);
    let mut tenant = format!("tenant-{}", number % TENANTS);
    let (mut fails, mut is_cancelled) = (number.is_multiple_of(FAILS_EVERY), false);
    match number % (size / RARE_JOBS) {
        1 => (event, fails) = ("rare".into(), true),
        2 => tenant = "rare".into(),
        3 => (event, tenant) = ("event-0".into(), "tenant-1".into()),
        4 => is_cancelled = true,
        _ => {}
    }
    let request = JobRequest {
        id: job_id(number),
        event: Some(event.into()),
        delay_s: is_cancelled.then_some(60),
        ..JobRequest::default()
    };
    let request = Command::Submit(Box::new(request)).with(vec![Attribute::Tenant(tenant.into())]);
    let job = job_id(number);
    match is_cancelled {
        true => (request, vec![Command::Cancel { job }]),
        false => (
            request,
            vec![started(number), completed(number, fails.into())],
        ),
    }
}

fn build(size: usize) -> State {
    let mut driver = Driver::new(ClusterState::new(), size as u32);
    for event in (0..EVENTS).map(|it| format!("event-{it}")) {
        driver.define(&event, Vec::new());
    }
    driver.define("rare", Vec::new());
    let mut recent = driver.now;
    for first in (0..size).step_by(BATCH) {
        let lives = (first..first + BATCH).map(|number| life_of(number, size));
        let (submissions, ends): (Vec<_>, Vec<_>) = lives.unzip();
        driver.apply(submissions);
        if first == size - RECENT_JOBS {
            recent = driver.now;
        }
        driver.apply(ends.concat());
    }
    assert!(driver.state.job(&job_id(5)).is_some(), "a job was evicted");
    let pool = driver.state;
    State {
        state: pool,
        recent,
    }
}

/// A name, the jobs on its page, and how to fill in a selector given the start of the recent jobs.
type Filter = (&'static str, usize, fn(&mut JobSelector, Instant));

const FILTERS: [Filter; 7] = [
    ("result=failed", PAGE_JOBS, |it, _| {
        it.result = Some(JobResult::Failed);
    }),
    ("result=failed, a rare event", PAGE_JOBS, |it, _| {
        (it.result, it.event) = (Some(JobResult::Failed), Some("rare".into()));
    }),
    ("result=failed, a recent since", PAGE_JOBS, |it, recent| {
        (it.result, it.since) = (Some(JobResult::Failed), Some(recent));
    }),
    ("a rare tenant", PAGE_JOBS, |it, _| {
        it.tenant = Some("rare".into());
    }),
    ("a rare reason", PAGE_JOBS, |it, _| {
        it.reason = Some(Reason::Cancelled);
    }),
    ("a rare pair of event and tenant", PAGE_JOBS, |it, _| {
        (it.event, it.tenant) = (Some("event-0".into()), Some("tenant-1".into()));
    }),
    ("a reason that no job has", 0, |it, _| {
        it.reason = Some(Reason::TimeLimit);
    }),
];

/// The microseconds until a page is full or the jobs are exhausted.
fn time_page(state: &State, (name, expected, fill): &Filter) -> f64 {
    let mut selector = JobSelector::default();
    fill(&mut selector, state.recent);
    let (begun, mut found, mut after) = (Clock::now(), 0, None);
    loop {
        let page = state
            .state
            .select_jobs(&selector, after, PAGE_JOBS - found, ROWS_MAX);
        found += black_box(&page.jobs).len();
        after = page.next;
        if found == PAGE_JOBS || after.is_none() {
            break;
        }
    }
    let elapsed = begun.elapsed();
    assert_eq!(found, *expected, "{name}");
    elapsed.as_secs_f64() * 1e6
}

/// Prints the times, and returns whether all ratios are acceptable.
pub(crate) fn compare() -> bool {
    let states = SIZES.map(build);
    let [small, large] = SIZES;
    println!(
        "\n{:<34} {small:>9} {large:>9}  ratio",
        "us per page, of jobs:"
    );
    let mut passed = true;
    for filter in &FILTERS {
        let round = |_| states.each_ref().map(|state| time_page(state, filter));
        let rounds = Vec::from_iter((0..ROUNDS).map(round));
        let [small, large] = [0, 1].map(|side| quartiles(rounds.iter().map(|it| it[side]))[1]);
        let ratio = large / small;
        let note = if ratio > RATIO_MAX { "  too high" } else { "" };
        println!(
            "{:<34} {small:>9.1} {large:>9.1} {ratio:>6.2}{note}",
            filter.0
        );
        passed &= ratio <= RATIO_MAX;
    }
    passed
}
