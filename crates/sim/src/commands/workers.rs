//! Short-lived workers whose jobs end in every way, and the handling of the jobs that failed
//! (S42, S75, S77, S100, S101, S127, S217, S218, S220).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, Launch, ServerDefinition};
use fermata_pool::format::{CHOSEN_IDS, DEDICATED_EVENTS, KILLED_DRAINS};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::outcome::JobStatus;
use fermata_pool::rerun::{BulkKind, BulkStep};

use super::admin::WORKER_KEY;
use super::client::{Client, completed, started};
use crate::protocol::Request;

const ENDINGS: u64 = 7;

pub(super) async fn run(client: Client) {
    for ending in (0..).take_while(|_| client.continues()) {
        client.pause(200..1_000).await;
        let worker = Holder {
            server: client.new_id().into(),
            incarnation: "1".into(),
        };
        register(&client, &worker).await;
        let job = submit(&client, &worker.server).await;
        client.user.send(Request::Poll(worker.clone())).await;
        if let Some(JobStatus::Starting { attempt, .. }) = client.read(|pool| pool.standing(&job)) {
            execute(&client, &worker, (&job, attempt), ending % ENDINGS).await;
        }
        retire(&client, &worker).await;
        handle_failure(&client, &job).await;
    }
}

async fn register(client: &Client, worker: &Holder) {
    let server = ServerDefinition {
        id: (*worker.server).into(),
        max_jobs: Some(1),
        enabled: true,
        ..ServerDefinition::default()
    };
    let if_revision = None;
    let put = Command::PutServer {
        server,
        if_revision,
    };
    let mut attributes = vec![Attribute::Key(WORKER_KEY.into()), Attribute::SelfRegistered];
    if client.has_format(DEDICATED_EVENTS) {
        attributes.push(Attribute::Events(vec![worker.server.clone()]));
    }
    client.commit(put.with(attributes)).await;
    let (server, key) = (worker.server.clone(), WORKER_KEY.into());
    client.commit(Command::ClaimServer { server, key }).await;
}

/// Submits a job for a worker that is not online yet, and a duplicate that joins it.
async fn submit(client: &Client, server: &str) -> String {
    let one_at_a_time = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    let kinds = [
        LimitKind::Job(one_at_a_time),
        LimitKind::Queue(QueueLimit { amount: 10 }),
    ];
    let event = Box::new(Event {
        id: server.into(),
        enabled: true,
        targets: vec![server.into()],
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
    let job = client.new_id();
    for id in [job.clone(), client.new_id()] {
        let launch = Launch {
            id: id.into(),
            event: Some(server.into()),
            ..Launch::default()
        };
        let mut attributes = vec![
            Attribute::DedupKey(server.into()),
            Attribute::BackoffMax(1),
            Attribute::QueueTimeout(10),
        ];
        attributes.extend(client.has_format(CHOSEN_IDS).then_some(Attribute::ChosenId));
        let command = Command::Launch(Box::new(launch)).with(attributes);
        client.commit(command).await;
    }
    job
}

async fn execute(client: &Client, worker: &Holder, (job, attempt): (&str, u32), ending: u64) {
    let start = started(job, attempt, Some(worker));
    let failure = completed(job, attempt, 1, Some(worker));
    let commands = match ending {
        // The worker falls silent, and the leader ends its job.
        0 => vec![start],
        1 => vec![start, failure],
        2 => vec![
            start,
            Command::ServerDraining(worker.clone()),
            failure.with(vec![Attribute::Interrupted]),
        ],
        3 => vec![
            start,
            Command::AttemptMissing {
                job: job.into(),
                attempt,
                from: worker.clone(),
            },
        ],
        // The worker is killed during its drain.
        5 | 6 if client.has_format(KILLED_DRAINS) => {
            let decline = (ending == 5).then(|| Command::DeclineRetry {
                job: job.into(),
                attempt,
                from: worker.clone(),
            });
            let drain =
                Command::ServerDraining(worker.clone()).with(vec![Attribute::RequeueIfLost]);
            Vec::from_iter([start].into_iter().chain(decline).chain([drain]))
        }
        _ => vec![Command::StartActionFailed {
            job: job.into(),
            attempt,
            description: "connection refused".into(),
        }],
    };
    let told = Command::ServerTold {
        worker: worker.clone(),
        settings_revision: client.read(|pool| pool.stored_settings().revision),
    };
    for command in [told].into_iter().chain(commands) {
        client.commit(command).await;
    }
}

/// Drains a server, and deletes it once its job has ended.
async fn retire(client: &Client, worker: &Holder) {
    let server = || worker.server.clone();
    let drain = Command::DrainServer { server: server() };
    client.commit_audited(drain).await;
    while client.continues() && client.read(|pool| pool.held_by(&worker.server).next().is_some()) {
        client.pause(100..200).await;
    }
    let delete = Command::DeleteServer {
        server: server(),
        if_revision: None,
    };
    client.commit_audited(delete).await;
    if client.has_format(DEDICATED_EVENTS) {
        let event = server();
        client.commit_audited(Command::ReleaseEvent { event }).await;
    }
}

/// Dismisses a job if it has failed, and then reruns it after all.
async fn handle_failure(client: &Client, job: &str) {
    let Some(number) = client.read(|pool| Some(pool.job(job)?.number)) else {
        return;
    };
    client.commit_audited(Command::Dismiss(number)).await;
    let rerun = Request::Retry(job.to_owned(), client.new_id());
    client.user.send(rerun).await;
    let mut step = Box::new(BulkStep::new(BulkKind::Retry, (*b"{}").into()));
    step.jobs = 1;
    client.commit_audited(Command::AuditBulk(step)).await;
}
