//! The long poll of a take that waits its turn (S86).
//!
//! The leader queues the take and responds 202. As in [`super::long_poll`], the node with the
//! client's connection then watches its own replica, so the wait survives a leader change.
//!
//! Invariant: a take that was answered with 429 does not wait, and so is never charged later.
//!
//! A take without an idempotency key is withdrawn if its client gets no answer. One with a key
//! keeps its place for the client's retry, until its lease ends (S116).

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use fermata_api::jobs::{Job, JobState, Wait};
use fermata_api::named_quotas::TakeQuery;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::routes;
use fermata_pool::command::Command;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::idempotency::job_id::IdSeed;
use crate::middleware::Continuation;
use crate::middleware::leader_forwarding::{
    Forwarded, Preconditions, ResponseMode, route_to_leader,
};
use crate::middleware::long_poll::{JobWait, WaitOutcome, keep_cluster_headers, parse_response};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract;
use crate::protocol::header_names::IDEMPOTENCY_KEY;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::{ApiError, no_content};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;

/// Lets the leader's own queue timeout end the take, which saves the withdrawal.
const GRACE: Duration = Duration::from_millis(250);
/// The time for a withdrawal, and the least for queueing a take.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Delays the response to a take until it is charged or denied.
pub(crate) async fn wait_for_take(
    app: &AppState,
    request: BoxedRequest,
    next: impl Continuation,
) -> Response {
    let parts = &request.parts;
    if parts.extensions.get::<Forwarded>().is_some() {
        return next.run(request).await;
    }
    match extract::query(&parts.uri) {
        Ok(TakeQuery {
            timeout_s: Some(timeout_s @ 1..),
            ..
        }) => {
            let timeout = Duration::from_secs(timeout_s);
            Box::pin(wait(app, request, timeout, next))
                .await
                .into_response()
        }
        // The leader never leaves a take without a timeout waiting.
        Ok(_) => next.run(request).await,
        Err(problem) => ApiError::from(problem).into_response(),
    }
}

async fn wait(
    app: &AppState,
    mut request: BoxedRequest,
    timeout: Duration,
    next: impl Continuation,
) -> Result<Response, ApiError> {
    let parts = &mut *request.parts;
    let (begun, deadline) = (Instant::now(), Deadline::of_request(&parts.extensions)?);
    let mut waiter = Waiter {
        app: app.clone(),
        principal: Principal::of_request(&parts.extensions)?,
        slot: parts.extensions.get().cloned(),
        deadline,
        abandoned: None,
    };
    let at = deadline
        .at
        .min(begun + timeout.max(COMMIT_TIMEOUT) + app.disk_allowance());
    parts.extensions.insert(Deadline { at, ..deadline });
    if !parts.headers.contains_key(IDEMPOTENCY_KEY) {
        // The client may disconnect before the leader responds, so this node picks the id.
        let seed = IdSeed::generate();
        seed.write(&mut parts.headers);
        waiter.abandoned = Some(seed.id(0));
    }
    let mut response = next.run(request).await;
    if response.status() == StatusCode::ACCEPTED {
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(|_| ApiError::unknown())?;
        let take = parse_response(&body.to_bytes())?;
        let ended = waiter
            .until_ended(&parts.headers, take, begun + timeout + GRACE)
            .await?;
        if ended.state == JobState::Aborted {
            app.check_revocation(&waiter.principal)?;
        }
        let visibility = waiter.principal.visibility();
        response = app.ended_take_response(ended, begun.elapsed() < timeout, &visibility);
        keep_cluster_headers(&parts.headers, &mut response);
    }
    if !response.status().is_server_error() {
        waiter.abandoned = None;
    }
    Ok(response)
}

struct Waiter {
    app: AppState,
    principal: Principal,
    slot: Option<Arc<RequestSlot>>,
    deadline: Deadline,
    /// The take to withdraw when this is dropped.
    abandoned: Option<String>,
}

impl Waiter {
    /// Waits for the take to end, and withdraws it at `until`.
    async fn until_ended(
        &self,
        headers: &HeaderMap,
        take: Job,
        mut until: Instant,
    ) -> Result<Job, ApiError> {
        // Without room for another long poll, the take cannot wait.
        if self.slot.as_ref().is_some_and(|slot| slot.hold().is_err()) {
            until = Instant::now();
        }
        let mut outcome = self
            .app
            .watch_and_renew(self.hold(until), &self.principal, headers, take)
            .await;
        let hold = self.hold(Instant::now() + COMMIT_TIMEOUT + self.app.disk_allowance());
        if let WaitOutcome::TimedOut(take) = &outcome
            && Instant::now() < hold.until
            && !self.app.is_detached()
        {
            let take = take.clone();
            Box::pin(withdraw(
                &self.app,
                self.principal.clone(),
                &take.id,
                hold.until,
            ))
            .await;
            let visibility = &self.principal.visibility();
            outcome = self.app.watch(hold, visibility, headers, take).await;
        }
        if let WaitOutcome::Reached(take) = outcome {
            return Ok(take);
        }
        let detail = "the take may have been charged or may still be; repeating it is safe if it \
                      has an Idempotency-Key";
        Err(ProblemDetails::new(ErrorCode::UnknownOutcome, detail).into())
    }

    /// A wait that ends no later than the client's own deadline.
    fn hold(&self, until: Instant) -> JobWait {
        let until = self.deadline.limit_wait(until);
        JobWait {
            wait: Wait::End,
            until,
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let Some(id) = self.abandoned.take() else {
            return;
        };
        let (app, principal, slot) = (self.app.clone(), self.principal.clone(), self.slot.take());
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                withdraw(&app, principal, &id, Instant::now() + COMMIT_TIMEOUT).await;
                // The slot limits the number of these tasks.
                drop(slot);
            });
        }
    }
}

/// Cancels a take through the leader. If that fails, its queue timeout still ends it.
async fn withdraw(app: &AppState, principal: Principal, id: &str, at: Instant) {
    let deadline = Deadline { at, is_given: true };
    let request = Request::post(routes::path(routes::JOB_CANCEL, id))
        .extension(principal)
        .extension(deadline)
        .body(Bytes::new());
    let Ok(request) = request else {
        return;
    };
    let cancel = move || async move {
        let cancelled = app
            .propose(deadline, Command::Cancel { job: id.into() })
            .await;
        cancelled.map(|_| no_content()).into_response()
    };
    let (mode, conditions) = (ResponseMode::Immediate, Preconditions::Unsupported);
    let status = route_to_leader(app, mode, conditions, request.into(), cancel)
        .await
        .status();
    tracing::debug!(id, status = status.as_u16(), "withdrew a take");
}
