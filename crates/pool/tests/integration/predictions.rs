//! Predictions when heads at different gates compete for a bucket or worker. Either may get it
//! first, so times are inexact and there is no retry time.

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Submission;
use fermata_pool::command::{
    Algo, Command, Entry, Event, EventKind, Executor, Holder, JobRequest, Node, Override, Parent,
    ResolveLimits, Term, WorkerDefinition,
};
use fermata_pool::limits::{
    JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, RetryLimit, Style,
};
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::time::{Boundaries, Instant, SECOND_US, Stamp};
use fermata_pool::why::{What, Why};

struct Cluster {
    state: ClusterState,
    index: u64,
    begin: Instant,
    now: Instant,
}

fn limit(kind: LimitKind) -> Limit {
    Limit {
        enabled: true,
        kind,
    }
}

/// One start per `per_seconds`.
fn bucket(key: &str, per_seconds: u64, mode: Mode) -> Limit {
    limit(LimitKind::Rate(RateLimit {
        key: key.into(),
        count: 1,
        per_seconds,
        style: Some(Style::Sliding),
        burst: None,
        mode: Some(mode),
    }))
}

/// A shared pool, optionally limited to one start per `per_seconds`.
fn shared(key: &str, per_seconds: Option<u64>) -> Limit {
    limit(LimitKind::Job(JobLimit {
        amount: 0,
        rate: u64::from(per_seconds.is_some()),
        window: Some(per_seconds.unwrap_or(1)),
        cap_key: Some(key.into()),
        style: Some(Style::Sliding),
        align: None,
        burst: None,
        mode: None,
        weight: None,
    }))
}

fn queue(amount: u64) -> Limit {
    limit(LimitKind::Queue(QueueLimit { amount }))
}

fn submit(id: &str, limits: Vec<Limit>) -> JobRequest {
    JobRequest {
        id: id.into(),
        limits,
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    }
}

impl Cluster {
    fn new() -> Cluster {
        let begin = Instant::from_us(1_772_452_800 * SECOND_US);
        let mut cluster = Cluster {
            state: ClusterState::new(),
            index: 0,
            begin,
            now: begin,
        };
        cluster.apply(vec![Command::Takeover]);
        cluster
    }

    fn apply(&mut self, commands: Vec<Command>) {
        let stamp = Stamp {
            at: self.now,
            boundaries: Boundaries::utc(self.now),
        };
        let entry = Entry {
            term: Term(1),
            stamp,
            commands,
        };
        self.index += 1;
        let applied = self.state.apply(self.index, &entry);
        applied.outcomes.expect("the current term");
    }

    fn put_event(&mut self, event: Event) {
        self.apply(vec![Command::PutEvent {
            event: Box::new(event),
            if_revision: None,
        }]);
    }

    fn put_override(&mut self, scope: &str, sizes: Override) {
        self.apply(vec![Command::PutOverride {
            scope: scope.into(),
            sizes,
        }]);
    }

    fn submit(&mut self, id: &str, limits: Vec<Limit>) {
        let request = submit(id, limits);
        self.apply(vec![Command::Submit(Box::new(request))]);
    }

    fn submit_later(&mut self, id: &str, delay_s: u64, priority: i8, limits: Vec<Limit>) {
        let later = JobRequest {
            delay_s: Some(delay_s),
            priority: Some(priority),
            ..submit(id, limits)
        };
        self.apply(vec![Command::Submit(Box::new(later))]);
    }

    /// A time relative to the start of the test.
    fn second(&self, second: i64) -> Instant {
        self.begin.plus_us(second * SECOND_US)
    }

    /// Advances time, with a tick at every deadline.
    fn advance_to(&mut self, second: i64) {
        let until = self.second(second);
        while let Some(next) = self.state.next_deadline().filter(|next| *next <= until) {
            self.now = next.max(self.now);
            self.apply(Vec::new());
        }
        self.now = until;
        self.apply(Vec::new());
    }

    fn why(&self, id: &str) -> Why<'_> {
        let why = self.state.why(id, self.now, &Boundaries::utc);
        why.expect("a known job")
    }

    fn dry_run(&self, request: &JobRequest) -> Why<'_> {
        let would = self
            .state
            .dry_run(&Submission::new(request, &[]), self.now, &Boundaries::utc);
        would.expect("a valid launch")
    }

    fn is_running(&self, id: &str) -> bool {
        matches!(self.state.job_status(id), Some(JobStatus::Starting { .. }))
    }
}

