//! Runs clients against a pool in virtual time. Times are microseconds since the start.

use super::work::{Kind, Work};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Event, Holder, Settings, WorkerDefinition};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::named_quota::Quota;
use fermata_pool::outcome::{JobStatus, Move, Outcome, Reason, Refusal};
use fermata_pool::snapshot::{Restore, Row};
use fermata_pool::time::{Instant, Stamp};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The beginning of a UTC week.
const BEGIN: Instant = Instant::from_ms(2_943 * 604_800_000);

const KEYED_EVENT: &str = "keyed";

/// The SplitMix64 generator, which gives the same numbers everywhere.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn between(&mut self, least: u64, most: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        least + (mixed ^ (mixed >> 31)) % (most - least + 1)
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        self.between(1, count) == 1
    }

    pub(crate) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.between(1, items.len() as u64) as usize - 1].clone()
    }
}

/// When a client sends its next request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// As soon as one starts, so that this many always wait.
    Backlog(u64),
    /// As soon as one has finished, so that this many are waiting or running.
    InFlight(u64),
}

struct Client {
    pace: Pace,
    next: Box<dyn FnMut() -> Work>,
    is_stopped: bool,
}

/// A job or take. Its index in [`Driver::jobs`] is its ID.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) work: Work,
    pub(crate) launched_at: i64,
    pub(crate) started_at: Option<i64>,
    pub(crate) worker: Option<Arc<str>>,
    pub(crate) aborted: Option<Reason>,
    client: Option<usize>,
    /// How often it was replaced, if it has a dedup key.
    revision: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Submitted,
    Started,
    Completed,
    /// A job was aborted, or a take denied.
    Rejected,
}

enum Action {
    Submit { client: usize },
    Finish { job: usize },
}

pub(crate) struct Driver {
    pub(crate) state: ClusterState,
    pub(crate) now: i64,
    pub(crate) jobs: Vec<Record>,
    /// What the last step or submission did to which job, in order.
    pub(crate) changes: Vec<(usize, Change)>,
    clients: Vec<Client>,
    /// The clients' next actions, by time and then in the order of planning.
    agenda: BTreeMap<(i64, u64), Action>,
    planned: u64,
    index: u64,
    /// A pool restored from a snapshot, which gets the same entries.
    replica: Option<ClusterState>,
}

impl Driver {
    pub(crate) fn new(format: u32) -> Driver {
        let mut driver = Driver {
            state: ClusterState::new(),
            now: 0,
            jobs: Vec::new(),
            changes: Vec::new(),
            clients: Vec::new(),
            agenda: BTreeMap::new(),
            planned: 0,
            index: 0,
            replica: None,
        };
        let settings = Box::new(Settings {
            start_timeout_s: 31_000_000,
            finished_max: 16,
            ..Settings::default()
        });
        driver.apply(Command::RaiseFormat { to: format });
        driver.apply(Command::PutSettings {
            settings,
            if_revision: None,
        });
        driver
    }

    pub(crate) fn with_quota(quota: Quota) -> Driver {
        let mut driver = Driver::new(FORMAT_LATEST);
        driver.apply(Command::PutQuota {
            quota: Box::new(quota),
            if_revision: None,
            calendars: Vec::new(),
        });
        driver
    }

    pub(crate) fn put_worker(&mut self, id: &str, max_jobs: u64, enabled: bool) {
        let worker = WorkerDefinition {
            id: id.into(),
            groups: Vec::new(),
            max_jobs: Some(max_jobs as u32),
            enabled,
        };
        self.apply(Command::PutWorker {
            worker,
            if_revision: None,
        });
    }

    pub(crate) fn add_worker(&mut self, id: &str, max_jobs: u64) {
        self.put_worker(id, max_jobs, true);
        self.apply(Command::WorkerSeen(Holder {
            worker: id.into(),
            incarnation: "1".into(),
        }));
    }

    /// Adds a client that sends the same request again and again.
    pub(crate) fn repeat(&mut self, pace: Pace, work: Work) -> usize {
        self.add_client(pace, move || work.clone())
    }

    pub(crate) fn add_client(&mut self, pace: Pace, next: impl FnMut() -> Work + 'static) -> usize {
        let client = self.clients.len();
        self.clients.push(Client {
            pace,
            next: Box::new(next),
            is_stopped: false,
        });
        let (Pace::Backlog(count) | Pace::InFlight(count)) = pace;
        for _ in 0..count {
            self.plan(0, Action::Submit { client });
        }
        client
    }

