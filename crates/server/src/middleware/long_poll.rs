//! Long polls for a job: `wait=start` and `wait=end`.
//!
//! The leader handles the request first. The node with the client's connection then watches its own
//! replica, starting at the log index of the leader's response. The wait therefore survives a
//! leader change and puts no load on the leader.
//!
//! # Caveats
//!
//! - A partitioned node sees no progress. It times out with 202 and the last state that it knows.
//! - If a job's retention ends before the node reads it, the result is lost. A `GET` then returns
//!   404, and a submission responds as if it had timed out.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::response::{IntoResponse, Response};
use fermata_api::jobs::{BatchResponse, Job, JobQuery, LaunchQuery, Wait};
use fermata_api::problem::ProblemDetails;
use fermata_pool::query::JobView;
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::BodyExt;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::convert::rejections::unknown_job;
use crate::convert::to_api::{self, Detail};
use crate::convert::visibility::Visibility;
use crate::middleware::Continuation;
use crate::middleware::leader_forwarding::Forwarded;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::header_names::APPLIED_INDEX;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::{self, ApiError};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;
use crate::state::progress::may_have_progress;

const WAIT_S_DEFAULT: u64 = 30;

/// The state to wait for, and the timeout.
#[derive(Clone, Copy)]
pub(super) struct JobWait {
    pub(super) wait: Wait,
    pub(super) until: Instant,
}

/// The result of a wait, with the last known state of the job.
pub(super) enum WaitOutcome {
    /// The job reached the requested state.
    Reached(Job),
    /// The wait ended first.
    TimedOut(Job),
    /// The job ended and is no longer retained.
    Expired(Job),
}

/// Delays the response to a submission or job read until the job reaches the requested state.
pub(crate) async fn long_poll(
    app: &AppState,
    mut request: BoxedRequest,
    next: impl Continuation,
) -> Response {
    let parts = &mut *request.parts;
    // The forwarding node does the waiting. A `HEAD` response has no body to wait for.
    let may_wait = parts.uri.query().is_some()
        && parts.extensions.get::<Forwarded>().is_none()
        && parts.method != Method::HEAD;
    let hold = match may_wait.then(|| requested_wait(app, parts)) {
        Some(Ok(hold)) => hold,
        Some(Err(problem)) => return ApiError::from(problem).into_response(),
        None => None,
    };
    let slot = hold.and_then(|_| parts.extensions.get::<Arc<RequestSlot>>().cloned());
    let principal = hold.and_then(|_| Principal::of_request(&parts.extensions).ok());
    let is_get = parts.method == Method::GET;
    // Both steps are boxed, so that a request has only the memory of its current one.
    let answered = Box::pin(next.run(request)).await;
    match hold.zip(principal) {
        Some((hold, principal)) => {
            Box::pin(wait(app, hold, principal, slot, is_get, answered)).await
        }
        None => answered,
    }
}

async fn wait(
    app: &AppState,
    mut hold: JobWait,
    principal: Principal,
    slot: Option<Arc<RequestSlot>>,
    is_get: bool,
    answered: Response,
) -> Response {
    // The slot is kept until the response, which limits the number of long polls.
    if let Some(slot) = &slot
        && let Err(error) = slot.hold()
    {
        // The submission has already happened, so respond as if the wait had timed out.
        tracing::debug!(problem = %error.problem, "skipping the long poll");
        hold.until = Instant::now();
    }
    let (parts, body) = answered.into_parts();
    let body = match body.collect().await {
        Ok(body) => body.to_bytes(),
        Err(_) => return ApiError::unknown().into_response(),
    };
    let visibility = principal.visibility();
    let mut held = match (is_get, parts.status) {
        (true, StatusCode::OK) => {
            app.wait_after_get(hold, &principal, &parts.headers, &body)
                .await
        }
        (false, StatusCode::CREATED) => {
            app.wait_after_submission(hold, &visibility, &parts.headers, &body)
                .await
        }
        (false, StatusCode::OK) => {
            app.wait_after_batch(hold, &visibility, &parts.headers, &body)
                .await
        }
        _ => return Response::from_parts(parts, body.into()),
    };
    if let Err(error) = app.check_revocation(&principal) {
        held = error.into_response();
    }
    keep_cluster_headers(&parts.headers, &mut held);
    held
}

/// Copies the cluster headers of the leader's response. The job's own headers have been rebuilt.
pub(super) fn keep_cluster_headers(leaders: &HeaderMap, response: &mut Response) {
    for (name, value) in leaders {
        if name.as_str().starts_with("fermata-") {
            response.headers_mut().insert(name.clone(), value.clone());
        }
    }
}

/// Parses the requested wait and limits the request's deadline to it.
fn requested_wait(app: &AppState, request: &mut Parts) -> Result<Option<JobWait>, ProblemDetails> {
    let (wait, timeout_s) = if request.method == Method::GET {
        let query: JobQuery = extract::query(&request.uri)?;
        (query.wait, query.timeout_s)
    } else {
        let query: LaunchQuery = extract::query(&request.uri)?;
        (query.wait, query.timeout_s)
    };
    let Some(wait) = wait else {
        return Ok(None);
    };
    let timeout_s = timeout_s.unwrap_or(WAIT_S_DEFAULT);
    let now = Instant::now();
    let mut until = now + Duration::from_secs(timeout_s);
    if let Some(deadline) = request.extensions.get_mut::<Deadline>() {
        until = deadline.limit_wait(until);
        // The request needs time to run even with `timeout_s=0`.
        let settled = now + Duration::from_secs(timeout_s.max(1)) + app.disk_allowance();
        deadline.at = deadline.at.min(settled);
    }
    Ok(Some(JobWait { wait, until }))
}

