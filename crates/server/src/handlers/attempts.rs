//! Confirmation, heartbeat, completion and cancellation of a job.

use std::cmp::Ordering;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::bounds::DESCRIPTION_BYTES_MAX;
use fermata_api::jobs::{
    AttemptAnswer, CompletionReport, Executor, HeartbeatRequest, Job, StartedRequest,
};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::Pool;
use fermata_pool::command::{Claim, Command};
use fermata_pool::format::QUOTAS;
use fermata_pool::outcome::Refusal;
use fermata_replica::{HeardError, Leadership};
use http::StatusCode;
use serde::Deserialize;
use tokio::time::timeout_at;

use crate::convert::from_api::invalid;
use crate::convert::visibility::Visibility;
use crate::convert::{quotas, rejections};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;

/// The body of a request that takes no fields.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EmptyBody {}

pub(crate) async fn cancel(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(EmptyBody {}): OptionalJson<EmptyBody>,
) -> Result<Response, ApiError> {
    let visibility = &principal.visibility();
    app.authorize_cancel(&principal, deadline, &job).await?;
    let command = Command::Cancel { job: job.clone() };
    app.propose_for_job(deadline, &job, visibility, command)
        .await?;
    Ok(json(StatusCode::OK, &app.job(&job, visibility)?))
}

pub(crate) async fn started(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Extension(slot): Extension<Arc<RequestSlot>>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(StartedRequest { attempt }): Json<StartedRequest>,
) -> Result<Response, ApiError> {
    let visibility = &principal.visibility();
    app.authorize_attempt(&principal, deadline, &job, Some(attempt))
        .await?;
    let command = Command::Started {
        job: job.clone(),
        attempt,
        from: None,
    };
    let confirmed = async {
        app.wait_until_confirmable(deadline, &slot, &job, attempt, visibility)
            .await?;
        app.replica.caller_came(&job);
        app.propose_for_job(deadline, &job, visibility, command)
            .await
    };
    let confirmed = confirmed.await;
    confirmed.map_err(|error| with_attempt_detail(error, attempt))?;
    Ok(json(StatusCode::OK, &respond(&app.job(&job, visibility)?)))
}

pub(crate) async fn completed(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<CompletionReport>,
) -> Result<Response, ApiError> {
    let attempt = body.attempt;
    let visibility = &principal.visibility();
    app.authorize_attempt(&principal, deadline, &job, Some(attempt))
        .await?;
    let description = description("description", body.description)?;
    let report = quotas::report(body.cost, body.throttled, app.replica.read(Pool::features));
    if !report.is_empty() {
        report.check().map_err(invalid)?;
        app.require_format(QUOTAS).await?;
        let checked = app.replica.read(|pool| pool.check_report(&job, &report));
        checked.map_err(invalid)?;
    }
    let command = Command::Completed {
        job: job.clone(),
        attempt,
        code: body.code,
        description,
        from: None,
    };
    let sender = report
        .throttle
        .as_ref()
        .and_then(|_| app.sender_attribute(&principal));
    let command = command.with(report.into_attributes().into_iter().chain(sender).collect());
    let proposed = app
        .propose_for_job(deadline, &job, visibility, command)
        .await;
    proposed.map_err(|error| with_attempt_detail(error, attempt))?;
    Ok(json(StatusCode::OK, &app.job(&job, visibility)?))
}

pub(crate) async fn heartbeat(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(body): OptionalJson<HeartbeatRequest>,
) -> Result<Response, ApiError> {
    let visibility = &principal.visibility();
    app.authorize_attempt(&principal, deadline, &job, body.attempt)
        .await?;
    // A server's job has no lease of its own; the worker's polls keep it alive. An unknown job may
    // just mean that this node is a deposed leader, which the renewal below detects.
    let is_servers = app
        .job(&job, visibility)
        .is_ok_and(|view| view.executor == Executor::Server);
    let heard = async {
        if is_servers {
            return Ok::<_, ApiError>(app.replica.confirm().await?);
        }
        match app.replica.caller_heard(&job).await {
            // Reported below, as for a server's job.
            Err(HeardError::Refused(Refusal::Final | Refusal::UnknownJob)) => Ok(()),
            heard => Ok(heard?),
        }
    };
    let heard = timeout_at(deadline.at, heard).await;
    heard.map_err(|_| ApiError::quorum_timeout())??;
    let view = app.job(&job, visibility)?;
    match heartbeat_rejection(&view, body.attempt) {
        None => Ok(json(StatusCode::OK, &respond(&view))),
        Some(mut problem) => {
            problem.job = Some(Box::new(view));
            Err(problem.into())
        }
    }
}

