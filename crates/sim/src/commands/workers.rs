//! Short-lived workers whose jobs end in every way, and the handling of the jobs that failed
//! (S42, S75, S77, S100, S101, S127, S217, S218, S220, S238).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, JobRequest, WorkerDefinition};
use fermata_pool::declaration::{Declaration, Ownership, Subject};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::outcome::JobStatus;
use fermata_pool::rerun::{BulkKind, BulkStep};

use super::admin::WORKER_KEY;
use super::client::{Client, completed, started};
use crate::protocol::Request;

const ENDINGS: usize = 8;

pub(super) async fn run(client: Client) {
    let mut was_accepted = [false; ENDINGS];
    for ending in (0..ENDINGS).cycle().take_while(|_| client.continues()) {
        // A whole cycle takes most of the overtime, so the endings that a failover has spoiled go first.
        if client.user.faults_have_ended() && was_accepted[ending] && !client.one_in(8) {
            continue;
        }
        client.pause(200..1_000).await;
        let worker = Holder {
            worker: client.new_id().into(),
            incarnation: "1".into(),
        };
        register(&client, &worker).await;
        let job = submit(&client, &worker.worker).await;
        client.user.send(Request::Poll(worker.clone())).await;
        if let Some(JobStatus::Starting { attempt, .. }) =
            client.read(|state| state.job_status(&job))
        {
            let is_accepted = execute(&client, &worker, (&job, attempt), ending).await;
            was_accepted[ending] |= is_accepted;
        }
        retire(&client, &worker).await;
        handle_failure(&client, &job).await;
    }
}

async fn register(client: &Client, holder: &Holder) {
    let worker = WorkerDefinition {
        id: (*holder.worker).into(),
        max_jobs: Some(1),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let if_revision = None;
    let put = Command::PutWorker {
        worker,
        if_revision,
    };
    let attributes = vec![
        Attribute::Key(WORKER_KEY.into()),
        Attribute::SelfRegistered,
        Attribute::Events(vec![holder.worker.clone()]),
    ];
    client.commit(put.with(attributes)).await;
    let (worker, key) = (holder.worker.clone(), WORKER_KEY.into());
    client.commit(Command::ClaimWorker { worker, key }).await;
}

/// Submits a job for a worker that is not online yet, and a duplicate that joins it.
async fn submit(client: &Client, worker: &str) -> String {
    let one_at_a_time = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    let kinds = [
        LimitKind::Job(one_at_a_time),
        LimitKind::Queue(QueueLimit { amount: 10 }),
    ];
    let event = Box::new(Event {
        id: worker.into(),
        enabled: true,
        targets: vec![worker.into()],
        limits: Vec::from(kinds.map(|kind| Limit {
            enabled: true,
            kind,
        })),
        ..Event::default()
    });
    let if_revision = None;
    client
        .commit(Command::PutEvent { event, if_revision })
        .await;
    let declaration = Declaration {
        subject: Subject::Event(worker.into()),
        limits: Vec::new(),
        ownership: Ownership::Extend,
    };
    client.commit(Command::Declare(Box::new(declaration))).await;
    let job = client.new_id();
    for id in [job.clone(), client.new_id()] {
        let request = JobRequest {
            id: id.into(),
            event: Some(worker.into()),
            ..JobRequest::default()
        };
        let attributes = vec![
            Attribute::DedupKey(worker.into()),
            Attribute::BackoffMax(1),
            Attribute::QueueTimeout(10),
            Attribute::ChosenId,
        ];
        let command = Command::Submit(Box::new(request)).with(attributes);
        client.commit(command).await;
    }
    job
}

/// Returns whether every command was accepted.
async fn execute(
    client: &Client,
    holder: &Holder,
    (job, attempt): (&str, u32),
    ending: usize,
) -> bool {
    let start = started(job, attempt, Some(holder));
    let failure = completed(job, attempt, 1, Some(holder));
    let commands = match ending {
        // The worker falls silent, and the leader ends its job.
        0 => vec![start],
        1 => vec![start, failure],
        2 => vec![
            start,
            Command::WorkerDraining(holder.clone()),
            failure.with(vec![Attribute::Interrupted]),
        ],
        3 => vec![
            start,
            Command::AttemptMissing {
                job: job.into(),
                attempt,
                from: holder.clone(),
            },
        ],
        // The worker is killed during its drain.
        5 | 6 => {
            let decline = (ending == 5).then(|| Command::DeclineRetry {
                job: job.into(),
                attempt,
                from: holder.clone(),
            });
            let drain =
                Command::WorkerDraining(holder.clone()).with(vec![Attribute::RequeueIfLost]);
            Vec::from_iter([start].into_iter().chain(decline).chain([drain]))
        }
        // The worker takes its next job, and drains without having heard of it.
        7 => {
            let next = JobRequest {
                id: client.new_id().into(),
                event: Some(holder.worker.clone()),
                ..JobRequest::default()
            };
            let unreceived = Command::AttemptUnreceived {
                job: next.id.clone(),
                attempt: 1,
                from: holder.clone(),
            };
            vec![
                start,
                Command::Submit(Box::new(next)).with(vec![Attribute::QueueTimeout(10)]),
                failure.with(vec![Attribute::TakeNext]),
                Command::WorkerDraining(holder.clone()),
                unreceived,
            ]
        }
        _ => vec![Command::StartActionFailed {
            job: job.into(),
            attempt,
            description: "connection refused".into(),
        }],
    };
    let told = Command::WorkerTold {
        holder: holder.clone(),
        settings_revision: client.read(|state| state.stored_settings().revision),
    };
    let mut is_accepted = true;
    for command in [told].into_iter().chain(commands) {
        is_accepted &= client.commit(command).await.is_some();
    }
    for is_busy in [true, false] {
        let holder = holder.clone();
        client.commit(Command::WorkerBusy { holder, is_busy }).await;
    }
    is_accepted
}

/// Drains a worker, and deletes it once its job has ended.
async fn retire(client: &Client, holder: &Holder) {
    let worker = || holder.worker.clone();
    let drain = Command::DrainWorker { worker: worker() };
    client.commit_audited(drain).await;
    while client.continues() && client.read(|state| state.held_by(&holder.worker).next().is_some())
    {
        client.pause(100..200).await;
    }
    let delete = Command::DeleteWorker {
        worker: worker(),
        if_revision: None,
    };
    client.commit_audited(delete).await;
    let event = worker();
    client.commit_audited(Command::ReleaseEvent { event }).await;
}

/// Dismisses a job if it has failed, and then reruns it after all.
async fn handle_failure(client: &Client, job: &str) {
    let Some(number) = client.read(|state| Some(state.job(job)?.number)) else {
        return;
    };
    client.commit_audited(Command::Dismiss(number)).await;
    let rerun = Request::Retry(job.to_owned(), client.new_id());
    client.user.send(rerun).await;
    let mut step = Box::new(BulkStep::new(BulkKind::Retry, (*b"{}").into()));
    step.jobs = 1;
    client.commit_audited(Command::AuditBulk(step)).await;
}
