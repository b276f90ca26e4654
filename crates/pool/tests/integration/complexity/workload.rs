//! A cluster of configurable size, and the operations whose cost must not grow with it.
//!
//! The cluster has one long queue behind a running job, many pools with an open window, as many
//! heads waiting for one bucket, and available workers in ten groups. Each operation touches one
//! job, window or worker and leaves the size unchanged.

use fermata_pool::ClusterState;
use fermata_pool::command::Submission;
use fermata_pool::command::{
    Algo, Command, Entry, Event, Executor, Holder, JobRequest, Settings, Term, WorkerDefinition,
};
use fermata_pool::limits::{Align, JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit};
use fermata_pool::outcome::{Applied, JobStatus, Outcome};
use fermata_pool::query::JobSelector;
use fermata_pool::time::{Boundaries, Instant, Stamp};
use fermata_pool::why::{GateView, SHOWN_MAX, What, Why};

/// Commands per entry during setup.
const BATCH: usize = 500;
/// The length of the windows that stay open, in seconds.
const WEEK_S: u32 = 604_800;
/// Rows per page of a listing.
const PAGE: usize = 20;

/// The size of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    /// Jobs queued in one pool.
    pub(crate) jobs: usize,
    /// Other pools, with a window each.
    pub(crate) pools: usize,
    /// Workers.
    pub(crate) workers: usize,
}

/// A small cluster.
pub(crate) const SMALL: Size = Size {
    jobs: 1_000,
    pools: 1_000,
    workers: 1_000,
};
/// A large cluster.
pub(crate) const LARGE: Size = Size {
    jobs: 1_000_000,
    pools: 100_000,
    workers: 10_000,
};

/// A command or query to measure.
pub(crate) struct Operation {
    pub(crate) name: &'static str,
    /// Unmeasured setup. Returns the commands to measure.
    pub(crate) prepare: fn(&mut Cluster) -> Vec<Command>,
    /// A query to measure instead of the commands.
    pub(crate) query: Option<fn(&Cluster)>,
    /// Unmeasured cleanup.
    pub(crate) restore: fn(&mut Cluster, &Applied),
}

/// A pool populated to a given size.
pub(crate) struct Cluster {
    pub(crate) state: ClusterState,
    size: Size,
    index: u64,
    now: Instant,
    /// The number of jobs submitted by measured operations.
    submitted: usize,
    /// The first queued job. The running job precedes it.
    head: usize,
    /// The last queued job.
    last: usize,
    /// The number of jobs cancelled, consecutively from the middle of the queue.
    cancelled: usize,
}

fn limits(job: JobLimit, queue: u64) -> Vec<Limit> {
    let queue = LimitKind::Queue(QueueLimit { amount: queue });
    let enabled = |kind| Limit {
        enabled: true,
        kind,
    };
    vec![enabled(LimitKind::Job(job)), enabled(queue)]
}

fn event(id: &str, job: JobLimit) -> Command {
    Command::PutEvent {
        event: Box::new(Event {
            id: id.into(),
            enabled: true,
            limits: limits(job, 10_000_000),
            ..Event::default()
        }),
        if_revision: None,
    }
}

fn submit(id: &str, event: &str) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        event: Some(event.into()),
        ..JobRequest::default()
    }))
}

/// Events that use a non-default worker selection algorithm.
const SELECTION_EVENTS: [(&str, Algo); 4] = [
    ("in-turn", Algo::RoundRobin),
    ("first", Algo::PreferFirst),
    ("last", Algo::PreferLast),
    ("any", Algo::Random),
];

/// The id of a job in the long queue.
fn queued_id(job: usize) -> String {
    format!("01890a5d-ac96-774b-bcce-{job:012}")
}

/// The key of a pool with a window.
fn key(pool: usize) -> String {
    format!("customer {pool:09} of a cluster with many of them")
}

/// A caller-executed submission in a keyed pool that allows 5 starts per window and queues the rest.
fn keyed(id: &str, key: &str, window: u64) -> Command {
    let job = JobLimit {
        rate: 5,
        window: Some(window),
        align: Some(Align::Utc),
        cap_key: Some(key.into()),
        mode: Some(Mode::Wait),
        ..JobLimit::default()
    };
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        limits: limits(job, 100),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    }))
}

