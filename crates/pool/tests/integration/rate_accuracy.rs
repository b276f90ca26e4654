//! Checks rates as the protected service sees them: in any rolling window, and over a million
//! starts.

use std::collections::VecDeque;

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Settings, Term};
use fermata_pool::limits::{Limit, LimitKind, Mode, RateLimit, Style};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::time::{Instant, Stamp};

/// The beginning of a week of UTC, in milliseconds.
const BEGIN_MS: i64 = 2_943 * 604_800_000;
const KEY: &str = "mail";

/// A pool with one bucket, and jobs that end as soon as they have started.
struct Scenario {
    state: ClusterState,
    index: u64,
    now: Instant,
    submitted: u64,
    limits: Vec<Limit>,
    random: u64,
}

impl Scenario {
    fn begin(count: u64, per_seconds: u64, style: Style, burst: Option<u64>) -> Scenario {
        let rate = RateLimit {
            key: KEY.into(),
            count,
            per_seconds,
            style: Some(style),
            burst,
            mode: Some(Mode::Skip),
        };
        let limit = Limit {
            enabled: true,
            kind: LimitKind::Rate(rate),
        };
        let mut scenario = Scenario {
            state: ClusterState::new(),
            index: 0,
            now: Instant::from_ms(BEGIN_MS),
            submitted: 0,
            limits: vec![limit],
            random: 1,
        };
        // Evict finished jobs immediately to save memory.
        let settings = Settings {
            finished_max: 1,
            ..Settings::default()
        };
        scenario.apply(vec![Command::Takeover]);
        scenario.apply(vec![Command::PutSettings {
            settings: Box::new(settings),
            if_revision: None,
        }]);
        scenario
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(self.now),
            commands,
        };
        let applied = self.state.apply(self.index, &entry);
        applied.outcomes.unwrap_or_default()
    }

    /// Submits jobs together, completes those that started, and returns their number.
    fn submit(&mut self, jobs: u64) -> u64 {
        let first = self.submitted;
        self.submitted += jobs;
        let submissions = (first..self.submitted).map(|number| {
            Command::Submit(Box::new(JobRequest {
                id: format!("j{number}").into(),
                limits: self.limits.clone(),
                executor: Some(Executor::Caller),
                ..JobRequest::default()
            }))
        });
        let outcomes = self.apply(submissions.collect());
        let mut started = 0;
        let mut ends = Vec::new();
        for outcome in outcomes {
            let Outcome::Job(job) = outcome else {
                panic!("{outcome:?}");
            };
            if matches!(job.status, JobStatus::Starting { .. }) {
                started += 1;
                ends.push(Command::Started {
                    job: (*job.job).into(),
                    attempt: 1,
                    from: None,
                });
                ends.push(Command::Completed {
                    job: (*job.job).into(),
                    attempt: 1,
                    code: 0,
                    description: "".into(),
                    from: None,
                });
            }
        }
        self.apply(ends);
        started
    }

    /// A deterministic pseudo-random number below `bound`.
    fn below(&mut self, bound: i64) -> i64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005);
        self.random = self.random.wrapping_add(1_442_695_040_888_963_407);
        let value = i64::try_from(self.random >> 33).unwrap_or(0);
        value % bound
    }
}

/// F21: sliding windows let bursts through.
///
/// No rolling window exceeds the rate, and no job is dropped below it. The gaps often land on
/// window edges.
#[test]
fn f21_sliding_rate_holds_in_every_rolling_window() {
    const COUNT: u64 = 7;
    const WINDOW_S: u64 = 13;
    const WINDOW_US: i64 = 13_000_000;
    let mut scenario = Scenario::begin(COUNT, WINDOW_S, Style::Sliding, None);
    let mut starts: VecDeque<Instant> = VecDeque::new();
    for round in 0..100_000 {
        let oldest_leaves = starts.front().map(|at| at.plus_us(WINDOW_US));
        let to_oldest = oldest_leaves.map_or(0, |at| at.since_us(scenario.now));
        let gap = match scenario.below(6) {
            0 => 0,
            1 => to_oldest,
            2 => to_oldest - 1,
            3 => to_oldest + 1,
            4 => scenario.below(100_000),
            _ => scenario.below(WINDOW_US),
        };
        scenario.now = scenario.now.plus_us(gap.max(0));
        let jobs = 1 + scenario.below(4);
        let started = scenario.submit(jobs.unsigned_abs());
        while starts
            .front()
            .is_some_and(|at| scenario.now.since_us(*at) >= WINDOW_US)
        {
            starts.pop_front();
        }
        let free = COUNT - starts.len() as u64;
        assert_eq!(started, free.min(jobs.unsigned_abs()), "round {round}");
        starts.extend((0..started).map(|_| scenario.now));
    }
}

/// F21: token buckets drifted.
///
/// The token count stays exact over a million starts at fractional token intervals.
#[test]
fn f21_token_bucket_does_not_drift() {
    const RATE: i64 = 3_000;
    const WINDOW_US: i64 = 7_000_000;
    const BURST: u64 = 5_000;
    const STARTS: u64 = 1_000_000;
    let mut scenario = Scenario::begin(3_000, 7, Style::TokenBucket, Some(BURST));
    let begin = scenario.now;
    let mut taken = scenario.submit(BURST + 1);
    assert_eq!(taken, BURST, "a new bucket holds exactly its burst");
    while taken < STARTS {
        // Keep the bucket from filling, which would correctly discard tokens.
        let gap = 1 + scenario.below(2_000_000);
        scenario.now = scenario.now.plus_us(gap);
        let refilled = scenario.now.since_us(begin) * RATE / WINDOW_US;
        let available = BURST + refilled.unsigned_abs() - taken;
        taken += scenario.submit(available + 1);
        assert_eq!(taken, BURST + refilled.unsigned_abs());
    }
}
