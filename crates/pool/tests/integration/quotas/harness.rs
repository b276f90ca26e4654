//! A pool on a format with quotas, and builders for its commands.

use fermata_pool::ClusterState;
use fermata_pool::command::{
    Command, Entry, Event, Executor, Holder, JobRequest, Settings, Term, WorkerDefinition,
};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::quota::{Cost, JobOptions, Report};
use fermata_pool::snapshot::Restore;
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::trace::TraceContext;

/// The beginning of a UTC week.
pub(crate) const BEGIN: Instant = Instant::from_ms(2_943 * 604_800_000);

/// The format of a state, and the format for which its commands are encoded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Formats {
    pub(crate) state: u32,
    commands: u32,
}

impl Formats {
    pub(crate) const fn of(format: u32) -> Self {
        Self {
            state: format,
            commands: format,
        }
    }
}

pub(crate) const LATEST: Formats = Formats::of(FORMAT_LATEST);

/// Format 2, and the newest format with the commands of format 2 and with its own.
pub(crate) const FORMATS: [Formats; 3] = [
    Formats::of(2),
    Formats {
        state: FORMAT_LATEST,
        commands: 2,
    },
    LATEST,
];

/// Runs a test on each of [`FORMATS`].
pub(crate) fn on_each_format(test: fn(Formats)) {
    for formats in FORMATS {
        // Shown if the test fails.
        println!("{formats:?}");
        test(formats);
    }
}

pub(crate) struct Cluster {
    pub(crate) state: ClusterState,
    pub(crate) now: Instant,
    /// The ids of the jobs that started, in order.
    pub(crate) starts: Vec<String>,
    /// The applied entries, if they are recorded.
    pub(crate) log: Option<Vec<Entry>>,
    index: u64,
    formats: Formats,
    /// The same for the jobs and takes that completed.
    pub(crate) completions: Vec<String>,
}

impl Cluster {
    pub(crate) fn new(formats: Formats) -> Cluster {
        Cluster::with_log(formats, None)
    }

    pub(crate) fn recording(formats: Formats) -> Cluster {
        Cluster::with_log(formats, Some(Vec::new()))
    }

    fn with_log(formats: Formats, log: Option<Vec<Entry>>) -> Cluster {
        let mut cluster = Cluster {
            state: ClusterState::new(),
            now: BEGIN,
            starts: Vec::new(),
            completions: Vec::new(),
            log,
            index: 0,
            formats,
        };
        let settings = Box::new(Settings {
            start_timeout_s: 31_000_000,
            ..Settings::default()
        });
        cluster.upgrade(formats);
        cluster.apply(Command::PutSettings {
            settings,
            if_revision: None,
        });
        cluster
    }

    pub(crate) fn upgrade(&mut self, formats: Formats) {
        self.apply(Command::RaiseFormat { to: formats.state });
        self.formats = formats;
    }

    pub(crate) fn apply_all(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let takes_over = commands.first() == Some(&Command::Takeover);
        let encode = |command: Command| command.for_format(self.formats.commands);
        let entry = Entry {
            term: Term(self.state.term().0 + u64::from(takes_over)),
            stamp: Stamp::utc(self.now),
            commands: commands.into_iter().map(encode).collect(),
        };
        let applied = self.state.apply(self.index, &entry);
        if let Some(log) = &mut self.log {
            log.push(entry);
        }
        let starts = applied
            .moves
            .iter()
            .filter(|it| matches!(it.status, JobStatus::Starting { .. }));
        self.starts.extend(starts.map(|it| it.job.to_string()));
        let completions = applied
            .moves
            .iter()
            .filter(|moved| matches!(moved.status, JobStatus::Complete { .. }));
        self.completions
            .extend(completions.map(|moved| moved.job.to_string()));
        applied.outcomes.expect("the current leader")
    }

    pub(crate) fn apply(&mut self, command: Command) -> Outcome {
        self.apply_all(vec![command]).remove(0)
    }

    /// Continues from a snapshot, as a restarted node does.
    pub(crate) fn restart(&mut self) {
        let mut restore = Restore::default();
        self.state.begin_walk().expect("no other walk");
        while self.state.walk(100, &mut |row| {
            restore.push(row.clone()).expect("a consistent row");
        }) {}
        self.state = restore.finish().expect("a complete snapshot");
    }