/// A caller-executed submission in its own pool, sharing a bucket of one start per week.
fn contended(id: &str) -> Command {
    let job = JobLimit {
        cap_key: Some(id.into()),
        ..JobLimit::default()
    };
    let bucket = LimitKind::Rate(RateLimit {
        key: "shared".into(),
        count: 1,
        per_seconds: u64::from(WEEK_S),
        style: None,
        burst: None,
        mode: Some(Mode::Wait),
    });
    let mut limits = limits(job, 100);
    limits.push(Limit {
        enabled: true,
        kind: bucket,
    });
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        limits,
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    }))
}

/// The id of a job that uses that bucket. Only job 0 has started.
fn contender_id(job: usize) -> String {
    format!("contender-{job:09}")
}

fn started(job: &str) -> Command {
    Command::Started {
        job: job.into(),
        attempt: 1,
        from: None,
    }
}

fn completed(job: &str) -> Command {
    Command::Completed {
        job: job.into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    }
}

impl Cluster {
    /// Populates a cluster.
    pub(crate) fn new(size: Size) -> Cluster {
        let mut cluster = Cluster {
            state: ClusterState::new(),
            size,
            index: 0,
            // The start of a UTC week, so that no weekly window expires during the run.
            now: Instant::from_ms(2_943 * i64::from(WEEK_S) * 1_000),
            submitted: 0,
            head: 1,
            last: size.jobs,
            cancelled: 0,
        };
        cluster.define();
        cluster.open_windows();
        cluster.in_batches(0..size.pools, |state| vec![contended(&contender_id(state))]);
        let first = contender_id(0);
        cluster.apply(vec![started(&first), completed(&first)]);
        // The first job starts and the others are queued.
        cluster.in_batches(0..size.jobs + 1, |job| vec![submit(&queued_id(job), "one")]);
        cluster.apply(vec![started(&queued_id(0))]);
        cluster
    }

    fn define(&mut self) {
        let settings = Settings {
            finished_max: 1_000,
            ..Settings::default()
        };
        let one = JobLimit {
            amount: 1,
            ..JobLimit::default()
        };
        let free = JobLimit {
            amount: 1_000_000,
            rate: 1_000_000,
            window: Some(u64::from(WEEK_S)),
            align: Some(Align::Utc),
            ..JobLimit::default()
        };
        self.apply(vec![
            Command::Takeover,
            Command::PutSettings {
                settings: Box::new(settings),
                if_revision: None,
            },
            event("one", one),
            event("free", free.clone()),
        ]);
        for (id, algo) in SELECTION_EVENTS {
            let put = Command::PutEvent {
                event: Box::new(Event {
                    id: id.into(),
                    enabled: true,
                    limits: limits(free.clone(), 10_000_000),
                    algo,
                    ..Event::default()
                }),
                if_revision: None,
            };
            self.apply(vec![put]);
        }
        self.in_batches(0..self.size.workers, |worker| {
            let id = format!("server-{worker:06}");
            let holder = Holder {
                worker: id.as_str().into(),
                incarnation: "1".into(),
            };
            let definition = WorkerDefinition {
                id: id.into(),
                groups: vec![format!("group-{}", worker % 10).into()],
                max_jobs: Some(4),
                enabled: true,
            };
            vec![
                Command::PutWorker {
                    worker: definition,
                    if_revision: None,
                },
                Command::WorkerSeen(holder),
            ]
        });
    }

    /// Opens each pool's window by running one job in it.
    fn open_windows(&mut self) {
        self.in_batches(0..self.size.pools, |pool| {
            let id = format!("first-{pool}");
            vec![
                keyed(&id, &key(pool), u64::from(WEEK_S)),
                started(&id),
                completed(&id),
            ]
        });
    }

