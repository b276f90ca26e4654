//! `POST /v1/jobs/{id}/completed`: the result of an attempt, from an executor that does not poll.

use std::mem;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::jobs::CompletionReport;
use fermata_api::problem::ProblemDetails;
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::limits::InvalidField;

use crate::convert::from_api::invalid;
use crate::convert::repairs::Repairs;
use crate::convert::{estimates, reports};
use crate::handlers::operation::{NextAction, Operation, Pending, Runner};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

pub(crate) async fn completed(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(job): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<CompletionReport>,
) -> Result<Response, ApiError> {
    app.run_alone(&principal, deadline, Operation::Complete(job, body))
        .await
}

impl Runner<'_> {
    pub(in crate::handlers) async fn prepare_completion(
        &mut self,
        job: Box<str>,
        mut body: CompletionReport,
    ) -> Result<NextAction, ApiError> {
        let (app, attempt) = (self.app, body.attempt);
        app.authorize_attempt(self.principal, &mut self.confirmation, &job, Some(attempt))
            .await?;
        if let Some(fit) = body.fit.take() {
            // A new leader may not have applied the start yet.
            if !app.replica.read(|state| state.job(&job).is_some()) {
                self.confirmation.wait(app).await?;
            }
            let cost = mem::take(&mut body.cost);
            body.cost =
                (app.replica).read(|state| estimates::of_completion(state, &job, cost, *fit));
        }
        let (command, warnings) = self.build_completion(&job, body)?;
        let pending = Pending::End(job, Some(attempt), warnings);
        Ok(NextAction::Propose(command, pending))
    }

    /// Returns the command, and the warnings of a lenient completion.
    pub(super) fn build_completion(
        &self,
        job: &str,
        mut body: CompletionReport,
    ) -> Result<(Command, Vec<String>), ProblemDetails> {
        let replica = &self.app.replica;
        let mut repairs = body.lenient.then(|| {
            let (description, cost) = (&mut body.description, &mut body.cost);
            Repairs::of(body.code, description, cost, &mut body.throttled)
        });
        let description = reports::description("description", body.description, body.code)?;
        let tenant_only = reports::tenant_only(body.throttled.as_ref());
        let report = reports::report(body.cost, body.throttled);
        if !report.is_empty() {
            report.check().map_err(invalid)?;
            // The pool itself skips a window that the job does not use (S65, S67).
            let checked = replica.read(|state| state.check_report(job, &report));
            checked_or_ignored(checked, &mut repairs)?;
        }
        let vendor = checked_or_ignored(reports::vendor(body.vendor), &mut repairs)?;
        // Readings that no quota follows would only fill the log.
        let vendor = vendor.filter(|_| replica.read(|state| may_follow_vendor(state, job)));
        let usage_id = checked_or_ignored(reports::usage_id(body.usage_id), &mut repairs)?;
        let refused = body.refused.as_ref().map(reports::refused);
        let details = [
            tenant_only,
            vendor,
            refused,
            usage_id,
            reports::no_retry(body.retry),
        ];
        let mut attributes = report.into_attributes();
        attributes.extend(details.into_iter().flatten());
        attributes.extend(self.app.reporter_attribute(self.principal, &attributes));
        attributes.extend(reports::output(body.value, body.value_error, body.children));
        let command = Command::Completed {
            job: job.into(),
            attempt: body.attempt,
            code: body.code,
            description,
            from: None,
        };
        Ok((command.with(attributes), repairs.unwrap_or_default().0))
    }
}

/// An invalid detail is an error, unless the completion is lenient.
fn checked_or_ignored<T: Default>(
    checked: Result<T, InvalidField>,
    repairs: &mut Option<Repairs>,
) -> Result<T, ProblemDetails> {
    match (checked, repairs) {
        (Ok(detail), _) => Ok(detail),
        (Err(fault), None) => Err(invalid(fault)),
        (Err(fault), Some(repairs)) => {
            repairs.ignore(&fault);
            Ok(T::default())
        }
    }
}

/// This node may not have applied an unknown job yet.
fn may_follow_vendor(state: &ClusterState, job: &str) -> bool {
    let limits = state.cost_limits_of_job(job);
    limits.is_none_or(|it| it.quotas.iter().any(|quota| quota.options.follow_vendor))
}