/// Checks that the sender still owns the attempt, by the same rules as a confirmation (S14).
fn heartbeat_rejection(view: &Job, given: Option<u32>) -> Option<ProblemDetails> {
    let is_other = given.is_some_and(|given| given != view.attempt);
    if view.state.is_final() && !is_other {
        let detail = format!("job \"{}\" has ended", view.id);
        return Some(ProblemDetails::new(ErrorCode::Final, detail));
    }
    let given = given.filter(|_| is_other || !is_running(view))?;
    Some(stale(view, given))
}

fn stale(view: &Job, given: u32) -> ProblemDetails {
    let now = view.attempt;
    let detail = if now == given {
        format!("attempt {given} has ended, and the job may start again")
    } else {
        format!("got attempt {given}, but the current attempt is {now}")
    };
    ProblemDetails::new(ErrorCode::StaleAttempt, detail).with_field("attempt")
}

/// Adds the requested and the current attempt number to a `stale_attempt` error.
fn with_attempt_detail(mut error: ApiError, given: u32) -> ApiError {
    if error.problem.code == ErrorCode::StaleAttempt
        && let Some(view) = error.problem.job.take()
    {
        error.problem = stale(&view, given).into();
        error.problem.job = Some(view);
    }
    error
}

/// Why a confirmation cannot be proposed yet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NotReady {
    /// The start action has not finished.
    Pending,
    /// The attempt has not started on this node. The confirmation's own log entry could start it,
    /// which would skip its start action.
    NotStarted(Refusal),
}

impl AppState {
    /// Returns `None` if the confirmation can be proposed under this claim.
    pub(crate) fn not_ready(
        &self,
        pool: &Pool,
        claim: Claim,
        job: &str,
        attempt: u32,
    ) -> Option<NotReady> {
        let Some(view) = pool.job(job) else {
            return Some(NotReady::NotStarted(Refusal::UnknownJob));
        };
        match view.job.attempt.cmp(&attempt) {
            Ordering::Less => Some(NotReady::NotStarted(Refusal::StaleAttempt)),
            Ordering::Equal if self.start_actions.is_pending(claim, &view) => {
                Some(NotReady::Pending)
            }
            Ordering::Equal | Ordering::Greater => None,
        }
    }

    /// Checks with a quorum that the attempt has started, then waits for its start action, if any.
    async fn wait_until_confirmable(
        &self,
        deadline: Deadline,
        slot: &RequestSlot,
        job: &str,
        attempt: u32,
        visibility: &Visibility,
    ) -> Result<(), ApiError> {
        let not_ready = || {
            let Leadership::Leader { claim } = *self.replica.leadership().borrow() else {
                return None;
            };
            self.replica
                .read(|pool| self.not_ready(pool, claim, job, attempt))
        };
        if let Some(NotReady::NotStarted(_)) = not_ready() {
            // This node may not have applied the start yet.
            self.confirm(deadline).await?;
        }
        match not_ready() {
            None => return Ok(()),
            Some(NotReady::NotStarted(refusal)) => {
                return Err(self.with_job(job, visibility, rejections::refusal(refusal).into()));
            }
            Some(NotReady::Pending) => {}
        }
        slot.hold()?;
        let listener = self.notifications.jobs.listen(job);
        loop {
            let notified = listener.next();
            if not_ready().is_none() {
                return Ok(());
            }
            if timeout_at(deadline.at, notified).await.is_err() {
                let detail = "the start action has not finished; retry the confirmation";
                return Err(ProblemDetails::new(ErrorCode::StartActionPending, detail).into());
            }
        }
    }
}

/// Checks the length of a description (S11).
pub(crate) fn description(field: &str, given: Option<String>) -> Result<Box<str>, ProblemDetails> {
    let text = given.unwrap_or_default();
    if text.len() > DESCRIPTION_BYTES_MAX {
        let detail = format!(
            "invalid {field}: got {} bytes, expected at most {DESCRIPTION_BYTES_MAX}",
            text.len()
        );
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field));
    }
    Ok(text.into())
}

fn is_running(view: &Job) -> bool {
    use fermata_api::jobs::JobState::{Active, Starting};
    matches!(view.state, Starting | Active)
}

fn respond(view: &Job) -> AttemptAnswer {
    AttemptAnswer {
        state: view.state,
        attempt: view.attempt,
        lease_s: match view.executor {
            Executor::Caller => view.lease_s,
            Executor::Server => None,
        },
        cancel: view.cancel || view.state.is_final(),
    }
}