    fn in_batches(
        &mut self,
        numbers: core::ops::Range<usize>,
        commands: impl Fn(usize) -> Vec<Command>,
    ) {
        let (mut from, until) = (numbers.start, numbers.end);
        while from < until {
            let to = until.min(from + BATCH);
            self.apply((from..to).flat_map(&commands).collect());
            from = to;
        }
    }

    /// Applies an entry at the cluster's current time.
    pub(crate) fn apply(&mut self, commands: Vec<Command>) -> Applied {
        self.index += 1;
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(self.now),
            commands,
        };
        let applied = self.state.apply(self.index, &entry);
        let outcomes = applied.outcomes.as_deref().unwrap_or_default();
        let refused = outcomes
            .iter()
            .find(|outcome| matches!(outcome, Outcome::Refused(_)));
        assert!(applied.outcomes.is_ok() && refused.is_none(), "{refused:?}");
        applied
    }

    fn next_id(&mut self) -> String {
        self.submitted += 1;
        format!("measured-{}", self.submitted)
    }

    /// Appends a job to the long queue.
    fn enqueue_one(&mut self) {
        self.last += 1;
        self.apply(vec![submit(&queued_id(self.last), "one")]);
    }

    /// Confirms and completes every job that an entry started.
    fn finish_started(&mut self, applied: &Applied) {
        for it in &applied.moves {
            if matches!(it.status, JobStatus::Starting { .. }) {
                self.apply(vec![started(&it.job), completed(&it.job)]);
            }
        }
    }
}

