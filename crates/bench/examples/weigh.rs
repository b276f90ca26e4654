//! Measures memory per waiting job, command throughput and snapshot pauses on one core.
//!
//! Run `cargo run --profile dist -p fermata-bench --example weigh -- [JOBS]`. It first measures starts
//! and full lifecycles in an empty pool: submission under a concurrency and rate limit, start on one of
//! 100 workers, confirm, complete, and evict after [`FINISHED_MAX`] later jobs. It then queues JOBS
//! jobs (default 1,000,000) and reports bytes per job, enqueue and dequeue rates, lifecycle
//! throughput with that backlog, and the longest snapshot step during submissions.
//!
//! Memory is the growth of the resident set, including allocator overhead. On a busy machine, use
//! the best round.

use fermata_bench::resident_bytes;
use fermata_pool::ClusterState;
use fermata_pool::command::{
    Command, Entry, Event, Holder, JobRequest, Settings, Term, WorkerDefinition,
};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::outcome::{Applied, JobStatus, Outcome};
use fermata_pool::time::{Instant, Stamp};
use std::sync::Arc;
use std::time::{Duration, Instant as Clock};

/// Commands per entry, typical of a busy leader.
const BATCH: usize = 256;
/// Finished jobs that are kept.
const FINISHED_MAX: u32 = 100_000;
/// Workers that poll.
const WORKERS: usize = 100;
/// Job lifecycles per round.
const LIFECYCLES: usize = 20_000;
/// The best and median of these rounds are printed.
const ROUNDS: usize = 25;
/// Rows per snapshot step.
const WALK_ROWS: usize = 500;

struct Bench {
    state: ClusterState,
    index: u64,
    now: Instant,
}

impl Bench {
    fn apply(&mut self, commands: Vec<Command>) -> (Applied, Duration) {
        self.index += 1;
        self.now = self.now.plus_us(100);
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(self.now),
            commands,
        };
        let begun = Clock::now();
        let applied = self.state.apply(self.index, &entry);
        let elapsed = begun.elapsed();
        assert!(applied.outcomes.is_ok(), "{applied:?}");
        (applied, elapsed)
    }

    /// Applies `count` commands in batches and returns the elapsed time.
    fn apply_all(&mut self, count: usize, command: impl Fn(usize) -> Command) -> Duration {
        let mut elapsed = Duration::ZERO;
        for first in (0..count).step_by(BATCH) {
            let commands = (first..count.min(first + BATCH)).map(&command).collect();
            elapsed += self.apply(commands).1;
        }
        elapsed
    }
}

fn limit(kind: LimitKind) -> Limit {
    Limit {
        enabled: true,
        kind,
    }
}

fn event(id: &str, limits: Vec<Limit>) -> Command {
    let event = Event {
        id: id.into(),
        enabled: true,
        limits,
        ..Event::default()
    };
    Command::PutEvent {
        event: Box::new(event),
        if_revision: None,
    }
}

fn submit(id: &str, event: &str) -> Command {
    let event = Some(event.into());
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        event,
        ..JobRequest::default()
    }))
}

fn per_second(count: usize, elapsed: Duration) -> u128 {
    count as u128 * 1_000_000_000 / elapsed.as_nanos().max(1)
}

/// A cluster with workers, an event with a concurrency of 1, and an event whose jobs start at once.
fn setup() -> Bench {
    let mut bench = Bench {
        state: ClusterState::new(),
        index: 0,
        now: Instant::from_ms(1_780_000_000_000),
    };
    let held = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    let free = JobLimit {
        amount: 10_000,
        rate: 1_000_000,
        window: Some(1),
        ..JobLimit::default()
    };
    let queue = || limit(LimitKind::Queue(QueueLimit { amount: 10_000_000 }));
    let settings = Settings {
        finished_max: FINISHED_MAX,
        ..Settings::default()
    };
    bench.apply(vec![
        Command::Takeover,
        Command::PutSettings {
            settings: Box::new(settings),
            if_revision: None,
        },
        event("held", vec![limit(LimitKind::Job(held)), queue()]),
        event("free", vec![limit(LimitKind::Job(free)), queue()]),
    ]);
    for worker_id in 0..WORKERS {
        let definition = WorkerDefinition {
            id: format!("server-{worker_id}").into(),
            max_jobs: Some(1_000),
            enabled: true,
            ..WorkerDefinition::default()
        };
        let seen = Command::WorkerSeen(worker(&definition.id));
        bench.apply(vec![
            Command::PutWorker {
                worker: definition,
                if_revision: None,
            },
            seen,
        ]);
    }
    bench
}

fn worker(worker: &str) -> Holder {
    Holder {
        worker: worker.into(),
        incarnation: "1".into(),
    }
}

fn waiting_id(job: usize) -> String {
    format!("01890a5d-ac96-774b-bcce-{job:012}")
}

fn started(job: &str) -> Command {
    Command::Started {
        job: job.into(),
        attempt: 1,
        from: None,
    }
}

