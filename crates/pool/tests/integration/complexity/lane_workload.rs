//! One pool with a given number of waiting lanes, in which jobs start one after another.
//!
//! `scripts/bench/pool lanes` times the same layouts.

use std::collections::VecDeque;
use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{
    Command, Entry, Event, Holder, JobRequest, Settings, WorkerDefinition,
};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit};
use fermata_pool::named_quota::Quota;
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::time::{Instant, Stamp};

const QUEUE_MAX: u64 = 10_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// One lane without keys or targets, whose backlog is as long as the number of lanes would be.
    Plain,
    SpentKeys,
    KeysAtSlots,
    KeysAtWorkers,
    KeysOfTenants,
    OfflineTargets,
    OverlappingTargets,
}

pub(crate) const LAYOUTS: [(Layout, &str); 6] = [
    (Layout::SpentKeys, "Spent keys under a job limit"),
    (Layout::KeysAtSlots, "Keys that wait for a job limit"),
    (Layout::KeysAtWorkers, "Keys that wait for a worker"),
    (Layout::KeysOfTenants, "Keys of two tenants of a quota"),
    (Layout::OfflineTargets, "Offline targets in a quota"),
    (Layout::OverlappingTargets, "Targets that share a worker"),
];

pub(crate) struct Lanes {
    pub(crate) state: ClusterState,
    layout: Layout,
    lanes: usize,
    index: u64,
    submitted: usize,
    running: VecDeque<Arc<str>>,
}

fn enabled(kind: LimitKind) -> Limit {
    Limit {
        enabled: true,
        kind,
    }
}

impl Lanes {
    pub(crate) fn new(format: u32, layout: Layout, lanes: usize) -> Lanes {
        let mut state = Lanes {
            state: ClusterState::new(),
            layout,
            lanes,
            index: 0,
            submitted: 0,
            running: VecDeque::new(),
        };
        state.define(format);
        for lane in 0..lanes {
            if layout == Layout::SpentKeys {
                state.submit(Some(lane));
                state.complete();
            }
        }
        (0..lanes).for_each(|lane| state.submit(Some(lane)));
        (0..8).for_each(|_| state.submit_next());
        // The first starts evaluate each waiting head once, over several entries.
        for _ in 0..8 {
            state.cycle();
            while state.state.next_deadline() == Some(state.state.stamp().at) {
                state.apply(Vec::new());
            }
        }
        assert!(state.state.job_counts().queued >= lanes as u64);
        state
    }

    /// Submits a job, and completes one so that another starts.
    pub(crate) fn cycle(&mut self) {
        self.submit_next();
        self.complete();
    }

    fn define(&mut self, format: u32) {
        let mut quota = Quota::new("q");
        (quota.max, quota.queue, quota.per_tenant.max) = (Some(3), QUEUE_MAX, Some(2));
        let job = JobLimit {
            amount: 2,
            ..JobLimit::default()
        };
        let queue = enabled(LimitKind::Queue(QueueLimit { amount: QUEUE_MAX }));
        let (limits, max_jobs) = match self.layout {
            Layout::Plain | Layout::SpentKeys | Layout::KeysAtSlots => {
                (vec![enabled(LimitKind::Job(job)), queue], None)
            }
            Layout::KeysAtWorkers => (Vec::new(), Some(2)),
            Layout::KeysOfTenants | Layout::OfflineTargets => (vec![Limit::quota("q")], None),
            Layout::OverlappingTargets => (vec![Limit::quota("q")], Some(2)),
        };
        let event = Event {
            id: "e".into(),
            enabled: true,
            limits,
            ..Event::default()
        };
        let worker = WorkerDefinition {
            id: "s".into(),
            groups: vec!["main".into()],
            max_jobs,
            enabled: true,
        };
        let settings = Settings {
            finished_max: 100,
            ..Settings::default()
        };
        self.apply(vec![
            Command::RaiseFormat { to: format },
            Command::PutSettings {
                settings: Box::new(settings),
                if_revision: None,
            },
            Command::put_quota(quota, None, Vec::new(), Vec::new()),
            Command::PutEvent {
                event: Box::new(event),
                if_revision: None,
            },
            Command::PutWorker {
                worker,
                if_revision: None,
            },
            Command::WorkerSeen(Holder {
                worker: "s".into(),
                incarnation: "1".into(),
            }),
        ]);
    }

    /// Submits a job that can start: in the next lane, or beside the lanes that never move.
    fn submit_next(&mut self) {
        let is_stuck = matches!(self.layout, Layout::SpentKeys | Layout::OfflineTargets);
        self.submit((!is_stuck).then_some(self.submitted % self.lanes));
    }

    fn submit(&mut self, lane: Option<usize>) {
        let mut request = JobRequest {
            id: format!("j{}", self.submitted).into(),
            event: Some("e".into()),
            ..JobRequest::default()
        };
        self.submitted += 1;
        let name = lane.map(|lane| format!("customer-{lane}").into_boxed_str());
        match (self.layout, name) {
            (Layout::Plain, _) | (_, None) => {}
            (Layout::OfflineTargets, Some(name)) => request.targets = Some(vec![name]),
            (Layout::OverlappingTargets, Some(name)) => {
                request.targets = Some(vec!["main".into(), name]);
            }
            (layout, Some(key)) => request.limits.push(enabled(LimitKind::Rate(RateLimit {
                key,
                count: if layout == Layout::SpentKeys {
                    1
                } else {
                    1_000_000
                },
                per_seconds: 3_600,
                style: None,
                burst: None,
                mode: Some(Mode::Wait),
            }))),
        }
        let tenant = lane.filter(|_| self.layout == Layout::KeysOfTenants);
        let tenant = tenant.map(|lane| Attribute::Tenant(format!("t{}", lane % 2).into()));
        let request = Command::Submit(Box::new(request));
        self.apply(vec![request.with(Vec::from_iter(tenant))]);
    }

    fn complete(&mut self) {
        let job = self.running.pop_front();
        assert!(job.is_some(), "no job is running in {:?}", self.layout);
        let job = Box::<str>::from(&*job.unwrap_or_default());
        let started = Command::Started {
            job: job.clone(),
            attempt: 1,
            from: None,
        };
        let completed = Command::Completed {
            job,
            attempt: 1,
            code: 0,
            description: "".into(),
            from: None,
        };
        self.apply(vec![started, completed]);
    }

    fn apply(&mut self, commands: Vec<Command>) {
        self.index += 1;
        let entry = Entry {
            term: self.state.term(),
            stamp: Stamp::utc(Instant::from_ms(2_943 * 604_800_000)),
            commands,
        };
        let applied = self.state.apply(self.index, &entry);
        let mut outcomes = applied.outcomes.iter().flatten();
        assert_eq!(outcomes.find(|it| matches!(it, Outcome::Refused(_))), None);
        let moves = applied.moves.into_iter();
        let started = moves.filter(|it| matches!(it.status, JobStatus::Starting { .. }));
        self.running.extend(started.map(|it| it.job));
    }
}