    /// Advances to the next deadline.
    pub(crate) fn tick(&mut self) {
        self.now = self.state.next_deadline().expect("a deadline");
        self.apply_all(Vec::new());
    }

    pub(crate) fn define(&mut self, id: &str, limits: Vec<Limit>) {
        self.apply(Command::PutEvent {
            event: event(id, limits),
            if_revision: None,
        });
    }

    pub(crate) fn add_worker(&mut self, max_jobs: u32) {
        let worker = WorkerDefinition {
            id: "s".into(),
            groups: Vec::new(),
            max_jobs: Some(max_jobs),
            enabled: true,
        };
        let holder = Holder {
            worker: "s".into(),
            incarnation: "1".into(),
        };
        self.apply_all(vec![
            Command::PutWorker {
                worker,
                if_revision: None,
            },
            Command::WorkerSeen(holder),
        ]);
    }

    /// Confirms the current attempt and completes it with code 0.
    pub(crate) fn finish(&mut self, job: &str, report: Report) -> Outcome {
        let attempt = self.state.job(job).expect("a known job").job.attempt;
        let started = Command::Started {
            job: job.into(),
            attempt,
            from: None,
        };
        let completed = Command::CompletedWithReport {
            job: job.into(),
            attempt,
            code: 0,
            description: "".into(),
            from: None,
            report: Box::new(report),
        };
        self.apply_all(vec![started, completed]).remove(1)
    }
}

pub(crate) fn event(id: &str, limits: Vec<Limit>) -> Box<Event> {
    Box::new(Event {
        id: id.into(),
        enabled: true,
        limits,
        ..Event::default()
    })
}

/// A concurrency limit with a long queue.
pub(crate) fn slots(job: JobLimit) -> Vec<Limit> {
    let queue = LimitKind::Queue(QueueLimit { amount: 10_000_000 });
    Vec::from([LimitKind::Job(job), queue].map(|kind| Limit {
        enabled: true,
        kind,
    }))
}

pub(crate) fn rate(key: &str, count: u64, per_seconds: u64, style: Style) -> RateLimit {
    RateLimit {
        key: key.into(),
        count,
        per_seconds,
        style: Some(style),
        burst: None,
        mode: Some(Mode::Wait),
    }
}

pub(crate) fn bucket(key: &str, count: u64, per_seconds: u64, style: Style) -> Limit {
    Limit {
        enabled: true,
        kind: LimitKind::Rate(rate(key, count, per_seconds, style)),
    }
}

pub(crate) fn costs(window: &str, amount: u64) -> Vec<Cost> {
    vec![Cost {
        window: window.into(),
        amount,
    }]
}

/// A submission that its caller executes, unless it is put on a worker.
pub(crate) struct Job(pub(crate) JobRequest, pub(crate) JobOptions);

pub(crate) fn job(id: &str) -> Job {
    let request = JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    Job(request, JobOptions::NONE)
}

impl Job {
    pub(crate) fn of(mut self, event: &str) -> Job {
        self.0.event = Some(event.into());
        self
    }

    pub(crate) fn with(mut self, limits: impl IntoIterator<Item = Limit>) -> Job {
        self.0.limits.extend(limits);
        self
    }

    pub(crate) fn on_worker(mut self) -> Job {
        self.0.executor = None;
        self
    }

    pub(crate) fn tenant(mut self, tenant: &str) -> Job {
        self.1.tenant = Some(tenant.into());
        self
    }

    pub(crate) fn cost(mut self, window: &str, amount: u64) -> Job {
        self.1.costs.extend(costs(window, amount));
        self
    }

    pub(crate) fn submit(self) -> Command {
        self.command(None)
    }

    pub(crate) fn traced_submission(self) -> Command {
        self.command(Some(TraceContext {
            trace_id: [1; 16],
            span_id: [2; 8],
            flags: 1,
        }))
    }

    fn command(self, trace: Option<TraceContext>) -> Command {
        Command::SubmitWithOptions {
            request: Box::new(self.0),
            options: Box::new(self.1),
            key: None,
            trace,
        }
    }
}
