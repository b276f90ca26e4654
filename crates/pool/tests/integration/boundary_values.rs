//! Boundary tests for keys, priorities, rates and windows (S3, S5, S11, S19), including the largest
//! sliding window (S27). Values at a limit work; values beyond it are rejected with the field's
//! name.

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Settings, Term};
use fermata_pool::limits::{Align, JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Boundaries, Instant, Stamp};

const WEEK_S: u64 = 604_800;
/// The beginning of a week of UTC, in milliseconds.
const BEGIN_MS: i64 = 2_943 * 604_800_000;

struct Scenario {
    state: ClusterState,
    index: u64,
    now: Instant,
}

impl Scenario {
    fn begin() -> Scenario {
        let mut scenario = Scenario {
            state: ClusterState::new(),
            index: 0,
            now: Instant::from_ms(BEGIN_MS),
        };
        scenario.apply(Command::Takeover);
        scenario
    }

    fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(self.now),
            commands: vec![command],
        };
        let mut outcomes = self
            .state
            .apply(self.index, &entry)
            .outcomes
            .unwrap_or_default();
        assert_eq!(outcomes.len(), 1, "the term is current");
        outcomes.remove(0)
    }

    /// Submits a caller-executed job, which needs no worker.
    fn submit(&mut self, id: &str, priority: i8, limits: Vec<Limit>) -> Outcome {
        self.apply(Command::Submit(Box::new(JobRequest {
            id: id.into(),
            priority: Some(priority),
            limits,
            executor: Some(Executor::Caller),
            ..JobRequest::default()
        })))
    }

    /// Confirms and completes a job, leaving only its rate usage.
    fn finish(&mut self, id: &str) {
        for command in [
            Command::Started {
                job: id.into(),
                attempt: 1,
                from: None,
            },
            Command::Completed {
                job: id.into(),
                attempt: 1,
                code: 0,
                description: "".into(),
                from: None,
            },
        ] {
            let outcome = self.apply(command);
            assert!(matches!(outcome, Outcome::Job(_)), "{id}: {outcome:?}");
        }
    }

    fn runs(&mut self) -> usize {
        let mut runs = 0;
        assert!(self.state.begin_walk().is_ok());
        while self.state.walk(10_000, &mut |row| {
            runs += usize::from(matches!(row, Row::Run(..)));
        }) {}
        runs
    }
}

fn limit(kind: LimitKind) -> Vec<Limit> {
    vec![Limit {
        enabled: true,
        kind,
    }]
}

fn bucket(key: &str, count: u64, per_seconds: u64, style: Style) -> Vec<Limit> {
    limit(LimitKind::Rate(RateLimit {
        key: key.into(),
        count,
        per_seconds,
        style: Some(style),
        burst: None,
        mode: Some(Mode::Wait),
    }))
}

fn starts(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Job(job) if matches!(job.status, JobStatus::Starting { .. }))
}

fn waits(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Job(job) if job.status == JobStatus::Queued)
}

/// The field named in a validation error.
fn invalid_field(outcome: &Outcome) -> Option<&str> {
    match outcome {
        Outcome::Refused(Refusal::Invalid(error)) => Some(&error.field),
        _ => None,
    }
}

#[test]
fn distinct_unicode_keys_get_distinct_scopes() {
    let keys = [
        "a".to_string(),
        " ".to_string(),
        "/@:?#%2F&= '\"\\".to_string(),
        "x".repeat(128),
        "é".repeat(64),
        "🎼".repeat(32),
        // Looks the same, but has different bytes.
        "e\u{301}".to_string(),
        "\u{e9}".to_string(),
        // Right-to-left text, invisible characters and the highest code point.
        "מפתח\u{200f}".to_string(),
        "a\u{200b}".to_string(),
        "\u{10ffff}".to_string(),
    ];
    let mut scenario = Scenario::begin();
    for (number, key) in keys.iter().enumerate() {
        let mut limits = bucket(key, 1, WEEK_S, Style::Fixed);
        limits.extend(limit(LimitKind::Job(JobLimit {
            amount: 1,
            cap_key: Some(key.as_str().into()),
            ..JobLimit::default()
        })));
        let outcome = scenario.submit(&format!("job-{number}"), 0, limits);
        assert!(starts(&outcome), "{key:?}: {outcome:?}");
    }
    let mut names: Vec<String> = keys.iter().map(|key| format!("cap:{key}")).collect();
    names.sort_unstable();
    let pools = scenario.state.pools("", scenario.now).map(|pool| pool.name);
    assert!(pools.eq(names.iter().map(String::as_str)));
    for key in &keys {
        let window = scenario.state.window(&format!("rate:{key}"), scenario.now);
        assert_eq!(window.map(|window| window.count), Some(1), "{key:?}");
    }
}

