//! A workload of worker jobs that often fail. Clients submit them with a `dedup_key`, and race to
//! rerun them (S100, S101).
//!
//! A job's id tells the invariants its tenant, which is also its key, and the job that it reruns.

use crate::protocol::{Offer, Request, Response, send};
use crate::users::User;
use crate::worker::{PROPOSAL_TIMEOUT, Worker};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, JobRequest};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::quota::Cost;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use tokio::task::JoinSet;

/// The name of the quota and of its event.
pub(crate) const QUOTA: &str = "flaky";
/// The tokens that a start is charged, and those that a completion reports.
pub(crate) const ESTIMATE: u64 = 10;
pub(crate) const ACTUAL: u64 = 7;
const UNIT: &str = "tokens";
const TENANTS: [&str; 2] = ["a", "b"];
const CLIENTS_PER_TENANT: u32 = 2;
const RERUN_MARK: &str = ".of-";
const FAILURE_SHARE: f64 = 0.6;

/// The tenant of a job of this workload.
pub(crate) fn tenant_of(job: &str) -> Option<&str> {
    job.strip_prefix(QUOTA)?.split('-').nth(1)
}

/// The job number of the job that this one reruns.
pub(crate) fn original_of(job: &str) -> Option<&str> {
    Some(job.rsplit_once(RERUN_MARK)?.1)
}

pub(super) async fn run(user: User) {
    let length = Length::Seconds {
        per_seconds: 60,
        style: Style::Sliding,
        burst: None,
    };
    let mut quota = Quota::new(QUOTA);
    // One slot keeps jobs waiting, so that others can join them.
    quota.max = Some(1);
    quota.rates = vec![QuotaRate::new(UNIT, 1_000_000, length)];
    super::put(&user, quota).await;
    let event = Box::new(Event {
        id: QUOTA.into(),
        enabled: true,
        limits: vec![Limit::quota(QUOTA)],
        ..Event::default()
    });
    let if_revision = None;
    user.commit(Command::PutEvent { event, if_revision }).await;
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut clients = JoinSet::new();
    for tenant in TENANTS {
        for number in 0..CLIENTS_PER_TENANT {
            let client = User {
                seed: random.random(),
                ..user.clone()
            };
            clients.spawn(submit_and_rerun(client, tenant, number));
        }
    }
    clients.join_all().await;
}

fn costs(amount: u64) -> Attribute {
    let window = UNIT.into();
    Attribute::Costs(vec![Cost { window, amount }])
}

async fn submit_and_rerun(user: User, tenant: &str, client: u32) {
    for number in (1..).take_while(|_: &u32| !user.faults_have_ended()) {
        let request = JobRequest {
            id: format!("{QUOTA}-{tenant}-{client}-{number}").into(),
            event: Some(QUOTA.into()),
            ..JobRequest::default()
        };
        let command = Command::Submit(Box::new(request)).with(vec![
            costs(ESTIMATE),
            Attribute::Tenant(tenant.into()),
            Attribute::DedupKey(tenant.into()),
        ]);
        let Some(job) = job_of(&user, user.commit(command.clone()).await) else {
            return;
        };
        let Some(info) = user.read_end(&job, true).await else {
            return;
        };
        // The job that the submission joined has ended, but a repeat must still find it.
        let repeated = job_of(&user, user.commit(command).await);
        expect_same(&user, Some(&job), repeated.as_ref());
        if info.status != (JobStatus::Complete { code: 0 }) {
            let (one, other) = tokio::join!(
                rerun(&user, (&job, info.number), 2 * client),
                rerun(&user, (&job, info.number), 2 * client + 1)
            );
            expect_same(&user, one.as_ref(), other.as_ref());
        }
    }
}

/// Asks with a new id each time, as repeated HTTP requests do.
async fn rerun(user: &User, (job, number): (&str, u64), sender: u32) -> Option<Arc<str>> {
    let tenant = tenant_of(job)?;
    let mut response = Response::Unknown;
    for attempt in 0.. {
        let id = format!("{QUOTA}-{tenant}-{sender}-{attempt}{RERUN_MARK}{number}");
        response = user.send(Request::Retry(job.to_owned(), id)).await;
        if response != Response::Unknown {
            break;
        }
    }
    job_of(user, response)
}

fn job_of(user: &User, response: Response) -> Option<Arc<str>> {
    if let Response::Done(Outcome::Job(outcome)) = response {
        return Some(outcome.job);
    }
    user.observer
        .violate(format!("a launch or rerun returned {response:?}"));
    None
}

fn expect_same(user: &User, first: Option<&Arc<str>>, second: Option<&Arc<str>>) {
    if first != second {
        user.observer
            .violate(format!("a repeat returned {second:?} after {first:?}"));
    }
}

/// Reports the end of an attempt that exited with `code`, or a random failure.
pub(crate) async fn complete(worker: &Worker, offer: &Offer, code: i32, seed: u64) {
    let fails = StdRng::seed_from_u64(seed).random_bool(FAILURE_SHARE);
    let command = Command::Completed {
        job: offer.job.as_str().into(),
        attempt: offer.attempt,
        code: if fails { 1 } else { code },
        description: "".into(),
        from: Some(worker.holder()),
    };
    let request = Request::Propose(command.with(vec![costs(ACTUAL)]));
    let (network, observer) = (&worker.network, &worker.observer);
    while send(network, observer, 1, &request, PROPOSAL_TIMEOUT).await == Response::Unknown {}
}