impl AppState {
    async fn wait_after_submission(
        &self,
        hold: JobWait,
        visibility: &Visibility,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Response {
        let view: Job = match parse_response(body) {
            Ok(view) => view,
            Err(error) => return error.into_response(),
        };
        match self.watch(hold, visibility, headers, view).await {
            WaitOutcome::Reached(view) => self.submission_response(view, visibility),
            WaitOutcome::TimedOut(view) | WaitOutcome::Expired(view) => {
                let answer = response::json(StatusCode::ACCEPTED, &view);
                self.with_rate_headers(&[&view.id], answer)
            }
        }
    }

    async fn wait_after_get(
        &self,
        hold: JobWait,
        principal: &Principal,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Response {
        let view: Job = match parse_response(body) {
            Ok(view) => view,
            Err(error) => return error.into_response(),
        };
        match self.watch_and_renew(hold, principal, headers, view).await {
            WaitOutcome::Reached(view) => response::json(StatusCode::OK, &view),
            WaitOutcome::TimedOut(view) => response::json(StatusCode::ACCEPTED, &view),
            WaitOutcome::Expired(view) => ApiError::from(unknown_job(&view.id)).into_response(),
        }
    }

    async fn wait_after_batch(
        &self,
        hold: JobWait,
        visibility: &Visibility,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Response {
        let mut batch: BatchResponse = match parse_response(body) {
            Ok(batch) => batch,
            Err(error) => return error.into_response(),
        };
        // The jobs share one timeout, so waiting for them in sequence is enough.
        for result in &mut batch.results {
            let Some(view) = result.job.take() else {
                continue;
            };
            match self.watch(hold, visibility, headers, *view).await {
                WaitOutcome::Reached(view) => *result = self.submitted(view, visibility).into(),
                WaitOutcome::TimedOut(view) | WaitOutcome::Expired(view) => {
                    result.status = StatusCode::ACCEPTED.as_u16();
                    result.job = Some(Box::new(view));
                }
            }
        }
        self.batch_response(&batch)
    }

    /// Waits until the job reaches the requested state or the wait ends.
    pub(super) async fn watch(
        &self,
        hold: JobWait,
        visibility: &Visibility,
        headers: &HeaderMap,
        known: Job,
    ) -> WaitOutcome {
        if known.state.has_come(hold.wait) {
            return WaitOutcome::Reached(known);
        }
        let index = headers
            .get(APPLIED_INDEX)
            .and_then(|index| index.to_str().ok()?.parse().ok())
            .unwrap_or(0);
        if !self.applied_up_to(index, hold.until).await {
            return WaitOutcome::TimedOut(known);
        }
        let listener = self.notifications.jobs.listen(&known.id);
        // Once the job has expired, another owner may reuse its id.
        let is_same =
            |view: &JobView<'_>| visibility.is_all() || view.number.0 == known.launch_number;
        loop {
            let notified = listener.next();
            let state = self.replica.read(|cluster_state| {
                cluster_state
                    .job(&known.id)
                    .filter(is_same)
                    .map(|view| to_api::state(&view.job.state))
            });
            let Some(state) = state else {
                return WaitOutcome::Expired(known);
            };
            let has_come = state.has_come(hold.wait);
            if has_come || self.is_detached() || Instant::now() >= hold.until {
                let view = self.replica.read(|cluster_state| {
                    cluster_state
                        .job(&known.id)
                        .filter(is_same)
                        .map(|view| to_api::job(cluster_state, &view, Detail::Full(visibility)))
                });
                // Only the leader's response describes the submission.
                let of_submission = (known.deduplicated, known.repeated, known.warnings.clone());
                let (attempt, progress) = (known.attempt, known.progress);
                let mut view = view.unwrap_or(known);
                // Only the leader knows a newer one.
                view.progress =
                    progress.filter(|_| view.attempt == attempt && may_have_progress(&view));
                (view.deduplicated, view.repeated, view.warnings) = of_submission;
                return match has_come {
                    true => WaitOutcome::Reached(view),
                    false => WaitOutcome::TimedOut(view),
                };
            }
            tokio::select! {
                () = notified => {}
                () = sleep_until(hold.until) => {}
                () = self.detached() => {}
            }
        }
    }

    /// Waits until this node has applied `index`. Returns false if the wait ends first.
    async fn applied_up_to(&self, index: u64, until: Instant) -> bool {
        let mut applied = self.replica.applied();
        tokio::select! {
            biased;
            reached = timeout_at(until, applied.wait_for(|applied| *applied >= index)) => {
                matches!(reached, Ok(Ok(_)))
            }
            () = self.detached() => false,
        }
    }
}

/// Parses the leader's response.
pub(super) fn parse_response<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        tracing::error!(%error, "malformed leader response");
        ApiError::unknown()
    })
}