/// The jobs listed as ahead at a bucket.
fn ahead<'a>(why: &'a Why<'_>, bucket: &str) -> &'a [&'a str] {
    let found = why.gates.iter().find_map(|gate| match &gate.what {
        What::Rate { name, ahead, .. } if name == bucket => Some(&ahead[..]),
        _ => None,
    });
    found.expect("a bucket that the job uses")
}

#[test]
fn head_at_another_bucket_makes_prediction_inexact() {
    let mut cluster = Cluster::new();
    cluster.submit("x", vec![bucket("p", 3, Mode::Wait)]);
    cluster.submit("y", vec![bucket("q", 5, Mode::Wait)]);
    let both = [bucket("p", 3, Mode::Wait), bucket("q", 5, Mode::Wait)];
    cluster.submit("a", [vec![shared("a", None)], both.to_vec()].concat());
    cluster.submit("b", vec![shared("b", None), bucket("q", 5, Mode::Wait)]);
    let why = cluster.why("b");
    assert_eq!(
        (why.earliest, why.is_exact),
        (Some(cluster.second(5)), false)
    );
    assert_eq!(ahead(&why, "rate:q"), ["a"]);
    let first = cluster.why("a");
    assert_eq!(
        (first.earliest, first.is_exact),
        (Some(cluster.second(5)), true)
    );
    cluster.advance_to(5);
    assert!(cluster.is_running("a") && !cluster.is_running("b"));
}

#[test]
fn head_at_its_pool_rate_makes_prediction_inexact() {
    let mut cluster = Cluster::new();
    let own = |key, per_seconds| vec![shared(key, Some(per_seconds)), queue(9)];
    let and_bucket = |key, s| [own(key, s), vec![bucket("k", 6, Mode::Skip)]].concat();
    cluster.submit("a0", own("a", 3));
    cluster.submit("b0", own("b", 5));
    cluster.submit("a1", and_bucket("a", 3));
    cluster.submit("b1", and_bucket("b", 5));
    let why = cluster.why("b1");
    assert!(!why.is_exact && why.aborts.is_none(), "{why:?}");
    assert_eq!(ahead(&why, "rate:k"), ["a1"]);
    cluster.advance_to(5);
    let reason = Reason::RateLimited;
    assert_eq!(
        cluster.state.job_status("b1"),
        Some(JobStatus::Aborted { reason })
    );
}

#[test]
fn possible_head_abort_lowers_earliest_start() {
    let mut cluster = Cluster::new();
    let own = |key, per_seconds| vec![shared(key, Some(per_seconds)), queue(9)];
    cluster.submit("k1", vec![bucket("k1", 8, Mode::Wait)]);
    cluster.submit("f0", own("f", 3));
    cluster.submit("g0", own("g", 2));
    let skips = [bucket("k2", 30, Mode::Skip), bucket("k1", 8, Mode::Wait)];
    cluster.submit("f1", [own("f", 3), skips.to_vec()].concat());
    cluster.submit("f2", own("f", 3));
    cluster.submit(
        "g1",
        [own("g", 2), vec![bucket("k2", 30, Mode::Skip)]].concat(),
    );
    let earliest = cluster.why("f2").earliest;
    cluster.advance_to(3);
    assert!(cluster.is_running("f2"));
    assert_eq!(earliest, Some(cluster.second(3)));
}

#[test]
fn contended_bucket_gives_no_retry_time() {
    let mut cluster = Cluster::new();
    let own = vec![shared("a", Some(3)), queue(9)];
    cluster.submit("a0", own.clone());
    cluster.submit("k0", vec![bucket("k", 5, Mode::Wait)]);
    cluster.submit("a1", [own, vec![bucket("k", 5, Mode::Wait)]].concat());
    cluster.submit("c", vec![bucket("k", 5, Mode::Skip)]);
    assert!(matches!(
        cluster.state.job_status("c"),
        Some(JobStatus::Aborted { .. })
    ));
    assert_eq!(
        cluster.state.admits_at("c", cluster.now, &Boundaries::utc),
        None
    );
}

