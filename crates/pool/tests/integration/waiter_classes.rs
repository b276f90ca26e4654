//! Counts scheduler visits while 100,000 heads wait for one bucket and a scarce worker. Heads that
//! cannot move must not be visited (S20).

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Holder, JobRequest, Term, WorkerDefinition};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::outcome::{Applied, JobStatus};
use fermata_pool::time::{Boundaries, Instant, SECOND_US, Stamp};
use fermata_pool::why::{SHOWN_MAX, What};
use std::sync::Arc;

/// Visits per class and entry, beyond one per start: evaluate, recheck and move.
const VISITS_PER_CLASS_MAX: u64 = 3;

/// A pool and its log position.
struct Cluster {
    state: ClusterState,
    index: u64,
    now: Instant,
}

/// The work done by one entry.
struct Work {
    visits: u64,
    started: Vec<Arc<str>>,
}

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster {
            state: ClusterState::new(),
            index: 0,
            now: Instant::from_us(1_772_452_800 * SECOND_US),
        };
        cluster.apply(vec![Command::Takeover]);
        cluster
    }

    fn apply(&mut self, commands: Vec<Command>) -> Applied {
        let second = self.now.us() / SECOND_US + 1;
        let boundary = Instant::from_us(second * SECOND_US);
        let boundaries = Boundaries {
            second: boundary,
            minute: boundary,
            hour: boundary,
            day: boundary,
        };
        let stamp = Stamp {
            at: self.now,
            boundaries,
        };
        let entry = Entry {
            term: Term(1),
            stamp,
            commands,
        };
        self.index += 1;
        self.state.apply(self.index, &entry)
    }

    /// Applies an entry and asserts that it leaves no work over.
    fn apply_fully(&mut self, commands: Vec<Command>) -> Work {
        let before = self.state.heads_visited();
        let applied = self.apply(commands);
        applied.outcomes.expect("the current term");
        let due = self.state.next_deadline();
        assert!(due.is_none_or(|due| due > self.now), "heads are left over");
        let moves = applied.moves.into_iter();
        let starting = |status: &JobStatus| matches!(status, JobStatus::Starting { .. });
        Work {
            visits: self.state.heads_visited() - before,
            started: moves
                .filter(|it| starting(&it.status))
                .map(|it| it.job)
                .collect(),
        }
    }

    fn add_worker(&mut self, id: &str, max_jobs: u32) {
        let worker = WorkerDefinition {
            id: id.into(),
            groups: Vec::new(),
            max_jobs: Some(max_jobs),
            enabled: true,
        };
        let holder = Holder {
            worker: id.into(),
            incarnation: "i".into(),
        };
        self.apply(vec![
            Command::PutWorker {
                worker,
                if_revision: None,
            },
            Command::WorkerSeen(holder),
        ]);
    }

    /// Adds heads in separate pools, cycling through the weights.
    fn add_heads(&mut self, count: u64, weights: u64, buckets: &[(&str, u64)]) {
        let submissions = (0..count).map(|number| {
            let mut limits = vec![job_limit(number, 1 + number % weights), queue()];
            limits.extend(buckets.iter().map(|(key, count)| bucket(key, *count)));
            let request = JobRequest {
                id: format!("j{number}").into(),
                limits,
                // Interleave the classes, and make queue order differ from submission order.
                priority: Some(i8::try_from(number * 7 % 13).expect("less than 13")),
                ..JobRequest::default()
            };
            Command::Submit(Box::new(request))
        });
        let submissions: Vec<Command> = submissions.collect();
        for batch in submissions.chunks(1_000) {
            self.apply(batch.to_vec());
        }
    }

    /// Confirms and completes a job's first attempt: two entries.
    fn complete(&mut self, job: &str) -> [Work; 2] {
        let started = Command::Started {
            job: job.into(),
            attempt: 1,
            from: None,
        };
        let completed = Command::Completed {
            job: job.into(),
            attempt: 1,
            code: 0,
            description: "".into(),
            from: None,
        };
        [
            self.apply_fully(vec![started]),
            self.apply_fully(vec![completed]),
        ]
    }
}

fn job_limit(pool: u64, weight: u64) -> Limit {
    let kind = LimitKind::Job(JobLimit {
        amount: 1,
        cap_key: Some(format!("p{pool}").into()),
        weight: Some(weight),
        ..JobLimit::default()
    });
    Limit {
        enabled: true,
        kind,
    }
}

fn queue() -> Limit {
    Limit {
        enabled: true,
        kind: LimitKind::Queue(QueueLimit { amount: 1 }),
    }
}

fn bucket(key: &str, count: u64) -> Limit {
    let kind = LimitKind::Rate(RateLimit {
        key: key.into(),
        count,
        per_seconds: 1,
        style: Some(Style::Fixed),
        burst: None,
        mode: Some(Mode::Wait),
    });
    Limit {
        enabled: true,
        kind,
    }
}