    pub(crate) fn stop(&mut self, client: usize) {
        self.clients[client].is_stopped = true;
    }

    pub(crate) fn submit(&mut self, work: Work) -> usize {
        self.changes.clear();
        self.submit_for(None, work, None)
    }

    /// Submits a job that `replace` can replace.
    pub(crate) fn submit_keyed(&mut self, work: Work) -> usize {
        self.changes.clear();
        let event = Box::new(Event {
            id: KEYED_EVENT.into(),
            enabled: true,
            ..Event::default()
        });
        let if_revision = None;
        self.apply(Command::PutEvent { event, if_revision });
        self.submit_for(None, work, Some(0))
    }

    /// Replaces a waiting job with an equal one, which takes over its record.
    pub(crate) fn replace(&mut self, job: usize) {
        self.changes.clear();
        *self.jobs[job].revision.as_mut().expect("a dedup key") += 1;
        self.apply(self.command_of(job));
    }

    fn id_of(&self, job: usize) -> String {
        let revision = self.jobs[job].revision;
        revision.map_or_else(|| job.to_string(), |it| format!("{job}.{it}"))
    }

    fn command_of(&self, job: usize) -> Command {
        let record = &self.jobs[job];
        match record.work.command(&self.id_of(job)) {
            Command::SubmitWithOptions {
                mut request,
                options,
                ..
            } if record.revision.is_some() => {
                request.event = Some(KEYED_EVENT.into());
                let key = Attribute::DedupKey(job.to_string().into());
                let mut attributes = vec![key, Attribute::Replace];
                attributes
                    .extend((!options.costs.is_empty()).then_some(Attribute::Costs(options.costs)));
                attributes.extend(options.tenant.map(Attribute::Tenant));
                Command::Submit(request).with(attributes)
            }
            command => command,
        }
    }

    /// Completes a running job ahead of its time.
    pub(crate) fn finish_in(&mut self, delay_us: i64, job: usize) {
        self.plan(delay_us, Action::Finish { job });
    }

    pub(crate) fn instant(&self) -> Instant {
        BEGIN.plus_us(self.now)
    }

    /// The time of the next step.
    pub(crate) fn next_at(&self) -> i64 {
        let action = self.agenda.first_key_value().map(|(key, _)| key.0);
        self.deadline().min(action.unwrap_or(i64::MAX))
    }

    /// Applies the pool's next deadline or the next action, whichever is first.
    pub(crate) fn step(&mut self) {
        self.changes.clear();
        self.now = self.next_at();
        if self.deadline() <= self.now {
            self.apply_all(Vec::new());
            assert!(self.deadline() > self.now, "a deadline did not advance");
            return;
        }
        match self.agenda.pop_first().expect("something to do").1 {
            Action::Submit { client } if self.clients[client].is_stopped => {}
            Action::Submit { client } => {
                let work = (self.clients[client].next)();
                self.submit_for(Some(client), work, None);
            }
            Action::Finish { job } => self.finish(job),
        }
    }

    pub(crate) fn run_until(&mut self, end: i64) {
        while self.next_at() <= end {
            self.step();
        }
        self.now = end;
    }

    /// Runs until the job starts, and returns its wait unless that exceeds `most_us`.
    pub(crate) fn wait_of(&mut self, job: usize, most_us: i64) -> Option<i64> {
        let launched_at = self.jobs[job].launched_at;
        while self.jobs[job].started_at.is_none() && self.next_at() <= launched_at + most_us {
            self.step();
        }
        let wait = self.jobs[job].started_at.map(|at| at - launched_at);
        wait.filter(|it| *it <= most_us)
    }

    /// The work that started in a period.
    pub(crate) fn started(&self, period: Range<i64>) -> impl Iterator<Item = &Work> {
        let is_within = move |it: &&Record| it.started_at.is_some_and(|at| period.contains(&at));
        self.jobs.iter().filter(is_within).map(|it| &it.work)
    }

    /// Restores a snapshot into a second pool, which must treat all later entries alike (S37).
    pub(crate) fn restore_replica(&mut self) {
        assert_eq!(self.state.check_invariants(), Ok(()));
        let mut restore = Restore::default();
        let mut push = |row: &Row<'_>| restore.push(row.clone()).expect("a consistent row");
        self.state.begin_walk().expect("no snapshot in progress");
        while self.state.walk(1_000, &mut push) {}
        let mut replica = restore.finish().expect("a consistent snapshot");
        // Deadlines may be early and so differ. The pools take turns to supply them.
        if self.index.is_multiple_of(2) {
            std::mem::swap(&mut self.state, &mut replica);
        }
        self.replica = Some(replica);
    }

