//! A pool with one worker, and the commands that take a job through it.

use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Event, Holder, Settings, Term, WorkerDefinition};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::Limit;
use fermata_pool::outcome::Outcome;
use fermata_pool::time::{Instant, Stamp};
use std::time::{Duration, Instant as Clock};

/// Commands per entry.
pub(crate) const BATCH: usize = 100;
const WORKER: &str = "server";

pub(crate) struct Driver {
    pub(crate) state: ClusterState,
    pub(crate) now: Instant,
    index: u64,
}

impl Driver {
    pub(crate) fn new(state: ClusterState, finished_max: u32) -> Driver {
        let now = Instant::from_ms(1_780_000_000_000);
        let mut driver = Driver {
            state,
            now,
            index: 0,
        };
        let settings = Box::new(Settings {
            finished_max,
            retention_s: 86_400,
            start_timeout_s: 86_400,
            ..Settings::default()
        });
        let worker_id = WorkerDefinition {
            id: WORKER.into(),
            max_jobs: Some(1_000),
            enabled: true,
            ..WorkerDefinition::default()
        };
        let if_revision = None;
        driver.apply(vec![
            Command::Takeover,
            Command::RaiseFormat { to: FORMAT_LATEST },
            Command::PutSettings {
                settings,
                if_revision,
            },
            Command::PutWorker {
                worker: worker_id,
                if_revision,
            },
            Command::WorkerSeen(worker()),
        ]);
        driver
    }

    /// Applies one entry, a millisecond after the last, and returns how long that took.
    pub(crate) fn apply(&mut self, commands: Vec<Command>) -> Duration {
        self.index += 1;
        self.now = self.now.plus_us(1_000);
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(self.now),
            commands,
        };
        let begun = Clock::now();
        let applied = self.state.apply(self.index, &entry);
        let elapsed = begun.elapsed();
        let is_refused = |it: &Outcome| matches!(it, Outcome::Refused(_));
        let outcomes = applied.outcomes.as_deref();
        assert!(
            outcomes.is_ok_and(|all| !all.iter().any(is_refused)),
            "{outcomes:?}"
        );
        elapsed
    }

    pub(crate) fn define(&mut self, id: &str, limits: Vec<Limit>) {
        let event = Box::new(Event {
            id: id.into(),
            enabled: true,
            limits,
            ..Event::default()
        });
        let if_revision = None;
        self.apply(vec![Command::PutEvent { event, if_revision }]);
    }
}

fn worker() -> Holder {
    Holder {
        worker: WORKER.into(),
        incarnation: "1".into(),
    }
}

pub(crate) fn job_id(number: usize) -> Box<str> {
    format!("01890a5d-ac96-774b-bcce-{number:012}").into()
}

pub(crate) fn started(number: usize) -> Command {
    Command::Started {
        job: job_id(number),
        attempt: 1,
        from: Some(worker()),
    }
}

pub(crate) fn completed(number: usize, code: i32) -> Command {
    Command::Completed {
        job: job_id(number),
        attempt: 1,
        code,
        description: "".into(),
        from: Some(worker()),
    }
}

/// The lower quartile, median and upper quartile.
pub(crate) fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[values.len() * quarter / 4])
}
