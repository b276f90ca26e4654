//! Confirmation, heartbeat and cancellation of a job.

use std::cmp::Ordering;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::jobs::{AttemptAnswer, CancelOptions, HeartbeatRequest, JobState, StartedRequest};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, Term};
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::query::JobView;
use fermata_pool::{ClusterState, job};
use fermata_replica::Leadership;
use tokio::time::timeout_at;

use crate::convert::rejections::{self, unknown_job};
use crate::convert::to_api::{self, Detail};
use crate::handlers::access::ownership::Confirmation;
use crate::handlers::operation::{NextAction, Operation, Pending, Reply, Runner};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::capacity::RequestSlot;

pub(crate) async fn cancel(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(options): OptionalJson<CancelOptions>,
) -> Result<Response, ApiError> {
    app.run_alone(&principal, deadline, Operation::Cancel(job, options))
        .await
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
    if app.awaits(&job, attempt) == Some(NotReady::Pending) {
        let confirmation = &mut Confirmation::new(deadline);
        app.authorize_attempt(&principal, confirmation, &job, Some(attempt))
            .await?;
        app.wait_for_start_action(deadline, &slot, &job, attempt)
            .await?;
    }
    app.run_alone(&principal, deadline, Operation::Confirm(job, attempt))
        .await
}

pub(crate) async fn heartbeat(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(body): OptionalJson<HeartbeatRequest>,
) -> Result<Response, ApiError> {
    let operation = Operation::Heartbeat(job, body.attempt);
    app.run_alone(&principal, deadline, operation).await
}

/// An authorized heartbeat.
pub(in crate::handlers) struct Heartbeat {
    job: Box<str>,
    attempt: Option<u32>,
    /// A worker's job has no lease of its own; the polls keep it alive.
    runs_on_worker: bool,
}

impl Runner<'_> {
    pub(in crate::handlers) async fn prepare_confirmation(
        &mut self,
        job: Box<str>,
        attempt: u32,
    ) -> Result<NextAction, ApiError> {
        let app = self.app;
        app.authorize_attempt(self.principal, &mut self.confirmation, &job, Some(attempt))
            .await?;
        if let Some(NotReady::NotStarted(_)) = app.awaits(&job, attempt) {
            // This node may not have applied the start yet.
            self.confirmation.wait(app).await?;
        }
        match app.awaits(&job, attempt) {
            Some(NotReady::NotStarted(refusal)) => {
                self.finish_confirmation(job, attempt, Outcome::Refused(refusal))
            }
            Some(NotReady::Pending) => Err(start_action_pending()),
            None => {
                app.replica.caller_came(&job);
                let command = Command::Started {
                    job: job.clone(),
                    attempt,
                    from: None,
                };
                Ok(NextAction::Propose(command, Pending::Confirm(job, attempt)))
            }
        }
    }

    pub(in crate::handlers) fn finish_confirmation(
        &self,
        job: Box<str>,
        attempt: u32,
        outcome: Outcome,
    ) -> Result<NextAction, ApiError> {
        if matches!(outcome, Outcome::Refused(_)) {
            return self.finish_end(job, Some(attempt), Vec::new(), outcome);
        }
        let answer = self
            .app
            .replica
            .read(|state| state.job(&job).as_ref().map(attempt_status));
        Ok(NextAction::Done(Reply::Attempt(
            answer.ok_or_else(|| unknown_job(&job))?,
        )))
    }

    pub(in crate::handlers) async fn prepare_cancel(
        &mut self,
        job: Box<str>,
        options: CancelOptions,
    ) -> Result<NextAction, ApiError> {
        if let Some(key) = self.principal.restricted_key().filter(|_| options.force) {
            // An owner could otherwise exceed `max` on the workers.
            let fault = InvalidField::new("force", "`force`", "no `force` without the admin role");
            return Err(ApiError::forbidden_field(key, fault));
        }
        self.app
            .authorize_cancel(self.principal, &mut self.confirmation, &job)
            .await?;
        let force = options.force.then_some(Attribute::Force);
        let command = Command::Cancel { job: job.clone() }.with(Vec::from_iter(force));
        Ok(NextAction::Propose(
            command,
            Pending::End(job, None, Vec::new()),
        ))
    }

    /// A rejection includes the job, which saves the executor a request.
    pub(in crate::handlers) fn finish_end(
        &self,
        job: Box<str>,
        attempt: Option<u32>,
        warnings: Vec<String>,
        outcome: Outcome,
    ) -> Result<NextAction, ApiError> {
        let Outcome::Refused(refusal) = outcome else {
            return Ok(NextAction::Done(Reply::Job(job, warnings)));
        };
        let error = rejections::refusal(refusal).into();
        let error = self.app.with_job(&job, &self.visibility, error);
        Err(match attempt {
            Some(attempt) => with_attempt_detail(error, attempt),
            None => error,
        })
    }

    pub(in crate::handlers) async fn prepare_heartbeat(
        &mut self,
        job: Box<str>,
        attempt: Option<u32>,
    ) -> Result<NextAction, ApiError> {
        self.app
            .authorize_attempt(self.principal, &mut self.confirmation, &job, attempt)
            .await?;
        // An unknown job may just mean that this node is a deposed leader, which the renewal detects.
        let executor = |state: &ClusterState| Some(state.job(&job)?.spec.executor);
        let executor = self.app.replica.read(executor);
        if executor == Some(Executor::Cluster) {
            return Err(self.rejection(Refusal::run_has_no_executor()).into());
        }
        let runs_on_worker = executor == Some(Executor::Worker);
        Ok(NextAction::Renew(Heartbeat {
            job,
            attempt,
            runs_on_worker,
        }))
    }

    pub(in crate::handlers) fn finish_heartbeat(
        &self,
        heartbeat: &Heartbeat,
    ) -> Result<NextAction, ApiError> {
        self.app.replica.read(|state| {
            let view = state.job(&heartbeat.job);
            let view = view.ok_or_else(|| unknown_job(&heartbeat.job))?;
            let answer = attempt_status(&view);
            match heartbeat_rejection(&view.job.id, answer, heartbeat.attempt) {
                None => Ok(NextAction::Done(Reply::Attempt(answer))),
                Some(mut problem) => {
                    let job = to_api::job(state, &view, Detail::Full(&self.visibility));
                    problem.job = Some(Box::new(job));
                    Err(problem.into())
                }
            }
        })
    }
}