#[test]
fn invalid_keys_are_rejected() {
    let invalid = [
        String::new(),
        "x".repeat(129),
        "é".repeat(64) + "x",
        "🎼".repeat(32) + "x",
        "a\u{0}".to_string(),
        "\u{7f}".to_string(),
        "a\u{85}b".to_string(),
        "\n".to_string(),
    ];
    let mut scenario = Scenario::begin();
    for key in &invalid {
        let outcome = scenario.submit("job", 0, bucket(key, 1, 60, Style::Fixed));
        let field = invalid_field(&outcome).unwrap_or_default();
        assert!(field.ends_with("key"), "{key:?}: {outcome:?}");
    }
}

#[test]
fn full_priority_range_sorts_correctly() {
    let mut scenario = Scenario::begin();
    let limits = || {
        let mut limits = limit(LimitKind::Job(JobLimit {
            amount: 1,
            cap_key: Some("one".into()),
            ..JobLimit::default()
        }));
        limits.extend(limit(LimitKind::Queue(QueueLimit { amount: 1_000 })));
        limits
    };
    assert!(starts(&scenario.submit("runs", 0, limits())));
    // 89 is coprime with 201, so this visits each priority once, out of order.
    for step in 0..201_i32 {
        let priority = i8::try_from(step * 89 % 201 - 100).unwrap_or_default();
        let outcome = scenario.submit(&format!("p{priority}"), priority, limits());
        assert!(waits(&outcome), "{priority}: {outcome:?}");
    }
    let expected = (-100..=100).rev().map(|priority| format!("p{priority}"));
    assert!(scenario.state.queue("cap:one").eq(expected));
    for priority in [-101, 101, i8::MIN, i8::MAX] {
        let outcome = scenario.submit("beyond", priority, limits());
        assert_eq!(invalid_field(&outcome), Some("priority"), "{priority}");
    }
}

#[test]
fn extreme_rates_and_windows_open_on_time() {
    // Style, count, seconds, immediate starts, and microseconds until the next start.
    let week_us = 604_800_000_000;
    let cases = [
        (Style::Fixed, 1, 1, 1, 1_000_000),
        (Style::Fixed, 1, WEEK_S, 1, week_us),
        (Style::Fixed, 1_000_000, 1, 2_000, 0),
        (Style::Fixed, 1_000_000, WEEK_S, 2_000, 0),
        (Style::Sliding, 1, 1, 1, 1_000_000),
        (Style::Sliding, 1, WEEK_S, 1, week_us),
        (Style::Sliding, 100_000, 1, 2_000, 0),
        (Style::TokenBucket, 1, 1, 1, 1_000_000),
        (Style::TokenBucket, 1, WEEK_S, 1, week_us),
        (Style::TokenBucket, 1_000_000, 1, 2_000, 0),
        (Style::TokenBucket, 1_000_000, WEEK_S, 2_000, 0),
    ];
    for (style, count, seconds, at_once, next_us) in cases {
        let label = format!("{style:?}, {count} per {seconds} s");
        let mut scenario = Scenario::begin();
        for job in 0..at_once {
            let outcome =
                scenario.submit(&format!("j{job}"), 0, bucket("k", count, seconds, style));
            assert!(starts(&outcome), "{label}: {outcome:?}");
            scenario.finish(&format!("j{job}"));
        }
        if next_us == 0 {
            continue;
        }
        let late = scenario.submit("late", 0, bucket("k", count, seconds, style));
        assert!(waits(&late), "{label}: {late:?}");
        let opens = scenario.now.plus_us(next_us);
        let why = scenario.state.why("late", scenario.now, &Boundaries::utc);
        assert_eq!(why.and_then(|why| why.earliest), Some(opens), "{label}");
        for (at, has_started) in [(opens.plus_us(-1), false), (opens, true)] {
            scenario.now = at;
            scenario.apply(Command::DeleteOverride {
                scope: "cap:none".into(),
            });
            let starting = scenario
                .state
                .job_status("late")
                .is_some_and(|it| it != JobStatus::Queued);
            assert_eq!(starting, has_started, "{label} at {at}");
        }
    }
}