/// Found by `random_contention` with the seed 16222557382909181215.
#[test]
fn retry_time_is_when_a_slot_blocks_before_a_skip_bucket() {
    let mut cluster = Cluster::new();
    let one = limit(LimitKind::Job(JobLimit {
        amount: 1,
        rate: 0,
        window: None,
        cap_key: Some("a".into()),
        style: None,
        align: None,
        burst: None,
        mode: None,
        weight: None,
    }));
    let limits = vec![one, queue(9), bucket("k", 5, Mode::Skip)];
    cluster.submit("a0", limits.clone());
    let expires_at = cluster.second(2);
    cluster.put_override(
        "cap:a",
        Override {
            count: None,
            window_s: None,
            amount: Some(2),
            expires_at: Some(expires_at),
            note: "".into(),
        },
    );
    cluster.submit("a1", limits.clone());
    let reason = Reason::RateLimited;
    assert_eq!(
        cluster.state.job_status("a1"),
        Some(JobStatus::Aborted { reason })
    );
    // The bucket opens at second 5, but the slot blocks first from second 2.
    let admits = cluster.state.admits_at("a1", cluster.now, &Boundaries::utc);
    assert_eq!(admits, Some(expires_at));
    cluster.advance_to(2);
    cluster.submit("a2", limits);
    assert_eq!(cluster.state.job_status("a2"), Some(JobStatus::Queued));
}

#[test]
fn delayed_job_without_queue_room_is_predicted_to_abort() {
    let own = vec![shared("p", Some(10))];
    let with_queue = |amount| [own.clone(), vec![queue(amount)]].concat();
    let waits = JobStatus::Queued;
    let aborted = |reason| JobStatus::Aborted { reason };
    for (delay_s, priority, limits, expected) in [
        (4, 0, own.clone(), aborted(Reason::RateLimited)),
        (4, 0, with_queue(1), aborted(Reason::QueueFull)),
        (4, 9, with_queue(1), aborted(Reason::QueueFull)),
        (4, 0, with_queue(2), waits),
    ] {
        let mut cluster = Cluster::new();
        cluster.submit("p0", own.clone());
        cluster.submit("p1", with_queue(1));
        cluster.submit_later("later", delay_s, priority, limits);
        let why = cluster.why("later");
        let at = cluster.second(4);
        let predicted = match &expected {
            JobStatus::Aborted { reason } => (None, Some((at, *reason))),
            _ => (Some(cluster.second(10)), None),
        };
        assert_eq!((why.earliest, why.aborts), predicted, "{expected:?}");
        cluster.advance_to(4);
        assert_eq!(cluster.state.job_status("later"), Some(expected));
    }
    let mut cluster = Cluster::new();
    cluster.submit("p0", own.clone());
    cluster.submit("p1", with_queue(1));
    cluster.submit_later("after", 11, 0, own);
    // By then the head has started, and it is unknown whether another job waits.
    assert_eq!(cluster.why("after").aborts, None);
}

#[test]
fn retry_due_after_the_queue_timeout_is_evaluated_once() {
    let retry = limit(LimitKind::Retry(RetryLimit {
        amount: 1,
        duration: 30,
        backoff: None,
    }));
    for (per_seconds, starts) in [(10, true), (100, false)] {
        let mut cluster = Cluster::new();
        cluster.apply(vec![Command::RaiseFormat { to: 3 }]);
        let limits = vec![shared("p", Some(per_seconds)), queue(5), retry.clone()];
        let submitted = Command::Submit(Box::new(submit("retried", limits.clone())));
        cluster.apply(vec![Command::With {
            command: Box::new(submitted),
            attributes: vec![Attribute::QueueTimeout(5)],
        }]);
        cluster.apply(vec![Command::StartActionFailed {
            job: "retried".into(),
            attempt: 1,
            description: "".into(),
        }]);
        cluster.submit("other", limits);
        cluster.apply(vec![Command::Started {
            job: "other".into(),
            attempt: 1,
            from: None,
        }]);
        let (why, due) = (cluster.why("retried"), cluster.second(30));
        let expected = match starts {
            true => (Some(due), None),
            false => (None, Some((due, Reason::RateLimited))),
        };
        assert_eq!((why.earliest, why.aborts), expected);
        cluster.advance_to(29);
        assert_eq!(
            cluster.state.job_status("retried"),
            Some(JobStatus::Delayed)
        );
        cluster.advance_to(30);
        let reason = Reason::RateLimited;
        let is_aborted = cluster.state.job_status("retried") == Some(JobStatus::Aborted { reason });
        assert_eq!(
            (cluster.is_running("retried"), is_aborted),
            (starts, !starts)
        );
    }
}