    pub(crate) fn apply(&mut self, command: Command) {
        assert!(self.apply_all(vec![command]), "a take was denied");
    }

    fn deadline(&self) -> i64 {
        let deadline = self.state.next_deadline();
        deadline.map_or(i64::MAX, |at| at.since_us(BEGIN).max(self.now))
    }

    fn plan(&mut self, delay_us: i64, action: Action) {
        self.planned += 1;
        let key = (self.now + delay_us, self.planned);
        self.agenda.insert(key, action);
    }

    fn submit_for(&mut self, client: Option<usize>, work: Work, revision: Option<u64>) -> usize {
        let job = self.jobs.len();
        let kind = work.kind;
        self.jobs.push(Record {
            work,
            launched_at: self.now,
            started_at: None,
            worker: None,
            aborted: None,
            client,
            revision,
        });
        self.changes.push((job, Change::Submitted));
        if !self.apply_all(vec![self.command_of(job)]) {
            self.note_rejection(job, Reason::RateLimited);
        } else if matches!(kind, Kind::Take | Kind::KeyTake) {
            self.note_start(job, None);
        }
        job
    }

    fn finish(&mut self, job: usize) {
        let record = &self.jobs[job];
        if let Some(client) = record.client
            && matches!(self.clients[client].pace, Pace::InFlight(_))
        {
            self.plan(0, Action::Submit { client });
        }
        let work = &self.jobs[job].work;
        if work.kind != Kind::Job {
            return;
        }
        let started = Command::Started {
            job: self.id_of(job).into(),
            attempt: 1,
            from: None,
        };
        let completed = Command::CompletedWithReport {
            job: self.id_of(job).into(),
            attempt: 1,
            code: 0,
            description: "".into(),
            from: None,
            report: Box::new(work.report()),
        };
        self.apply_all(vec![started, completed]);
    }

    /// Returns false if a take was denied.
    fn apply_all(&mut self, commands: Vec<Command>) -> bool {
        let format = self.state.format();
        let entry = Entry {
            term: self.state.term(),
            stamp: Stamp::utc(self.instant()),
            commands: Vec::from_iter(commands.into_iter().map(|it| it.for_format(format))),
        };
        self.index += 1;
        let applied = self.state.apply(self.index, &entry);
        if let Some(replica) = &mut self.replica {
            let of_replica = replica.apply(self.index, &entry);
            assert_eq!(of_replica, applied, "the restored pool decided otherwise");
            let differs = "the restored pool differs after";
            assert_eq!(replica.digest(), self.state.digest(), "{differs} {entry:?}");
        }
        applied.moves.into_iter().for_each(|it| self.note(it));
        let mut outcomes = applied.outcomes.expect("the current leader").into_iter();
        outcomes.all(|outcome| match outcome {
            Outcome::Refused(Refusal::RateLimited) => false,
            Outcome::Refused(refusal) => panic!("{refusal}: {entry:?}"),
            _ => true,
        })
    }

    fn note(&mut self, change: Move) {
        let number = change.job.split('.').next().and_then(|it| it.parse().ok());
        let job: usize = number.expect("a numeric ID");
        if *change.job != self.id_of(job) {
            return;
        }
        match change.status {
            JobStatus::Starting { worker, .. } => self.note_start(job, worker),
            JobStatus::Complete { .. } if self.jobs[job].work.kind == Kind::Job => {
                self.changes.push((job, Change::Completed));
            }
            JobStatus::Complete { .. } => self.note_start(job, None),
            JobStatus::Aborted { reason } => self.note_rejection(job, reason),
            JobStatus::Delayed | JobStatus::Queued | JobStatus::Active { .. } => {}
        }
    }

    fn note_start(&mut self, job: usize, worker: Option<Arc<str>>) {
        let record = &mut self.jobs[job];
        (record.started_at, record.worker) = (Some(self.now), worker);
        let (client, run_us) = (record.client, record.work.run_us);
        self.changes.push((job, Change::Started));
        self.plan(run_us, Action::Finish { job });
        if let Some(client) = client
            && matches!(self.clients[client].pace, Pace::Backlog(_))
        {
            self.plan(0, Action::Submit { client });
        }
    }

    fn note_rejection(&mut self, job: usize, reason: Reason) {
        self.jobs[job].aborted = Some(reason);
        self.changes.push((job, Change::Rejected));
        if let Some(client) = self.jobs[job].client {
            self.plan(self.jobs[job].work.run_us, Action::Submit { client });
        }
    }
}
