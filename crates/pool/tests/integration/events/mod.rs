//! The gate, workers and results of events, pauses, changes to single jobs, schedules,
//! notifications, workflows and children (S182–S253).

mod child_laws;
mod children;
mod chosen_ids;
mod clean_ups;
mod counts;
mod daily_retention;
mod dedicated;
mod default_queue;
mod eviction;
mod finished_work;
mod gates;
mod holds;
mod kept_jobs;
mod killed_drains;
mod last_attempts;
mod laws;
mod lost_jobs;
mod nested_failures;
mod nesting;
mod next_jobs;
mod notifications;
mod pauses;
mod progress;
mod promotion;
mod replacement;
mod results;
mod retry_spread;
pub(crate) mod run_ahead;
mod schedules;
mod step_order;
mod step_pools;
mod suspects;
mod task_limits;
mod unsubmitted;
mod unsupported;
mod workers;
mod workflow_laws;
pub(crate) mod workflows;

use crate::families::callers::put;
use crate::quotas::harness::{Cluster, LATEST, event};
use fermata_pool::attribute::Attribute;
use fermata_pool::audit::Action;
use fermata_pool::command::{Command, Holder, JobRequest, WorkerDefinition};
use fermata_pool::limits::{Limit, LimitKind, RetryLimit};
use fermata_pool::named_quota::Quota;
use fermata_pool::outcome::{JobStatus, Outcome, Reason, Refusal};

pub(crate) fn put_event(id: &str, limits: Vec<Limit>, max: Option<u32>) -> Command {
    let (event, if_revision) = (event(id, limits), None);
    Command::PutEvent { event, if_revision }.with(Vec::from_iter(max.map(Attribute::Max)))
}

/// The commands that define a worker for these events, or for any, and bring it online.
pub(crate) fn worker(id: &str, events: &[&str]) -> Vec<Command> {
    let worker = WorkerDefinition {
        id: id.into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let events = Vec::from_iter(events.iter().map(|event| Box::from(*event)));
    let filter = (!events.is_empty()).then_some(Attribute::Events(events));
    let holder = Holder {
        worker: id.into(),
        incarnation: "1".into(),
    };
    let if_revision = None;
    let put = Command::PutWorker {
        worker,
        if_revision,
    };
    vec![
        put.with(Vec::from_iter(filter)),
        Command::WorkerSeen(holder),
    ]
}

/// A cluster without workers. The events `a` and `b` share the quota `vendor`, which has these slots.
pub(crate) fn vendor(max: u64) -> Cluster {
    let mut quota = Quota::new("vendor");
    (quota.max, quota.queue) = (Some(max), 1_000_000);
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put(&quota));
    cluster.apply_all(["a", "b"].map(|id| put_event(id, in_vendor(), None)).into());
    cluster
}

/// The same with a worker that runs any job.
fn cluster(max: u64) -> Cluster {
    let mut cluster = vendor(max);
    cluster.apply_all(worker("any", &[]));
    cluster
}

fn in_vendor() -> Vec<Limit> {
    vec![Limit::quota("vendor")]
}

/// The limits of `vendor`, and three retries after ten minutes each.
fn with_retries() -> Vec<Limit> {
    let kind = LimitKind::Retry(RetryLimit {
        amount: 3,
        duration: 600,
        backoff: None,
    });
    vec![
        Limit::quota("vendor"),
        Limit {
            enabled: true,
            kind,
        },
    ]
}

/// The request for a job whose event is the first letter of its ID.
fn request(id: &str) -> JobRequest {
    JobRequest {
        id: id.into(),
        event: Some(id[..1].into()),
        ..JobRequest::default()
    }
}

pub(crate) fn submit(id: &str) -> Command {
    Command::Submit(Box::new(request(id)))
}

fn tenant(name: &str) -> Attribute {
    Attribute::Tenant(name.into())
}

fn pause(scope: &str, for_s: Option<u64>) -> Command {
    let (scope, note) = (scope.into(), "incident 7".into());
    Command::Pause { scope, for_s, note }
}

fn resume(scope: &str) -> Command {
    let scope = scope.into();
    Command::Resume { scope }
}

pub(crate) fn promote(job: &str, priority: Option<i8>) -> Command {
    let job = job.into();
    Command::Promote { job, priority }
}

/// The field that made a command invalid.
fn invalid_field(outcome: Outcome) -> String {
    match outcome {
        Outcome::Refused(Refusal::Invalid(error)) => error.field,
        other => panic!("{other:?}"),
    }
}

impl Cluster {
    fn submit_all(&mut self, ids: &[&str]) {
        self.apply_all(ids.iter().map(|id| submit(id)).collect());
    }

    /// Confirms a job's current attempt and completes it.
    fn exit_with(&mut self, id: &str, code: i32, attributes: Vec<Attribute>) {
        let (job, attempt) = (
            Box::<str>::from(id),
            self.state.job(id).expect("a job").job.attempt,
        );
        let description = "".into();
        self.apply_all(vec![
            Command::Started {
                job: job.clone(),
                attempt,
                from: None,
            },
            Command::Completed {
                job,
                attempt,
                code,
                description,
                from: None,
            }
            .with(attributes),
        ]);
    }

    fn finish_ok(&mut self, id: &str) {
        self.exit_with(id, 0, Vec::new());
    }

    /// Completes every job that starts, and returns the order of the starts since the last call.
    fn drain_jobs(&mut self) -> Vec<String> {
        let mut started = Vec::new();
        while !self.starts.is_empty() {
            let id = self.starts.remove(0);
            self.finish_ok(&id);
            started.push(id);
        }
        started
    }

    fn status(&self, id: &str) -> JobStatus {
        self.state.job_status(id).expect("a job")
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now.plus_s(seconds);
        self.apply_all(Vec::new());
    }

    fn audited(&self, action: Action) -> Vec<&str> {
        let records = self
            .state
            .audit(None)
            .filter(|(_, record)| record.action == action);
        records.map(|(_, record)| &*record.target).collect()
    }
}