#[test]
fn dry_run_matches_why_for_unresolved_limits() {
    let mut cluster = Cluster::new();
    let event = Event {
        id: "e".into(),
        enabled: true,
        limits: vec![shared("p", Some(10))],
        resolve: ResolveLimits::FirstStart,
        ..Event::default()
    };
    cluster.put_event(event);
    let later = JobRequest {
        event: Some("e".into()),
        delay_s: Some(5),
        ..submit("later", Vec::new())
    };
    let dry = cluster.dry_run(&later);
    let dry = (dry.pool, dry.earliest, dry.is_exact, dry.gates.len());
    cluster.apply(vec![Command::Submit(Box::new(later))]);
    let why = cluster.why("later");
    assert_eq!(dry, (why.pool, why.earliest, why.is_exact, why.gates.len()));
    assert_eq!(dry.1, Some(cluster.second(5)));
    assert!(!dry.2);
}

#[test]
fn dry_run_is_consistent_before_a_pending_tick() {
    let mut cluster = Cluster::new();
    let own = vec![shared("p", Some(3)), queue(1)];
    cluster.submit("p0", own.clone());
    cluster.submit("p1", own);
    let no_queue = submit("n", vec![shared("p", Some(3))]);
    let before = cluster.dry_run(&no_queue).status;
    cluster.now = cluster.second(3);
    // The rate is open but the head has not started yet, so the result is unchanged.
    assert_eq!(cluster.dry_run(&no_queue).status, before);
    let mut held = Cluster::new();
    let sizes = Override {
        count: Some(0),
        expires_at: Some(held.second(3)),
        ..Override::default()
    };
    held.put_override("rate:k", sizes);
    let k = submit("n", vec![bucket("k", 5, Mode::Skip)]);
    held.now = held.second(3);
    assert!(matches!(
        held.dry_run(&k).status,
        JobStatus::Starting { .. }
    ));
}

#[test]
fn competing_delayed_job_makes_prediction_inexact() {
    let mut cluster = Cluster::new();
    let own = vec![shared("a", Some(10)), queue(9)];
    cluster.submit("a0", own.clone());
    cluster.submit("a1", own.clone());
    let exact = |cluster: &Cluster, id| (cluster.why(id).earliest, cluster.why(id).is_exact);
    assert_eq!(exact(&cluster, "a1"), (Some(cluster.second(10)), true));
    // An unrelated job in another pool has no effect.
    cluster.submit_later("other", 3, 0, vec![shared("b", Some(5))]);
    assert_eq!(exact(&cluster, "a1"), (Some(cluster.second(10)), true));
    // Nor does one that will wait behind it.
    cluster.submit_later("behind", 3, 0, own.clone());
    assert_eq!(exact(&cluster, "a1"), (Some(cluster.second(10)), true));
    cluster.submit_later("first", 9, 5, own);
    assert_eq!(exact(&cluster, "a1"), (Some(cluster.second(10)), false));
    cluster.advance_to(10);
    assert!(cluster.is_running("first") && !cluster.is_running("a1"));

    cluster.submit("k0", vec![bucket("k", 10, Mode::Skip)]);
    let skip = vec![bucket("k", 10, Mode::Skip)];
    cluster.submit("k1", skip.clone());
    let admits = |cluster: &Cluster| cluster.state.admits_at("k1", cluster.now, &Boundaries::utc);
    assert_eq!(admits(&cluster), Some(cluster.second(20)));
    // Due exactly when the bucket opens.
    cluster.submit_later("k2", 10, 0, skip.clone());
    assert_eq!(admits(&cluster), None);
    cluster.advance_to(20);
    assert!(cluster.is_running("k2"));
    cluster.submit("k3", skip);
    let reason = Reason::RateLimited;
    assert_eq!(
        cluster.state.job_status("k3"),
        Some(JobStatus::Aborted { reason })
    );
}

