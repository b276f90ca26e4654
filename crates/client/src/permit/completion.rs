//! Sends a permit's completion.

use std::collections::BTreeMap;

use fermata_api::extended::ExtendedCompletedRequest;
use fermata_api::jobs::{CompletedRequest, JobState, JobView};
use fermata_api::limits::Limit;
use fermata_api::problem::ErrorCode;
use fermata_api::quotas::Throttled;
use tracing::warn;

use super::CODE_WITHDRAWN;
use crate::description::tail;
use crate::endpoints::report::{Report, may_reject_report, reduce};
use crate::error::ClientError;
use crate::transport::Client;

/// Builds the completion of the job's current attempt.
pub(super) fn completion(
    job: &JobView,
    code: i32,
    description: Option<String>,
    report: Report,
) -> ExtendedCompletedRequest {
    let mut completed = ExtendedCompletedRequest::from(CompletedRequest {
        attempt: job.attempt,
        code,
        description: description.map(tail),
    });
    let report = report.sanitized(&job.id);
    completed.cost = report.cost;
    completed.throttled = report.throttled;
    completed
}

/// The result of an attempt that was confirmed but never ran.
pub(super) fn withdrawn(attempt: u32) -> CompletedRequest {
    CompletedRequest {
        attempt,
        code: CODE_WITHDRAWN,
        description: Some("withdrawn before it ran".to_owned()),
    }
}

/// Completes an attempt, and leaves no further one waiting.
pub(super) async fn end(
    client: &Client,
    job: &JobView,
    completed: ExtendedCompletedRequest,
) -> Result<JobView, ClientError> {
    cancel_next_attempt(client, send(client, job, completed).await?).await
}

/// Cancels a job that was requeued (S49, S67), since no one would execute its next attempt.
pub(super) async fn cancel_next_attempt(
    client: &Client,
    job: JobView,
) -> Result<JobView, ClientError> {
    match job.state {
        JobState::Delayed | JobState::Queued | JobState::Starting => client.cancel(&job.id).await,
        JobState::Active | JobState::Complete | JobState::Aborted => Ok(job),
    }
}

/// Completes an attempt with as much of its report as the cluster accepts.
pub(super) async fn send(
    client: &Client,
    job: &JobView,
    mut completed: ExtendedCompletedRequest,
) -> Result<JobView, ClientError> {
    loop {
        let problem = match client.completed_extended(&job.id, &completed).await {
            Err(ClientError::Refused(problem)) => problem,
            ended => return Ok(ended?.into_base()),
        };
        // The retry of a throttled completion finds the job requeued by the first request.
        if problem.code == ErrorCode::StaleAttempt
            && completed.throttled.is_some()
            && let Ok(now) = client.job(&job.id).await
            && now.launch_number == job.launch_number
        {
            return Ok(now);
        }
        let ExtendedCompletedRequest {
            base,
            cost,
            throttled,
            ..
        } = &mut completed;
        let is_reduced = may_reject_report(problem.code)
            && (drop_unused_windows(job, cost, throttled)
                || reduce(cost, throttled, &mut base.code));
        if !is_reduced {
            return Err(ClientError::Refused(problem));
        }
        warn!(job = job.id, %problem, "the cluster rejected a report; resending the completion");
    }
}

/// Removes the windows that the job does not use from a report. Returns whether there were any.
fn drop_unused_windows(
    job: &JobView,
    cost: &mut BTreeMap<String, u64>,
    throttled: &mut Option<Throttled>,
) -> bool {
    let is_used = |window: &str| match window.strip_prefix("rate:") {
        Some(key) => {
            let mut limits = job.limits.iter();
            limits.any(|it| matches!(&it.limit, Limit::Rate(rate) if rate.key == key))
        }
        None => job.pool.as_deref() == Some(window),
    };
    let costs_before = cost.len();
    cost.retain(|window, _| is_used(window));
    let window = throttled.as_mut().map(|it| &mut it.window);
    let dropped = window.and_then(|window| window.take_if(|window| !is_used(window)));
    dropped.is_some() || cost.len() < costs_before
}
