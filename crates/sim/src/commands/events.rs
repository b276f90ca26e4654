//! A dedicated worker, and an operator who pauses its event and replaces and promotes its jobs
//! (S182–S192).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, JobRequest, WorkerDefinition};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::outcome::JobStatus;

use super::client::{Client, completed, started};
use crate::protocol::Request;

const WORKER: &str = "nightly";
/// The worker runs only the first. They share a pool with more slots than their `max`.
const EVENTS: [&str; 2] = ["stock", "invoices"];
pub(crate) const PAUSED: &str = "event:stock";

pub(super) async fn run(client: Client) {
    let worker = holder(WORKER);
    while client.continues() {
        define(&client).await;
        client.user.send(Request::Poll(worker.clone())).await;
        let (scope, note) = (PAUSED.into(), "incident".into());
        // A delayed request can bring the pause back, so it must end by itself.
        let for_s = Some(client.draw(1..4));
        client
            .commit_audited(Command::Pause { scope, for_s, note })
            .await;
        submit(&client, EVENTS[1], "stuck").await;
        let mut jobs = Vec::new();
        for key in ["a", "b", "a", "c"] {
            jobs.push(submit(&client, EVENTS[0], key).await);
        }
        debounce(&client, &jobs[0]).await;
        let (job, priority) = (jobs[3].as_str().into(), client.pick(&[None, Some(5)]));
        let promote = client.audited(Command::Promote { job, priority });
        client.commit(promote).await;
        let scope = PAUSED.into();
        client.commit_audited(Command::Resume { scope }).await;
        work(&client, &worker, &[1]).await;
        client.pause(1_000..4_000).await;
    }
}

async fn define(client: &Client) {
    let if_revision = None;
    for id in EVENTS {
        let slots = JobLimit {
            cap_key: Some(WORKER.into()),
            amount: 3,
            ..JobLimit::default()
        };
        let kinds = [
            LimitKind::Job(slots),
            LimitKind::Queue(QueueLimit { amount: 100 }),
        ];
        let enabled = true;
        let event = Box::new(Event {
            id: id.into(),
            enabled,
            targets: vec![WORKER.into()],
            limits: Vec::from(kinds.map(|kind| Limit { enabled, kind })),
            ..Event::default()
        });
        let put = Command::PutEvent { event, if_revision };
        client.commit(put.with(vec![Attribute::Max(1)])).await;
    }
    let filter = Attribute::Events(vec![EVENTS[0].into()]);
    client.commit(put_worker(WORKER).with(vec![filter])).await;
}

async fn submit(client: &Client, event: &str, key: &str) -> String {
    let id = client.new_id();
    let request = JobRequest {
        id: id.as_str().into(),
        event: Some(event.into()),
        ..JobRequest::default()
    };
    let attributes = vec![
        Attribute::DedupKey(key.into()),
        Attribute::Replace,
        // Under an inline limit, a job without a worker would hold up its tenant's other jobs (S170).
        Attribute::Tenant(event.into()),
    ];
    let command = Command::Submit(Box::new(request)).with(attributes);
    client.commit_audited(command).await;
    id
}

/// Debounces a key, and reruns a cancelled job unless something has superseded it.
async fn debounce(client: &Client, replaced: &str) {
    let mut last = String::new();
    for _ in 0..2 {
        last = client.new_id();
        let request = JobRequest {
            id: last.as_str().into(),
            event: Some(EVENTS[0].into()),
            delay_s: Some(2),
            ..JobRequest::default()
        };
        let attributes = vec![
            Attribute::DedupKey("debounced".into()),
            Attribute::Replace,
            Attribute::DelayMax(2),
            Attribute::Tenant(EVENTS[0].into()),
        ];
        let command = Command::Submit(Box::new(request)).with(attributes);
        client.commit(client.audited(command)).await;
    }
    let job = last.as_str().into();
    client.commit(Command::Cancel { job }).await;
    let id = client.new_id();
    let original = client.pick(&[replaced, &last, &last]);
    let rerun = client.read(|state| state.rerun_of(state.job(original)?.number, &id).ok());
    if let Some((request, mut attributes)) = rerun {
        attributes.push(Attribute::UnlessSuperseded);
        let command = Command::Submit(Box::new(request)).with(attributes);
        client.try_commit(command).await;
    }
}

pub(super) fn holder(worker: &str) -> Holder {
    Holder {
        worker: worker.into(),
        incarnation: "1".into(),
    }
}

pub(super) fn put_worker(id: &str) -> Command {
    let worker = WorkerDefinition {
        id: id.into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    Command::PutWorker {
        worker,
        if_revision: None,
    }
}

/// Runs the jobs that the worker is given, until it gets no more. Each exits with one of `codes`.
pub(super) async fn work(client: &Client, holder: &Holder, codes: &[i32]) {
    while client.continues() {
        client.user.send(Request::Poll(holder.clone())).await;
        let next = client.read(|state| {
            let id = state.held_by(&holder.worker).next()?.job.id.clone();
            match state.job_status(&id)? {
                JobStatus::Starting { attempt, .. } | JobStatus::Active { attempt, .. } => {
                    Some((id, attempt))
                }
                _ => None,
            }
        });
        let Some((job, attempt)) = next else {
            return;
        };
        client.commit(started(&job, attempt, Some(holder))).await;
        client.pause(30..200).await;
        let completion = completed(&job, attempt, client.pick(codes), Some(holder));
        client
            .commit(completion.with(vec![Attribute::NoRetry]))
            .await;
    }
}