#[test]
fn out_of_range_rates_and_windows_are_rejected() {
    let job = |rate, window, style, align| {
        limit(LimitKind::Job(JobLimit {
            rate,
            window: Some(window),
            style: Some(style),
            align,
            ..JobLimit::default()
        }))
    };
    let utc = Some(Align::Utc);
    let cases = [
        (job(1_000_001, 60, Style::Fixed, utc), "rate"),
        (job(100_001, 60, Style::Sliding, None), "rate"),
        (job(1, WEEK_S + 1, Style::Fixed, utc), "window"),
        (job(1, 0, Style::Sliding, None), "window"),
        (job(1, 61, Style::Fixed, None), "window"),
        (job(u64::MAX, 60, Style::TokenBucket, None), "rate"),
        (bucket("k", 0, 60, Style::Fixed), "count"),
        (bucket("k", 1_000_001, 60, Style::TokenBucket), "count"),
        (bucket("k", 100_001, 60, Style::Sliding), "count"),
        (bucket("k", 1, WEEK_S + 1, Style::Fixed), "per_seconds"),
        (bucket("k", 1, u64::MAX, Style::Fixed), "per_seconds"),
    ];
    let mut scenario = Scenario::begin();
    for (limits, field) in cases {
        let outcome = scenario.submit("job", 0, limits.clone());
        let actual = invalid_field(&outcome).unwrap_or_default();
        assert!(actual.ends_with(field), "{limits:?}: {outcome:?}");
    }
}

#[test]
fn a_sliding_week_of_100_000_starts_is_exact_and_bounded() {
    const STARTS: usize = 100_000;
    // Spreads 100,000 starts evenly over a week.
    const APART_US: i64 = 6_048_000;
    let limits = || bucket("week", STARTS as u64, WEEK_S, Style::Sliding);
    let mut scenario = Scenario::begin();
    let begin = scenario.now;
    for job in 0..STARTS {
        scenario.now = begin.plus_us(job as i64 * APART_US);
        let id = format!("j{job}");
        assert!(starts(&scenario.submit(&id, 0, limits())), "{id}");
        scenario.finish(&id);
    }
    // The window opens exactly one week after its first start.
    let second_week = begin.plus_s(WEEK_S);
    scenario.now = second_week.plus_us(-1);
    let count = |scenario: &Scenario| {
        scenario
            .state
            .window("rate:week", scenario.now)
            .map(|it| it.count)
    };
    assert_eq!(count(&scenario), Some(100_000));
    assert!(waits(&scenario.submit("j100000", 0, limits())));
    assert_eq!(scenario.state.next_deadline(), Some(second_week));
    scenario.now = second_week;
    assert!(starts(&scenario.apply(Command::CallerSeen {
        job: "j100000".into()
    })));
    scenario.finish("j100000");
    // Each new start now replaces an expired one and its row.
    let mut runs_max = scenario.runs();
    for job in STARTS + 1..STARTS + STARTS / 2 {
        scenario.now = begin.plus_us(job as i64 * APART_US);
        let id = format!("j{job}");
        assert!(starts(&scenario.submit(&id, 0, limits())), "{id}");
        scenario.finish(&id);
        if job % 10_000 == 0 {
            assert_eq!(count(&scenario), Some(100_000), "after {id}");
            assert!(waits(&scenario.submit(
                &format!("above-{job}"),
                0,
                limits()
            )));
            runs_max = runs_max.max(scenario.runs());
            let above = format!("above-{job}").into();
            scenario.apply(Command::Cancel { job: above });
        }
    }
    assert!(runs_max <= STARTS + 1, "{runs_max} rows are kept");
}

/// Lowering `finished_max` must not stall the node, however many jobs it evicts.
#[test]
fn lowering_finished_max_evicts_in_batches() {
    const JOBS: u64 = 25_000;
    let mut scenario = Scenario::begin();
    for number in 0..JOBS {
        let id = format!("j{number}");
        scenario.submit(&id, 0, Vec::new());
        scenario.apply(Command::Cancel {
            job: id.as_str().into(),
        });
    }
    let finished = |scenario: &Scenario| scenario.state.job_counts().finished;
    assert_eq!(finished(&scenario), JOBS);
    let settings = Settings {
        finished_max: 1,
        ..Settings::default()
    };
    scenario.apply(Command::PutSettings {
        settings: Box::new(settings),
        if_revision: None,
    });
    assert_eq!(
        finished(&scenario),
        5_000,
        "10,000 are evicted by the command and 10,000 at the end of its entry"
    );
    assert_eq!(
        scenario.state.next_deadline(),
        Some(scenario.now),
        "eviction continues in the next entry"
    );
    scenario.apply(Command::ResetStats);
    assert_eq!(finished(&scenario), 1);
    assert_eq!(scenario.state.next_deadline(), None);
}
