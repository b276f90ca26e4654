//! `POST /v1/jobs/{id}/withdraw`: ends a permit that its caller will not use, and returns its cost.
//!
//! The job can start between any two commands, so each command is chosen from the state that the last has left:
//!
//! ```text
//! unknown ──submit a placeholder──► waiting or starting ──cancel──► ended
//!                                   active ──cancel──► told to stop ──complete at no cost──► ended
//! ```

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::jobs::{self, CompletionReport, Launch, WITHDRAWN, WithdrawRequest};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Executor};
use fermata_pool::job;
use fermata_pool::limits::InvalidField;
use fermata_pool::time::Instant;

use crate::convert::estimates;
use crate::convert::from_api::invalid;
use crate::convert::rejections::unknown_job;
use crate::convert::submission::NewJob;
use crate::handlers::operation::{NextAction, Operation, Pending, Reply, Runner};
use crate::idempotency::fingerprint;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

/// The longest path above has three commands.
const COMMANDS_MAX: u8 = 3;
/// Keeps a placeholder from starting, even if its cancellation is lost. Its lease then ends first.
const PLACEHOLDER_DELAY_S: u64 = 120;
const PLACEHOLDER_LEASE_S: u64 = 60;

pub(crate) async fn withdraw(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(request): OptionalJson<WithdrawRequest>,
) -> Result<Response, ApiError> {
    let operation = Operation::Withdraw(Withdrawal::new(job, request));
    app.run_alone(&principal, deadline, operation).await
}

pub(in crate::handlers) struct Withdrawal {
    pub(in crate::handlers) job: Box<str>,
    /// The quota of a placeholder, until one has been tried.
    quota: Option<String>,
    commands: u8,
}

impl Withdrawal {
    pub(in crate::handlers) fn new(job: Box<str>, request: WithdrawRequest) -> Self {
        Self {
            job,
            quota: request.quota,
            commands: 0,
        }
    }
}

enum Step {
    Cancel,
    Complete(Box<CompletionReport>),
    Respond,
}

impl Runner<'_> {
    pub(in crate::handlers) async fn prepare_withdrawal(
        &mut self,
        mut withdrawal: Withdrawal,
    ) -> Result<NextAction, ApiError> {
        let (app, job) = (self.app, withdrawal.job.clone());
        let is_known = app.replica.read(|state| state.job(&job).is_some());
        let command = if let Some(quota) = withdrawal.quota.take().filter(|_| !is_known) {
            self.build_placeholder(&job, quota).await?
        } else {
            if !is_known && withdrawal.commands == 0 {
                // Its submission may have been proposed.
                self.confirm_proposals().await?;
            }
            app.authorize_attempt(self.principal, &mut self.confirmation, &job, None)
                .await?;
            let at = app.replica.now();
            match app.replica.read(|state| next_step(state, &job, at))? {
                Step::Cancel => Command::Cancel { job },
                Step::Complete(report) => self.build_completion(&job, *report)?.0,
                Step::Respond => return Ok(NextAction::Done(Reply::Job(job, Vec::new()))),
            }
        };
        if withdrawal.commands == COMMANDS_MAX {
            return Err(ApiError::unknown());
        }
        withdrawal.commands += 1;
        let pending = Pending::WithdrawPermit(withdrawal);
        Ok(NextAction::Propose(command, pending))
    }

    /// A job that takes the ID, or finds it taken. A submission that arrives later then gets `id_conflict`.
    async fn build_placeholder(&mut self, id: &str, quota: String) -> Result<Command, ApiError> {
        let mut request = Launch::default();
        (request.quota, request.executor) = (Some(quota), Some(jobs::Executor::Caller));
        (request.delay_s, request.lease_s) = (Some(PLACEHOLDER_DELAY_S), Some(PLACEHOLDER_LEASE_S));
        let job = NewJob::new(request, id, fingerprint::of_submission("null"))?;
        match self.authorize_request(job).await {
            Ok(job) => Ok(job.into_command(&self.sender(None))),
            // The sender's own submission cannot pass either.
            Err(error) if error.problem.code.status() < 500 => Err(unknown_job(id).into()),
            Err(error) => Err(error),
        }
    }
}

fn next_step(state: &ClusterState, id: &str, at: Instant) -> Result<Step, ApiError> {
    let view = state.job(id).ok_or_else(|| unknown_job(id))?;
    if view.spec.executor != Executor::Caller {
        let allowed = "a job that its caller executes; cancel any other";
        return Err(invalid(InvalidField::new("id", format!("{id:?}"), allowed)).into());
    }
    Ok(match &view.job.state {
        job::State::Ended(_) | job::State::AwaitsChildren(_) => Step::Respond,
        job::State::Active(attempt) if attempt.stop.is_some() => {
            let mut report = CompletionReport::new(view.job.attempt, 1);
            (report.description, report.retry) = (Some(WITHDRAWN.to_owned()), Some(false));
            (report.cost, report.lenient) = (estimates::refund(state, &view, at), true);
            Step::Complete(Box::new(report))
        }
        _ => Step::Cancel,
    })
}
