//! Clients that ask a quota for permits and takes, and repeat some of their requests.

use std::time::Duration;

use fermata_audit::quota::{Span, named};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::quota::Cost;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::plan::{DAILY, TOKENS, parent_of};
use crate::protocol::{Request, Response};
use crate::users::User;

const QUEUE_TIMEOUT_S: u64 = 2;
/// Longer than a run, so that a permit needs no heartbeats.
const LEASE_S: u64 = 3_600;
const POLL_INTERVAL: Duration = Duration::from_millis(400);
const REPEAT_SHARE: f64 = 0.2;
/// Well within the retention, which a clock step can end.
const REPEAT_AGE_US_MAX: i64 = 600_000_000;

/// Acquires, holds and releases confirmed permits, one at a time.
pub(super) async fn hold_permits(user: User, quota: &str, name: &str, tenant: &str) {
    let mut random = StdRng::seed_from_u64(user.seed);
    for number in (1..).take_while(|_: &u32| !user.faults_have_ended()) {
        let id = format!("{quota}-{name}-{number}");
        let record = draw(&mut random, Some(tenant), 2);
        let request = JobRequest {
            id: id.as_str().into(),
            limits: vec![Limit::quota(quota)],
            executor: Some(Executor::Caller),
            lease_s: Some(LEASE_S),
            priority: Some(record.priority),
            ..JobRequest::default()
        };
        let command = Command::Submit(Box::new(request)).with(vec![
            Attribute::Costs(costs_of(&record)),
            Attribute::Tenant(tenant.into()),
            Attribute::Confirm,
            Attribute::QueueTimeout(QUEUE_TIMEOUT_S),
        ]);
        let status = acquire(&user, quota, &id, record, &command).await;
        sleep(Duration::from_millis(random.random_range(100..500))).await;
        if let Some(JobStatus::Active { attempt, .. }) = status {
            if random.random_bool(REPEAT_SHARE) {
                user.commit(command).await;
            }
            let completed = Command::Completed {
                job: id.into(),
                attempt,
                code: 0,
                description: "".into(),
                from: None,
            };
            user.commit(completed).await;
        }
    }
}

/// Takes from a quota. Takes from the daily one have no cost and do not wait.
pub(super) async fn take(user: User, quota: &str, name: &str, tenant: Option<&str>) {
    let mut granted = Vec::new();
    let mut random = StdRng::seed_from_u64(user.seed);
    for number in (1..).take_while(|_: &u32| !user.faults_have_ended()) {
        sleep(Duration::from_millis(random.random_range(200..800))).await;
        let id = format!("{quota}-{name}-{number}");
        let (mut record, timeout_s) = match quota {
            DAILY => (named::Request::default(), 0),
            _ => (draw(&mut random, tenant, 4), QUEUE_TIMEOUT_S),
        };
        record.is_take = true;
        let take = QuotaUse {
            quota: quota.into(),
            id: Some(id.as_str().into()),
            costs: costs_of(&record),
            tenant: tenant.map(Into::into),
            priority: record.priority,
            timeout_s,
            ..QuotaUse::default()
        };
        let command = Command::UseQuota(Box::new(take));
        let sent_us = user.observer.committed_us();
        let status = acquire(&user, quota, &id, record, &command).await;
        if matches!(status, Some(JobStatus::Complete { .. })) {
            if random.random_bool(REPEAT_SHARE) {
                user.commit(command.clone()).await;
            }
            granted.push((sent_us, command));
        }
    }
    // These repeats come after all failovers, snapshots and upgrades.
    for (sent_us, command) in granted.into_iter().step_by(4) {
        if user.observer.committed_us() < sent_us + REPEAT_AGE_US_MAX {
            let response = user.commit(command.clone()).await;
            if !matches!(&response, Response::Done(Outcome::Job(outcome)) if outcome.repeated) {
                user.observer
                    .violate(format!("repeating {command:?} returned {response:?}"));
            }
        }
    }
}

fn draw(random: &mut StdRng, tenant: Option<&str>, tokens_max: u64) -> named::Request {
    let mut record = named::Request {
        tenant: tenant.map(str::to_owned),
        priority: -i8::from(random.random_bool(0.15)),
        ..named::Request::default()
    };
    let tokens = random.random_range(1..=tokens_max);
    record.costs.insert(TOKENS.to_owned(), tokens);
    record
}

fn costs_of(record: &named::Request) -> Vec<Cost> {
    let costs = record.costs.iter().map(|(unit, &amount)| Cost {
        window: unit.as_str().into(),
        amount,
    });
    costs.collect()
}

/// Sends a request, waits until it leaves the queue and records what happened.
async fn acquire(
    user: &User,
    quota: &str,
    id: &str,
    mut record: named::Request,
    command: &Command,
) -> Option<JobStatus> {
    let earliest_us = user.observer.committed_us();
    let mut status = match user.commit(command.clone()).await {
        Response::Done(Outcome::Job(outcome)) => Some(outcome.status),
        Response::Refused(Refusal::RateLimited) => None,
        other => {
            user.observer.violate(format!("{id} returned {other:?}"));
            return None;
        }
    };
    while status == Some(JobStatus::Queued) {
        record.has_waited = true;
        sleep(POLL_INTERVAL).await;
        match user.send(Request::Show(id.to_owned())).await {
            Response::Job(Some(info)) => status = Some(info.status),
            Response::Job(None) => {
                user.observer
                    .violate(format!("{id} was lost while it waited"));
                return None;
            }
            _ => {}
        }
    }
    match status {
        Some(JobStatus::Starting { .. }) => {
            user.observer
                .violate(format!("{id} started without being confirmed"));
        }
        // A permit can also be aborted after its start, when a clock step ends its lease.
        None | Some(JobStatus::Aborted { .. }) if record.is_take => {
            record.denied = Some(Span::new(earliest_us, user.observer.committed_us()));
        }
        _ => {}
    }
    for name in [quota].into_iter().chain(parent_of(quota)) {
        user.observer
            .named_quota(name, |it| it.requests.insert(id.to_owned(), record.clone()));
    }
    status
}
