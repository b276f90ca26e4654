//! Permits with several keys and tenants that share a pool with jobs that can never start (S169).

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest, Override};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};

use super::client::{Client, completed, started};

const NAME: &str = "lanes";
/// A permit whose key is blocked, and a job that no worker can run.
pub(crate) const STUCK: [&str; 2] = ["stuck-at-key", "stuck-at-worker"];
const BLOCKED_KEY: &str = "blocked";
const KEYS: [&str; 3] = ["one", "two", "three"];
const LEASE_S: u64 = 3_600;

/// Whether a job is one of this client's permits without a tenant, like the stuck jobs.
pub(crate) fn is_passer(state: &ClusterState, job: &str) -> bool {
    job.starts_with(NAME)
        && state
            .job(job)
            .is_some_and(|it| state.job_options(it.number).tenant.is_none())
}

pub(super) async fn run(client: Client) {
    // A key that was merely spent would open when another client resets all windows.
    let scope = Box::<str>::from(format!("rate:{NAME}-{BLOCKED_KEY}"));
    let sizes = Override {
        count: Some(0),
        ..Override::default()
    };
    client.commit(Command::PutOverride { scope, sizes }).await;
    submit(&client, permit(STUCK[0], BLOCKED_KEY), None).await;
    let without_worker = JobRequest {
        executor: None,
        lease_s: None,
        targets: Some(vec!["offline".into()]),
        ..permit(STUCK[1], KEYS[0])
    };
    submit(&client, without_worker, None).await;

    while client.continues() {
        let jobs = [(); 4].map(|()| client.new_id());
        for job in &jobs {
            let tenant = client.pick(&[None, None, Some("a")]);
            submit(&client, permit(job, client.pick(&KEYS)), tenant).await;
        }
        let [a, b, c, d] = jobs.each_ref().map(|job| run_permit(&client, job));
        tokio::join!(a, b, c, d);
        client.pause(1_000..3_000).await;
    }
    for job in STUCK {
        client.commit(Command::Cancel { job: job.into() }).await;
    }
}

fn permit(id: &str, key: &str) -> JobRequest {
    let kinds = [
        LimitKind::Job(JobLimit {
            cap_key: Some(NAME.into()),
            amount: 2,
            ..JobLimit::default()
        }),
        LimitKind::Queue(QueueLimit { amount: 100 }),
        LimitKind::Rate(RateLimit {
            key: format!("{NAME}-{key}").into(),
            count: 1,
            per_seconds: 1,
            style: Some(Style::Sliding),
            burst: None,
            mode: Some(Mode::Wait),
        }),
    ];
    let enabled = true;
    JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        lease_s: Some(LEASE_S),
        limits: Vec::from(kinds.map(|kind| Limit { enabled, kind })),
        ..JobRequest::default()
    }
}

async fn submit(client: &Client, request: JobRequest, tenant: Option<&str>) {
    let tenant = tenant.map(|name| Attribute::Tenant(name.into()));
    let command = Command::Submit(Box::new(request)).with(Vec::from_iter(tenant));
    client.commit(command).await;
}

/// Waiting for the start is the check: a permit that stays behind a stuck job is a violation.
async fn run_permit(client: &Client, job: &str) {
    while let Some(attempt) = client.wait_for_start(job).await {
        client.commit(started(job, attempt, None)).await;
        client.pause(30..200).await;
        client.commit(completed(job, attempt, 0, None)).await;
    }
}