#[test]
fn delayed_job_scan_is_bounded() {
    let mut cluster = Cluster::new();
    let own = vec![shared("a", Some(100)), queue(9)];
    cluster.submit("a0", own.clone());
    cluster.submit("a1", own);
    for number in 0..64 {
        cluster.submit_later(&format!("d{number}"), 9, 0, Vec::new());
    }
    assert!(cluster.why("a1").is_exact);
    cluster.submit_later("d64", 9, 0, Vec::new());
    assert!(!cluster.why("a1").is_exact, "unscanned jobs may compete");
}

/// An online worker with the given capacity.
fn worker(id: &str, groups: &[&str], max_jobs: Option<u32>) -> Vec<Command> {
    let definition = WorkerDefinition {
        id: id.into(),
        groups: groups.iter().map(|group| (*group).into()).collect(),
        max_jobs,
        enabled: true,
    };
    let holder = Holder {
        worker: id.into(),
        incarnation: "1".into(),
    };
    vec![
        Command::PutWorker {
            worker: definition,
            if_revision: None,
        },
        Command::WorkerSeen(holder),
    ]
}

fn on_worker(id: &str, targets: &[&str], limits: Vec<Limit>) -> JobRequest {
    JobRequest {
        executor: Some(Executor::Worker),
        targets: Some(targets.iter().map(|target| (*target).into()).collect()),
        ..submit(id, limits)
    }
}

#[test]
fn only_jobs_with_shared_workers_compete() {
    let mut cluster = Cluster::new();
    cluster.apply(worker("one", &["left", "all"], Some(9)));
    cluster.apply(worker("two", &["right", "all"], Some(9)));
    let own = || vec![shared("a", Some(10)), queue(9)];
    let submissions = [
        on_worker("a0", &["left"], own()),
        on_worker("a1", &["left"], own()),
        on_worker("nowhere", &["none"], vec![queue(9)]),
        on_worker("right", &["right"], vec![shared("b", Some(99)), queue(9)]),
        on_worker("right2", &["right"], vec![shared("b", Some(99)), queue(9)]),
    ];
    cluster.apply(submissions.map(|it| Command::Submit(Box::new(it))).to_vec());
    assert!(cluster.why("a1").is_exact, "{:?}", cluster.why("a1"));
    for targets in [&["one"][..], &["none", "all"], &[]] {
        let name = format!("of {targets:?}");
        let limits = vec![shared(&name, Some(5)), queue(9)];
        let ids = [format!("{}0", targets.len()), format!("{}1", targets.len())];
        let others = ids
            .clone()
            .map(|id| on_worker(&id, targets, limits.clone()));
        cluster.apply(others.map(|it| Command::Submit(Box::new(it))).to_vec());
        assert!(!cluster.why("a1").is_exact, "{targets:?}");
        let cancel = |job: &String| Command::Cancel {
            job: job.as_str().into(),
        };
        cluster.apply(ids.iter().map(cancel).collect());
        assert!(cluster.why("a1").is_exact, "{targets:?}");
    }
}

#[test]
fn workers_are_listed_once_with_remaining_capacity() {
    let mut cluster = Cluster::new();
    cluster.apply(worker("big", &["left", "all"], None));
    cluster.apply(worker("small", &["all"], Some(3)));
    let targets = ["left", "all", "big", "small"];
    let limits = vec![shared("a", Some(10)), queue(9)];
    let submissions = ["a0", "a1"].map(|id| on_worker(id, &targets, limits.clone()));
    cluster.apply(submissions.map(|it| Command::Submit(Box::new(it))).to_vec());
    let why = cluster.why("a1");
    let rooms = why.gates.iter().find_map(|gate| match &gate.what {
        What::Worker { workers, .. } => Some(workers.iter().map(|it| (it.id, it.room)).collect()),
        _ => None,
    });
    let rooms: Vec<_> = rooms.expect("a job that needs a server");
    assert_eq!(rooms, [("big", None), ("small", Some(3))]);
}

#[test]
fn dry_run_names_no_worker_for_random_selection() {
    let mut cluster = Cluster::new();
    cluster.apply(worker("one", &[], Some(3)));
    cluster.apply(worker("two", &[], Some(3)));
    for (algo, named) in [(Algo::FewestJobs, Some("one")), (Algo::Random, None)] {
        let event = Event {
            id: "e".into(),
            enabled: true,
            algo,
            ..Event::default()
        };
        cluster.put_event(event);
        let plain = JobRequest {
            event: Some("e".into()),
            executor: None,
            ..submit("j", Vec::new())
        };
        let attempt = 1;
        let worker = named.map(Into::into);
        assert_eq!(
            cluster.dry_run(&plain).status,
            JobStatus::Starting { attempt, worker }
        );
    }
}