fn completed(job: &str) -> Command {
    let description = "".into();
    Command::Completed {
        job: job.into(),
        attempt: 1,
        code: 0,
        description,
        from: None,
    }
}

/// The jobs that started, each with its worker.
fn starts_of(applied: &Applied) -> Vec<(Arc<str>, Arc<str>)> {
    let outcomes = applied.outcomes.as_deref().unwrap_or_default();
    let starts: Vec<_> = outcomes
        .iter()
        .filter_map(|outcome| match outcome {
            Outcome::Job(job) => match &job.status {
                JobStatus::Starting { worker, .. } => Some((job.job.clone(), worker.clone()?)),
                _ => None,
            },
            _ => None,
        })
        .collect();
    assert_eq!(starts.len(), outcomes.len(), "every launch starts at once");
    starts
}

/// Runs one round. Returns the time for submissions and starts, and the total time.
fn run_round(bench: &mut Bench, round: &str) -> (Duration, Duration) {
    let (mut submitting, mut total) = (Duration::ZERO, Duration::ZERO);
    for first in (0..LIFECYCLES).step_by(BATCH) {
        let ids = first..LIFECYCLES.min(first + BATCH);
        let submissions =
            ids.map(|job| submit(&format!("{round}-ac96-774b-bcce-{job:012}"), "free"));
        let (applied, elapsed) = bench.apply(submissions.collect());
        submitting += elapsed;
        let starts = starts_of(&applied);
        let confirm = |(job, worker_id): &(Arc<str>, Arc<str>)| Command::Started {
            job: Box::from(&**job),
            attempt: 1,
            from: Some(worker(worker_id)),
        };
        let (_, confirming) = bench.apply(starts.iter().map(confirm).collect());
        let complete = |(job, worker_id): &(Arc<str>, Arc<str>)| Command::Completed {
            job: Box::from(&**job),
            attempt: 1,
            code: 0,
            description: "".into(),
            from: Some(worker(worker_id)),
        };
        let (_, completing) = bench.apply(starts.iter().map(complete).collect());
        total += elapsed + confirming + completing;
    }
    (submitting, total)
}

/// Runs and prints all rounds. `name` keeps the job ids unique.
fn run_rounds(bench: &mut Bench, name: char, backlog: &str) {
    let rounds = (0..ROUNDS).map(|round| run_round(bench, &format!("0189{name}a5d-{round:03}")));
    let (mut submitting, mut total): (Vec<_>, Vec<_>) = rounds.unzip();
    for (what, elapsed) in [
        ("launches that start at once", &mut submitting),
        ("full lifecycles", &mut total),
    ] {
        elapsed.sort_unstable();
        println!(
            "{what}, {backlog}: {} per second at best, median {} over {ROUNDS} rounds",
            per_second(LIFECYCLES, elapsed[0]),
            per_second(LIFECYCLES, elapsed[ROUNDS / 2])
        );
    }
}

fn main() {
    let jobs: usize = std::env::args()
        .nth(1)
        .and_then(|it| it.parse().ok())
        .unwrap_or(1_000_000);
    let mut bench = setup();
    run_rounds(&mut bench, '0', "empty queue");
    bench.apply(vec![submit("head", "held")]);

    let before = resident_bytes();
    let elapsed = bench.apply_all(jobs, |job| submit(&waiting_id(job), "held"));
    let bytes = resident_bytes().saturating_sub(before);
    println!("{jobs} jobs wait: {} bytes each", bytes / jobs as u64);
    println!(
        "launches into a queue: {} per second",
        per_second(jobs, elapsed)
    );
    run_rounds(&mut bench, '1', &format!("{jobs} waiting"));

    bench.apply(vec![started("head"), completed("head")]);
    let releases = LIFECYCLES.min(jobs);
    let elapsed = bench.apply_all(2 * releases, |step| {
        let job = waiting_id(step / 2);
        if step % 2 == 0 {
            started(&job)
        } else {
            completed(&job)
        }
    });
    println!(
        "confirmed, ended, next released: {} per second",
        per_second(releases, elapsed)
    );
    walk(&mut bench);
}

/// Takes a snapshot while submissions continue.
fn walk(bench: &mut Bench) {
    assert!(
        bench.state.begin_walk().is_ok(),
        "a snapshot is in progress"
    );
    let (mut rows, mut steps, mut longest) = (0_u64, 0_usize, Duration::ZERO);
    let begun = Clock::now();
    loop {
        let step = Clock::now();
        let more = bench.state.walk(WALK_ROWS, &mut |_| rows += 1);
        longest = longest.max(step.elapsed());
        bench.apply(vec![submit(&format!("during-{steps}"), "held")]);
        steps += 1;
        if !more {
            break;
        }
    }
    println!(
        "walk: {rows} rows in {} ms, {steps} steps, the longest {} us",
        begun.elapsed().as_millis(),
        longest.as_micros()
    );
}