/// Checks that the sender still owns the attempt, by the same rules as a confirmation (S14).
fn heartbeat_rejection(id: &str, now: AttemptAnswer, given: Option<u32>) -> Option<ProblemDetails> {
    let is_other = given.is_some_and(|given| given != now.attempt);
    if now.state.is_final() && !is_other {
        let detail = format!("job \"{id}\" has ended");
        return Some(ProblemDetails::new(ErrorCode::Final, detail));
    }
    let is_running = matches!(now.state, JobState::Starting | JobState::Active);
    let given = given.filter(|_| is_other || !is_running)?;
    Some(stale(now.attempt, given))
}

fn stale(now: u32, given: u32) -> ProblemDetails {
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
        error.problem = stale(view.attempt, given).into();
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
    /// Returns a result for each heartbeat. All share one quorum confirmation.
    pub(in crate::handlers) async fn renew_leases(
        &self,
        deadline: Deadline,
        heartbeats: &[Heartbeat],
    ) -> Vec<Result<(), ApiError>> {
        let of_callers = heartbeats.iter().filter(|it| !it.runs_on_worker);
        let jobs = Vec::from_iter(of_callers.map(|it| &*it.job));
        let mut heard = match timeout_at(deadline.at, self.replica.callers_heard(&jobs)).await {
            Ok(Ok(heard)) => heard.into_iter(),
            Ok(Err(error)) => return vec![Err(error.into()); heartbeats.len()],
            Err(_) => return vec![Err(ApiError::quorum_timeout()); heartbeats.len()],
        };
        let result = |it: &Heartbeat| match (!it.runs_on_worker).then(|| heard.next()).flatten() {
            // The job's state reports these, as for a worker's job.
            None | Some(Ok(()) | Err(Refusal::Final | Refusal::UnknownJob)) => Ok(()),
            Some(Err(refusal)) => Err(rejections::refusal(refusal).into()),
        };
        heartbeats.iter().map(result).collect()
    }

    /// Returns `None` if the confirmation can be proposed in this term.
    pub(crate) fn not_ready(
        &self,
        state: &ClusterState,
        term: Term,
        job: &str,
        attempt: u32,
    ) -> Option<NotReady> {
        let Some(view) = state.job(job) else {
            return Some(NotReady::NotStarted(Refusal::UnknownJob));
        };
        match view.job.attempt.cmp(&attempt) {
            Ordering::Less => Some(NotReady::NotStarted(Refusal::StaleAttempt)),
            Ordering::Equal if self.start_actions.is_pending(term, &view) => {
                Some(NotReady::Pending)
            }
            Ordering::Equal | Ordering::Greater => None,
        }
    }

    /// Like [`Self::not_ready`] in the current term. A proposal fails by itself if this node does not lead.
    fn awaits(&self, job: &str, attempt: u32) -> Option<NotReady> {
        let Leadership::Leader { term } = *self.replica.leadership().borrow() else {
            return None;
        };
        self.replica
            .read(|state| self.not_ready(state, term, job, attempt))
    }

    async fn wait_for_start_action(
        &self,
        deadline: Deadline,
        slot: &RequestSlot,
        job: &str,
        attempt: u32,
    ) -> Result<(), ApiError> {
        slot.hold()?;
        let listener = self.notifications.jobs.listen(job);
        loop {
            let notified = listener.next();
            if self.awaits(job, attempt) != Some(NotReady::Pending) {
                return Ok(());
            }
            timeout_at(deadline.at, notified)
                .await
                .map_err(|_| start_action_pending())?;
        }
    }
}

fn start_action_pending() -> ApiError {
    let detail = "the start action has not finished; retry the confirmation";
    ProblemDetails::new(ErrorCode::StartActionPending, detail).into()
}

fn attempt_status(view: &JobView<'_>) -> AttemptAnswer {
    let job = view.job;
    AttemptAnswer {
        state: to_api::state(&job.state),
        attempt: job.attempt,
        lease_s: match view.spec.executor {
            Executor::Caller => job.lease.as_deref().map(|lease| lease.lease_s.into()),
            Executor::Worker | Executor::Cluster => None,
        },
        cancel: match &job.state {
            job::State::Delayed { .. } | job::State::Queued => false,
            job::State::Starting(attempt) | job::State::Active(attempt) => attempt.stop.is_some(),
            job::State::AwaitsChildren(_) | job::State::Ended(_) => true,
        },
    }
}