/// Found by `random_contention` with the seeds 7493512119800753917 (rate) and 1585418828797580484
/// (slot).
#[test]
fn override_expiry_reevaluates_the_head() {
    let mut one_slot = shared("k", None);
    if let LimitKind::Job(limit) = &mut one_slot.kind {
        limit.amount = 1;
    }
    let blockers = [
        ("rate:k", vec![bucket("k", 100, Mode::Wait)]),
        ("cap:k", vec![one_slot, queue(1)]),
    ];
    for (scope, limits) in blockers {
        let mut cluster = Cluster::new();
        let event = Event {
            id: "e".into(),
            enabled: true,
            limits,
            ..Event::default()
        };
        cluster.put_event(event);
        let of_event = |id: &str| JobRequest {
            event: Some("e".into()),
            ..submit(id, Vec::new())
        };
        let submissions = ["k0", "k1"].map(|id| Command::Submit(Box::new(of_event(id))));
        cluster.apply(submissions.to_vec());
        let sizes = Override {
            window_s: Some(50),
            expires_at: Some(cluster.second(5)),
            ..Override::default()
        };
        cluster.apply(vec![
            Command::PutOverride {
                scope: scope.into(),
                sizes,
            },
            Command::DeleteEvent {
                event: "e".into(),
                if_revision: None,
            },
        ]);
        let reason = Reason::EventMissing;
        let aborts = cluster.why("k1").aborts;
        assert_eq!(aborts, Some((cluster.second(5), reason)), "{scope}");
        cluster.advance_to(5);
        let actual = cluster.state.job_status("k1");
        assert_eq!(actual, Some(JobStatus::Aborted { reason }), "{scope}");
    }
}

/// An expiring override also wakes a head that a contended bucket may abort.
#[test]
fn override_expiry_wakes_a_head_that_may_abort() {
    let of_pool = |amount| {
        let mut slots = shared("k", None);
        if let LimitKind::Job(limit) = &mut slots.kind {
            limit.amount = amount;
        }
        vec![slots, queue(1)]
    };
    let mut cluster = Cluster::new();
    let event = Event {
        id: "e".into(),
        enabled: true,
        limits: [of_pool(1), vec![bucket("b", 100, Mode::Skip)]].concat(),
        ..Event::default()
    };
    cluster.put_event(event);
    cluster.submit("runs", of_pool(1));
    let head = JobRequest {
        event: Some("e".into()),
        ..submit("head", Vec::new())
    };
    cluster.apply(vec![Command::Submit(Box::new(head))]);
    for id in ["takes", "waits"] {
        cluster.submit(id, vec![bucket("b", 100, Mode::Wait)]);
    }
    cluster.submit_later("later", 10, 0, of_pool(2));
    let sizes = Override {
        window_s: Some(50),
        expires_at: Some(cluster.second(5)),
        ..Override::default()
    };
    cluster.apply(vec![
        Command::PutOverride {
            scope: "cap:k".into(),
            sizes,
        },
        Command::DeleteEvent {
            event: "e".into(),
            if_revision: None,
        },
    ]);
    assert_eq!(cluster.state.job_status("head"), Some(JobStatus::Queued));
    assert_eq!(cluster.why("later").aborts, None);
    cluster.advance_to(10);
    assert!(cluster.is_running("later"));
}

/// Found by `random_scenarios` with the seed 4091809618170031125.
#[test]
fn batch_dry_run_places_workflow_nodes() {
    let mut cluster = Cluster::new();
    let workflow = Event {
        id: "w".into(),
        enabled: true,
        kind: EventKind::Workflow,
        nodes: vec![Node {
            id: "n".into(),
            ..Node::default()
        }],
        ..Event::default()
    };
    cluster.apply(worker("s", &[], None));
    cluster.put_event(workflow);
    let parent = JobRequest {
        event: Some("w".into()),
        ..submit("p", Vec::new())
    };
    let node = JobRequest {
        parent: Some(Parent {
            job: "p".into(),
            node: "n".into(),
        }),
        ..on_worker("c", &[], Vec::new())
    };
    let batch = [&parent, &node];
    let dry_run = cluster.state.dry_run_batch(
        &batch.map(|it| Submission::new(it, &[])),
        cluster.now,
        &Boundaries::utc,
    );
    let mut dry_run = dry_run.expect("a small batch");
    dry_run.submit(&Submission::new(&parent, &[]));
    let status = dry_run
        .predict(&Submission::new(&node, &[]))
        .map(|why| why.status);
    let (attempt, worker) = (1, Some("s".into()));
    assert_eq!(status, Ok(JobStatus::Starting { attempt, worker }));
}

