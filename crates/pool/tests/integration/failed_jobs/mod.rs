//! Retention, filters, reruns and deduplication of jobs (S98–S101).

mod dedup;
mod filters;
mod reruns;
mod retention;

use crate::quotas::harness::{Cluster, Formats, LATEST, slots};
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::limits::JobLimit;
use fermata_pool::outcome::Outcome;
use fermata_pool::query::JobSelector;

/// A cluster with a worker, the event `e` without limits, the event `one` with a single slot, and
/// the submitter keys `a` and `b`.
fn cluster_on(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.add_worker(1_000);
    cluster.define("e", Vec::new());
    let one = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    cluster.define("one", slots(one));
    for (byte, id) in [(1, "a"), (2, "b")] {
        let key = ApiKey {
            id: id.into(),
            owner: id.into(),
            role: Role::Submitter,
            hash: [byte; 32],
            ..ApiKey::default()
        };
        cluster.apply(Command::CreateKey(key.into()));
    }
    cluster
}

fn cluster() -> Cluster {
    cluster_on(LATEST)
}

fn request(id: &str, event: &str) -> JobRequest {
    JobRequest {
        id: id.into(),
        event: Some(event.into()),
        ..JobRequest::default()
    }
}

fn submit(id: &str, event: &str) -> Command {
    Command::Submit(Box::new(request(id, event)))
}

fn key(id: &str) -> Attribute {
    Attribute::Key(id.into())
}

/// The commands that confirm a job's first attempt and complete it.
pub(crate) fn exit(id: &str, code: i32) -> Vec<Command> {
    let (job, attempt) = (Box::<str>::from(id), 1);
    let started = Command::Started {
        job: job.clone(),
        attempt,
        from: None,
    };
    let completed = Command::Completed {
        job,
        attempt,
        code,
        description: "".into(),
        from: None,
    };
    vec![started, completed]
}

/// The id that an outcome reports, and whether the command was a repeat.
fn reported(outcome: &Outcome) -> (&str, bool) {
    match outcome {
        Outcome::Job(job) => (&job.job, job.repeated),
        other => panic!("{other:?}"),
    }
}

impl Cluster {
    fn run_job(&mut self, id: &str, code: i32) {
        self.apply_all([vec![submit(id, "e")], exit(id, code)].concat());
    }

    fn pass(&mut self, seconds: u64) {
        self.now = self.now.plus_s(seconds);
        self.apply_all(Vec::new());
    }

    fn ids(&self, choose: impl FnOnce(&mut JobSelector)) -> Vec<&str> {
        let mut selector = JobSelector::default();
        choose(&mut selector);
        let page = self
            .state
            .select_jobs(&selector, None, usize::MAX, usize::MAX);
        page.jobs.iter().map(|it| &*it.job.id).collect()
    }
}
