//! Tenants that keep a backlog of jobs with random costs.

use super::plan::{MeteredEvent, RETRIES};
use crate::protocol::Response;
use crate::users::User;
use fermata_audit::SubmissionPlace;
use fermata_audit::quota::{Job, JobEnd};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, JobRequest};
use fermata_pool::quota::Cost;
use fermata_pool::trace::TraceContext;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::VecDeque;

/// Unfinished jobs of one tenant in one pool.
const BACKLOG: usize = 3;
/// Puts rows of job attributes into the snapshots and digests.
const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

/// Submits a job whenever the oldest one ends, until the faults stop.
pub(super) async fn submit_until_end(user: User, event: &MeteredEvent, tenant: &str) {
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut numbers = 1..;
    let mut unfinished = VecDeque::new();
    loop {
        while unfinished.len() < BACKLOG && !user.faults_have_ended() {
            let id = format!("{}-{tenant}-{}", event.id, numbers.next().unwrap_or(0));
            let costs = event.windows.iter();
            let costs = costs.map(|it| (it.id.to_owned(), it.random_cost(&mut random)));
            let job = Job {
                pool: event.pool(),
                tenant: Some(tenant.to_owned()),
                costs: costs.collect(),
                priority: random.random_bool(0.1).into(),
                retries: RETRIES,
                ..Job::default()
            };
            submit(&user, event, &id, job).await;
            unfinished.push_back(id);
        }
        let Some(id) = unfinished.pop_front() else {
            return;
        };
        record_end(&user, &id).await;
    }
}

async fn submit(user: &User, event: &MeteredEvent, id: &str, job: Job) {
    let costs = job.costs.iter().map(|(window, &amount)| Cost {
        window: window.as_str().into(),
        amount,
    });
    let mut attributes = vec![Attribute::Trace(TRACE), Attribute::Costs(costs.collect())];
    attributes.extend(job.tenant.as_deref().map(|it| Attribute::Tenant(it.into())));
    let request = JobRequest {
        id: id.into(),
        event: Some(event.id.into()),
        priority: Some(job.priority),
        ..JobRequest::default()
    };
    let command = Command::Submit(Box::new(request)).with(attributes);
    user.observer
        .quotas(|it| it.jobs.insert(id.to_owned(), job));
    match user.commit(command).await {
        Response::Done(_) => user.observer.submitted(id, true),
        other => user
            .observer
            .violate(format!("launch of {id} returned {other:?}")),
    }
}

async fn record_end(user: &User, id: &str) {
    let Some(info) = user.read_end(id, true).await else {
        return;
    };
    user.record_end(id, &info);
    user.observer.quotas(|history| {
        let job = history.jobs.get_mut(id)?;
        job.submitted = Some(SubmissionPlace {
            number: info.number,
            at_us: info.submitted_us,
        });
        job.end.replace(JobEnd {
            attempts: info.attempt,
            at_us: info.ended_us?,
        })
    });
}