/// Completes jobs and advances windows, checking each entry against the bound. Returns the maximum
/// visits per entry and the number of starts.
fn run(cluster: &mut Cluster, classes: u64, rounds: u64, running: Vec<Arc<str>>) -> (u64, usize) {
    let mut running = std::collections::VecDeque::from(running);
    let (mut visits_max, mut starts) = (0, 0);
    for round in 0..rounds {
        let mut done = Vec::new();
        if let Some(job) = running.pop_front() {
            done.extend(cluster.complete(&job));
        }
        if round % 3 == 0 || running.is_empty() {
            cluster.now = cluster.state.next_deadline().unwrap_or(cluster.now);
            done.push(cluster.apply_fully(Vec::new()));
        }
        for work in done {
            let bound = work.started.len() as u64 + VISITS_PER_CLASS_MAX * classes;
            assert!(work.visits <= bound, "{} of {bound} visits", work.visits);
            visits_max = visits_max.max(work.visits);
            starts += work.started.len();
            running.extend(work.started);
        }
    }
    (visits_max, starts)
}

/// The jobs running on a worker.
fn running(cluster: &Cluster, worker: &str) -> Vec<Arc<str>> {
    cluster
        .state
        .held_by(worker)
        .map(|view| view.job.id.clone())
        .collect()
}

#[test]
fn completion_visits_classes_not_heads() {
    let mut cluster = Cluster::new();
    cluster.add_worker("s", 10);
    cluster.add_heads(100_000, 10, &[("b", 4)]);
    assert!(cluster.state.job_counts().queued > 99_000);
    let running = running(&cluster, "s");
    let (visits_max, starts) = run(&mut cluster, 10, 1_200, running);
    println!("at most {visits_max} visits, {starts} starts");
    assert!(starts > 1_000, "{starts} starts");
    // Throttling is counted as if each head had been evaluated.
    assert!(cluster.state.stats().throttled > 1_000_000);
    cluster
        .state
        .check_invariants()
        .expect("a consistent state");
}

/// Classes are merged in queue order.
#[test]
fn why_lists_heads_ahead_in_queue_order() {
    let mut cluster = Cluster::new();
    cluster.add_worker("s", 10);
    cluster.add_heads(2_000, 10, &[("b", 4)]);
    let last = (0..2_000).rev().find(|number| number * 7 % 13 == 0);
    let last = format!("j{}", last.expect("a job with the lowest priority"));
    let why = cluster.state.why(&last, cluster.now, &Boundaries::utc);
    let why = why.expect("a queued job");
    let ahead = why.gates.iter().find_map(|gate| match &gate.what {
        What::Rate { ahead, .. } => Some(ahead.clone()),
        _ => None,
    });
    let waits =
        |number: &u64| cluster.state.job_status(&format!("j{number}")) == Some(JobStatus::Queued);
    let first = (0..2_000)
        .filter(|number| number * 7 % 13 == 12)
        .filter(waits);
    let first: Vec<String> = first.take(SHOWN_MAX).map(|it| format!("j{it}")).collect();
    assert!(
        !why.is_exact && ahead.expect("a bucket") == first,
        "{first:?}"
    );
}

#[test]
fn visits_per_class_are_bounded() {
    let mut cluster = Cluster::new();
    cluster.add_worker("s", 1_000);
    cluster.add_heads(20_000, 1_000, &[("b", 3)]);
    let running = running(&cluster, "s");
    let (visits_max, starts) = run(&mut cluster, 1_000, 150, running);
    println!("at most {visits_max} visits, {starts} starts");
    assert!(starts > 50, "{starts} starts");
}

#[test]
fn classes_span_two_buckets_and_two_workers() {
    let mut cluster = Cluster::new();
    cluster.add_worker("s", 10);
    cluster.add_worker("t", 7);
    cluster.add_heads(20_000, 10, &[("b", 3), ("c", 2)]);
    let running = [running(&cluster, "s"), running(&cluster, "t")].concat();
    let (visits_max, starts) = run(&mut cluster, 10, 1_000, running);
    println!("at most {visits_max} visits, {starts} starts");
    assert!(starts > 300, "{starts} starts");
    cluster
        .state
        .check_invariants()
        .expect("a consistent state");
}

#[test]
fn new_worker_wakes_heads_only_up_to_its_capacity() {
    let mut cluster = Cluster::new();
    cluster.add_heads(50_000, 10, &[]);
    cluster.add_worker("s", 50);
    let started = running(&cluster, "s").len() as u64;
    assert!(started > 5, "{started} started");
    let visits = cluster.state.heads_visited();
    assert!(
        visits <= started + 1,
        "{visits} visits for {started} starts"
    );
}
