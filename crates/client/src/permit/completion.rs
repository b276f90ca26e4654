//! Sends a permit's completion.

use std::collections::BTreeMap;

use fermata_api::bounds::DESCRIPTION_BYTES_MAX;
use fermata_api::description::tail;
use fermata_api::jobs::{CompletionReport, Job, JobState};
use fermata_api::limits::Limit;
use fermata_api::problem::ErrorCode;
use fermata_api::quotas::Throttled;
use fermata_ids::{QUOTA_RATE, RATE, is_unit};
use tracing::warn;

use super::CODE_WITHDRAWN;
use crate::endpoints::report::{Report, drop_value, may_reject_report, reduce};
use crate::error::ClientError;
use crate::transport::Client;

/// Builds the completion of the job's current attempt.
pub(super) fn completion(
    job: &Job,
    code: i32,
    description: Option<String>,
    report: Report,
) -> CompletionReport {
    let mut completed = CompletionReport::new(job.attempt, code);
    completed.description = description.map(|text| tail(text, DESCRIPTION_BYTES_MAX));
    let report = report.sanitized(&job.id, code);
    completed.cost = report.cost;
    completed.throttled = report.throttled;
    completed.retry = report.retry;
    (completed.value, completed.value_error) = (report.value, report.value_error);
    completed
}

/// The result of an attempt that was confirmed but never ran.
pub(super) fn withdrawn(job: &Job) -> CompletionReport {
    let mut completed = CompletionReport::new(job.attempt, CODE_WITHDRAWN);
    if job.confirm {
        // The cluster refunds only unconfirmed starts, but a settlement returns the costs (S65).
        completed.cost = job.cost.keys().map(|key| (key.clone(), 0)).collect();
    }
    // The cluster counts no failure for exactly this description.
    completed.description = Some("withdrawn".to_owned());
    completed
}

/// Completes an attempt, and leaves no further one waiting.
pub(super) async fn end(
    client: &Client,
    job: &Job,
    completed: CompletionReport,
) -> Result<Job, ClientError> {
    cancel_next_attempt(client, send(client, job, completed).await?).await
}

/// Cancels a job that was requeued (S49, S67), since no one would execute its next attempt.
pub(super) async fn cancel_next_attempt(client: &Client, job: Job) -> Result<Job, ClientError> {
    match has_next_attempt(&job) {
        true => withdraw(client, &job.id).await,
        false => Ok(job),
    }
}

/// Whether a job continues after its holder's completion.
pub(super) fn has_next_attempt(job: &Job) -> bool {
    match job.state {
        JobState::Delayed | JobState::Queued | JobState::Starting => true,
        // The cluster has already confirmed the next start (S87).
        JobState::Active => job.confirm,
        JobState::Complete | JobState::Aborted => false,
    }
}

/// Ends a job whose current attempt no one executes.
pub(super) async fn withdraw(client: &Client, id: &str) -> Result<Job, ClientError> {
    let job = client.cancel_job(id).await?;
    if job.state != JobState::Active {
        return Ok(job);
    }
    // A confirmed job keeps its slot until it is completed.
    send(client, &job, withdrawn(&job)).await
}

/// Completes an attempt with as much of its report as the cluster accepts.
pub(super) async fn send(
    client: &Client,
    job: &Job,
    mut completed: CompletionReport,
) -> Result<Job, ClientError> {
    loop {
        let problem = match client.send_completion(&job.id, &completed).await {
            Ok(job) => return Ok(job),
            Err(error) => error.into_problem()?,
        };
        // The retry of a throttled completion finds the job requeued by the first request.
        if problem.code == ErrorCode::StaleAttempt
            && completed.throttled.is_some()
            && let Ok(now) = client.get_job(&job.id).await
            && now.launch_number == job.launch_number
        {
            return Ok(now);
        }
        let CompletionReport {
            code,
            cost,
            throttled,
            value,
            value_error,
            ..
        } = &mut completed;
        let is_reduced = may_reject_report(problem.code)
            && (drop_unused_windows(job, cost, throttled)
                || reduce(cost, throttled, code)
                || drop_value(value, value_error));
        if !is_reduced {
            return Err(problem.into());
        }
        warn!(job = job.id, %problem, "the cluster rejected a report; resending the completion");
    }
}

/// Removes the windows that the job does not use from a report. Returns whether there were any.
fn drop_unused_windows(
    job: &Job,
    cost: &mut BTreeMap<String, u64>,
    throttled: &mut Option<Throttled>,
) -> bool {
    let is_used = |window: &str| match fermata_ids::split(window) {
        Some((RATE, key)) => {
            let mut limits = job.limits.iter();
            limits.any(|it| matches!(&it.limit, Limit::Rate(rate) if rate.key == key))
        }
        Some((QUOTA_RATE, _)) => job.quota.is_some(),
        _ if is_unit(window) => job.quota.is_some(),
        _ => job.pool.as_deref() == Some(window),
    };
    let costs_before = cost.len();
    cost.retain(|window, _| is_used(window));
    let window = throttled.as_mut().map(|it| &mut it.window);
    let dropped = window.and_then(|window| window.take_if(|window| !is_used(window)));
    dropped.is_some() || cost.len() < costs_before
}