/// Found by `random_mixed_gates` with the seed 13877587466833855502.
#[test]
fn start_under_an_override_may_change_window_settings() {
    let mut cluster = Cluster::new();
    cluster.submit("first", vec![bucket("k", 8, Mode::Wait)]);
    let in_time = |key| vec![shared(key, Some(1)), bucket("k", 2, Mode::Wait)];
    for key in ["a", "b"] {
        cluster.submit(&format!("{key}0"), vec![shared(key, Some(1))]);
    }
    let sizes = Override {
        count: Some(2),
        expires_at: Some(cluster.second(1)),
        ..Override::default()
    };
    cluster.put_override("rate:k", sizes);
    for key in ["a", "b"] {
        let limits = [in_time(key), vec![queue(9)]].concat();
        cluster.submit(&format!("{key}1"), limits);
    }
    let predicted = cluster.why("b1");
    assert!(!predicted.is_exact);
    assert!(
        predicted.earliest <= Some(cluster.second(1)),
        "{:?}",
        predicted.earliest
    );
}

/// Found by `random_scenarios` with the seed 10103226768756351031.
#[test]
fn batch_dry_run_does_not_advance_time() {
    let mut cluster = Cluster::new();
    let retry = limit(LimitKind::Retry(RetryLimit {
        amount: 1,
        duration: 0,
        backoff: None,
    }));
    // No worker takes the job, so it is retried in the next entry.
    let event = Event {
        id: "e".into(),
        enabled: true,
        limits: vec![retry],
        ..Event::default()
    };
    cluster.put_event(event);
    let of_event = |id: &str, limits| JobRequest {
        event: Some("e".into()),
        ..on_worker(id, &[], limits)
    };
    let first = of_event("first", Vec::new());
    let second = of_event("second", vec![bucket("k", 1, Mode::Wait), queue(1)]);
    let batch = [&first, &second];
    let dry_run = cluster.state.dry_run_batch(
        &batch.map(|it| Submission::new(it, &[])),
        cluster.now,
        &Boundaries::utc,
    );
    let mut dry_run = dry_run.expect("a small batch");
    dry_run.submit(&Submission::new(&first, &[]));
    let predicted = dry_run
        .predict(&Submission::new(&second, &[]))
        .map(|why| why.status);
    let submissions = batch.map(|request| Command::Submit(Box::new(request.clone())));
    cluster.apply(submissions.to_vec());
    assert_eq!(predicted, Ok(JobStatus::Queued));
    assert_eq!(cluster.state.job_status("second"), Some(JobStatus::Queued));
}

/// Found by `random_mixed_gates` with the seed 7493512119800753917.
#[test]
fn competition_for_the_head_makes_abort_reason_unknown() {
    let reason = |taken: bool| {
        let mut cluster = Cluster::new();
        let own = shared("a", None);
        let waits = vec![own.clone(), queue(9), bucket("k", 10, Mode::Wait)];
        let head = on_worker("head", &[], waits);
        cluster.apply(vec![Command::Submit(Box::new(head))]);
        cluster.submit_later("behind", 5, 0, vec![own]);
        if taken {
            cluster.submit_later("taker", 3, 0, vec![bucket("k", 10, Mode::Wait)]);
        }
        let predicted = cluster.why("behind").aborts;
        cluster.advance_to(5);
        (
            predicted.map(|(_, reason)| reason),
            cluster.state.job_status("behind"),
        )
    };
    let aborted = |reason| Some(JobStatus::Aborted { reason });
    let no_worker = Reason::NoWorker;
    assert_eq!(reason(false), (Some(no_worker), aborted(no_worker)));
    assert_eq!(reason(true), (None, aborted(Reason::RateLimited)));
}