/// The measured operations.
pub(crate) const OPERATIONS: [Operation; 15] = [
    Operation {
        name: "launch that starts on a server",
        prepare: |cluster| vec![submit(&cluster.next_id(), "free")],
        query: None,
        restore: Cluster::finish_started,
    },
    Operation {
        name: "launch that starts on the next server",
        prepare: |cluster| vec![submit(&cluster.next_id(), "in-turn")],
        query: None,
        restore: Cluster::finish_started,
    },
    Operation {
        name: "launch that starts on the first server",
        prepare: |cluster| vec![submit(&cluster.next_id(), "first")],
        query: None,
        restore: Cluster::finish_started,
    },
    Operation {
        name: "launch that starts on the last server",
        prepare: |cluster| vec![submit(&cluster.next_id(), "last")],
        query: None,
        restore: Cluster::finish_started,
    },
    Operation {
        name: "launch that starts on a server at random",
        prepare: |cluster| vec![submit(&cluster.next_id(), "any")],
        query: None,
        restore: Cluster::finish_started,
    },
    Operation {
        name: "launch at the end of a long queue",
        prepare: |cluster| vec![submit(&cluster.next_id(), "one")],
        query: None,
        restore: |cluster, _| {
            let job = format!("measured-{}", cluster.submitted).into();
            cluster.apply(vec![Command::Cancel { job }]);
        },
    },
    Operation {
        name: "launch into one of the pools with a window",
        prepare: |cluster| {
            let key = key(cluster.size.pools / 2);
            vec![keyed(&cluster.next_id(), &key, u64::from(WEEK_S))]
        },
        query: None,
        restore: |cluster, applied| {
            cluster.finish_started(applied);
            let scope = format!("cap:{}", key(cluster.size.pools / 2)).into();
            cluster.apply(vec![Command::Reset { scope }]);
        },
    },
    Operation {
        name: "completion that releases the next",
        prepare: |cluster| vec![completed(&queued_id(cluster.head - 1))],
        query: None,
        restore: |cluster, applied| {
            let next = queued_id(cluster.head);
            let released = applied.moves.iter().any(|it| *it.job == *next);
            assert!(released, "the head is released");
            cluster.head += 1;
            cluster.apply(vec![started(&next)]);
            cluster.enqueue_one();
        },
    },
    Operation {
        name: "release by a window that ends",
        prepare: |cluster| {
            let ids: Vec<String> = (0..6).map(|_| cluster.next_id()).collect();
            for id in &ids {
                cluster.apply(vec![keyed(id, "quick", 1)]);
            }
            for id in &ids[..5] {
                cluster.apply(vec![started(id), completed(id)]);
            }
            cluster.now = cluster.now.plus_s(1);
            Vec::new()
        },
        query: None,
        restore: |cluster, applied| {
            assert_eq!(applied.moves.len(), 1, "one job exceeded the rate");
            cluster.finish_started(applied);
            let scope = "cap:quick".into();
            cluster.apply(vec![Command::Reset { scope }]);
        },
    },
    Operation {
        name: "cancellation in the middle of the queue",
        prepare: |cluster| {
            let middle = cluster.head + cluster.size.jobs / 2;
            let job = queued_id(middle + cluster.cancelled).into();
            cluster.cancelled += 1;
            vec![Command::Cancel { job }]
        },
        query: None,
        restore: |cluster, _| cluster.enqueue_one(),
    },
    Operation {
        name: "why a job in the middle of the queue waits",
        prepare: |_| Vec::new(),
        query: Some(|cluster| {
            let middle = queued_id(cluster.head + cluster.size.jobs / 4);
            let why = cluster.state.why(&middle, cluster.now, &Boundaries::utc);
            let position = why.and_then(|why| why.position);
            assert!(position.is_some_and(|it| it as usize > cluster.size.jobs / 8));
        }),
        restore: |_, _| {},
    },
    Operation {
        name: "why the head of a pool waits for a contended bucket",
        prepare: |_| Vec::new(),
        query: Some(|cluster| {
            let middle = contender_id(cluster.size.pools / 2);
            let why = cluster.state.why(&middle, cluster.now, &Boundaries::utc);
            let is_named = |gate: &GateView<'_>| match &gate.what {
                What::Rate { ahead, .. } => ahead.len() == SHOWN_MAX && !ahead.contains(&&*middle),
                _ => false,
            };
            let names = |why: Why<'_>| why.gates.iter().any(is_named) && !why.is_exact;
            assert!(why.is_some_and(names));
        }),
        restore: |_, _| {},
    },
    Operation {
        name: "dry run of a launch",
        prepare: |_| Vec::new(),
        query: Some(|cluster| {
            if let Command::Submit(submit) = submit("asked", "free") {
                assert!(
                    cluster
                        .state
                        .dry_run(
                            &Submission::new(&submit, &[]),
                            cluster.now,
                            &Boundaries::utc
                        )
                        .is_ok()
                );
            }
        }),
        restore: |_, _| {},
    },
    Operation {
        name: "a page of pools and one of windows",
        prepare: |_| Vec::new(),
        query: Some(|cluster| {
            let middle = format!("cap:{}", key(cluster.size.pools / 2));
            let pools = cluster.state.pools(&middle, cluster.now).take(PAGE);
            assert_eq!(pools.count(), PAGE);
            let windows = cluster.state.windows(&middle, cluster.now).take(PAGE);
            assert_eq!(windows.count(), PAGE);
        }),
        restore: |_, _| {},
    },
    Operation {
        name: "a page of jobs and one of servers",
        prepare: |_| Vec::new(),
        query: Some(|cluster| {
            let middle = queued_id(cluster.head + cluster.size.jobs / 4);
            let after = cluster.state.job(&middle).map(|job| job.number);
            let page = cluster
                .state
                .select_jobs(&JobSelector::default(), after, PAGE, 10 * PAGE);
            assert_eq!(page.jobs.len(), PAGE);
            let middle = format!("server-{:06}", cluster.size.workers / 2);
            assert_eq!(cluster.state.workers(&middle).take(PAGE).count(), PAGE);
        }),
        restore: |_, _| {},
    },
];

impl Operation {
    /// Runs the operation once, wrapping the measured part in `measure`.
    pub(crate) fn run<T>(
        &self,
        cluster: &mut Cluster,
        measure: impl FnOnce(&mut dyn FnMut()) -> T,
    ) -> T {
        let mut commands = Some((self.prepare)(cluster));
        let mut applied = None;
        let cost = match self.query {
            Some(query) => measure(&mut || query(cluster)),
            None => measure(&mut || applied = commands.take().map(|it| cluster.apply(it))),
        };
        if let Some(applied) = applied {
            (self.restore)(cluster, &applied);
        }
        cost
    }
}
