//! Reruns one job, or matching jobs in bounded steps (S100).
//!
//! Steps go from the oldest job to the newest, so that the reruns keep their order.

use std::collections::HashSet;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::incidents::{RetryProblem, RetryProgress, RetryRequest};
use fermata_api::jobs::{Job, JobResult, JobSearch};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::workflows;
use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::query::{JobSelector, JobView};
use fermata_pool::rerun::BulkKind;
use http::StatusCode;

use super::bulk::{self, JOBS_MAX, ROWS_MAX};
use super::submit::hidden::hidden_refusal;
use crate::convert::rejections::{self, unknown_job};
use crate::convert::steps;
use crate::convert::submission::NewJob;
use crate::convert::visibility::Visibility;
use crate::handlers::operation::{NextAction, Operation, Pending, Reply, Runner};
use crate::idempotency::job_id;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{EmptyBody, Id, Json, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::{AppState, unexpected};
use crate::warnings::superseded::of_rerun;

/// A step ends once its submissions have this many bytes of parameters.
const PARAMS_BYTES_MAX: usize = 2 << 20;

fn rerun(state: &ClusterState, view: &JobView<'_>) -> Result<NewJob, Refusal> {
    // Its rerun would follow the newer job, and could deploy an old version.
    if find_attribute!(state.job_attributes(view.number), ReplacedBy).is_some() {
        let allowed = "a job that no later submission replaced";
        let fault = InvalidField::new("retry_of", "a replaced job", allowed);
        return Err(Refusal::Invalid(fault));
    }
    NewJob::rerun(state, view.number, &job_id::choose(None, None, 0))
}

/// A step or child is rerun with the job above it, which may be another tenant's.
fn job_to_rerun<'a>(
    state: &'a ClusterState,
    view: &JobView<'a>,
    visibility: &Visibility,
) -> Result<JobView<'a>, Refusal> {
    let outermost = steps::job_to_rerun(state, view);
    if visibility.sees_job(state, &outermost) {
        return Ok(outermost);
    }
    let given = "a step or child of a job that this key does not see";
    let fault = InvalidField::new("retry_of", given, "a job of the key's tenants");
    Err(Refusal::Invalid(fault))
}

fn rerun_is_gone(id: &str) -> ProblemDetails {
    let detail = format!("job \"{id}\" was already rerun, and its rerun is no longer retained");
    ProblemDetails::new(ErrorCode::Final, detail)
}

pub(crate) async fn one(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(EmptyBody {}): OptionalJson<EmptyBody>,
) -> Result<Response, ApiError> {
    app.run_alone(&principal, deadline, Operation::Rerun(id))
        .await
}

impl Runner<'_> {
    pub(in crate::handlers) async fn prepare_rerun(
        &mut self,
        id: Box<str>,
    ) -> Result<NextAction, ApiError> {
        let app = self.app;
        // A new leader may not have applied the job's end yet.
        self.confirmation.wait(app).await?;
        app.authorize_cancel(self.principal, &mut self.confirmation, &id)
            .await?;
        let (earlier, job, warning) = app.replica.read(|state| {
            let view = self.visibility.find_job(state, &id)?;
            let view = job_to_rerun(state, &view, &self.visibility).map_err(rejections::refusal)?;
            self.body_bytes += view.params.map_or(0, <[u8]>::len);
            let earlier = find_attribute!(state.job_attributes(view.number), RetriedAs);
            let retained = |link| {
                let id = state.linked_id(link);
                let rerun = self.visibility.find_job(state, id);
                let is_retained = rerun.is_ok_and(|it| it.number == link.number);
                is_retained.then(|| Box::from(id))
            };
            let warning = of_rerun(state, view.number);
            Ok::<_, ProblemDetails>((earlier.map(retained), rerun(state, &view), warning))
        })?;
        // A repeat succeeds even if the event or the key's room has changed since.
        if let Some(earlier) = earlier {
            let earlier = earlier.ok_or_else(|| rerun_is_gone(&id))?;
            return Ok(NextAction::Done(Reply::Job(earlier, Vec::new())));
        }
        let job = job.map_err(|refusal| self.rerun_rejection(&id, refusal))?;
        let job = self.authorize_request(job).await?;
        let command = job.into_command(self.owner.as_slice());
        Ok(NextAction::Propose(command, Pending::Rerun(id, warning)))
    }

    pub(in crate::handlers) fn finish_rerun(
        &mut self,
        id: &str,
        warning: Option<String>,
        outcome: Outcome,
    ) -> Result<NextAction, ApiError> {
        match outcome {
            Outcome::Job(it) if it.repeated => {
                Ok(NextAction::Done(Reply::Job((*it.job).into(), Vec::new())))
            }
            Outcome::Job(it) => Ok(NextAction::Done(Reply::Rerun(it.job, warning))),
            Outcome::Refused(refusal) => Err(self.rerun_rejection(id, refusal).into()),
            outcome => Err(unexpected(&outcome)),
        }
    }

    fn rerun_rejection(&mut self, id: &str, refusal: Refusal) -> ProblemDetails {
        match refusal {
            Refusal::Final => rerun_is_gone(id),
            Refusal::UnknownJob => unknown_job(id),
            orphan @ Refusal::UnknownParent { .. } => steps::rerun_refusal(orphan),
            other => self.rejection(other),
        }
    }
}

impl AppState {
    pub(in crate::handlers) fn new_rerun(
        &self,
        id: &str,
        warning: Option<String>,
        visibility: &Visibility,
    ) -> Result<Job, ProblemDetails> {
        let mut job = self.job(id, visibility)?;
        job.warnings.extend(warning);
        self.submitted(job, visibility)
    }
}

pub(crate) async fn step(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(mut body): Json<RetryRequest>,
) -> Result<Response, ApiError> {
    if body.reason.is_none() {
        body.result.get_or_insert(JobResult::Failed);
    }
    let mut filter = filter(&body)?;
    filter.dismissed = Some(false);
    principal.select_own(&mut filter);
    // A step that finds nothing commits nothing, so a deposed leader would not notice.
    app.confirm(deadline).await?;
    let (mut progress, reruns) = app
        .replica
        .read(|state| plan(state, &principal, &filter, &body));
    let has_timeout = app
        .replica
        .read(|state| Vec::from_iter(reruns.iter().map(|(_, job)| job.has_queue_timeout(state))));
    if body.dry_run {
        progress.retried = reruns.len() as u64;
        progress.may_time_out = has_timeout.into_iter().map(u64::from).sum();
        return Ok(json(StatusCode::OK, &progress));
    }
    let mut attributes = Vec::from_iter(principal.key_attribute());
    // A replacement may be applied between the plan and these commands.
    attributes.push(Attribute::UnlessSuperseded);
    let (originals, commands): (Vec<_>, Vec<_>) = reruns
        .into_iter()
        .map(|(original, job)| (original, job.into_command(&attributes)))
        .unzip();
    let continues = body.after.is_some();
    (body.after, body.through) = (None, None);
    let step = bulk::step(BulkKind::Retry, &body, continues);
    let outcomes = app.propose_step(actor, deadline, step, commands).await?;
    for ((original, outcome), has_timeout) in originals.into_iter().zip(outcomes).zip(has_timeout) {
        match outcome {
            Outcome::Job(job) if job.repeated => progress.already_retried += 1,
            Outcome::Job(job) => match job.status {
                JobStatus::Aborted { reason } => {
                    count_refusal(
                        &mut progress,
                        original,
                        Refusal::NotAdmitted { reason },
                        rejections::refusal,
                    );
                }
                JobStatus::Queued => {
                    progress.retried += 1;
                    progress.may_time_out += u64::from(has_timeout);
                }
                _ => progress.retried += 1,
            },
            Outcome::Refused(Refusal::Final) => progress.already_retried += 1,
            Outcome::Refused(refusal) => {
                count_refusal(&mut progress, original, refusal, |it| app.refusal(it));
            }
            outcome => return Err(unexpected(&outcome)),
        }
    }
    Ok(json(StatusCode::OK, &progress))
}

fn filter(body: &RetryRequest) -> Result<JobSelector, ProblemDetails> {
    if body.result == Some(JobResult::Succeeded) {
        let allowed = "failed, cancelled or rejected";
        return Err(bulk::invalid("result", "succeeded", allowed));
    }
    bulk::filter(&JobSearch::from(body))
}

/// Counts the jobs of a step that need no submission, and returns the others with their reruns.
fn plan(
    state: &ClusterState,
    principal: &Principal,
    filter: &JobSelector,
    body: &RetryRequest,
) -> (RetryProgress, Vec<(String, NewJob)>) {
    let through = body.through.unwrap_or(state.last_job_number().0);
    let page = state.select_jobs(filter, body.after.map(JobNumber), JOBS_MAX, ROWS_MAX);
    let mut progress = RetryProgress::default();
    progress.through = through;
    progress.after = page.next.map(|it| it.0).filter(|next| *next < through);
    let (mut reruns, mut params_bytes, mut planned) = (Vec::new(), 0, HashSet::new());
    let visibility = principal.visibility();
    for view in page.jobs.iter().take_while(|it| it.number.0 <= through) {
        if params_bytes >= PARAMS_BYTES_MAX {
            progress.after = Some(view.number.0 - 1);
            break;
        }
        let view = &match job_to_rerun(state, view, &visibility) {
            Ok(outermost) => outermost,
            Err(refusal) => {
                let original = String::from(&*view.job.id);
                count_refusal(&mut progress, original, refusal, rejections::refusal);
                continue;
            }
        };
        // A run and its failed steps count as one job, as do a parent and its children.
        if !planned.insert(view.number) {
            continue;
        }
        let attributes = state.job_attributes(view.number);
        // The rerun of a parent has no attempt of its own.
        let has_run = view.job.attempt > 0 || state.child_counts(view.number).is_some();
        let has_run_again = find_attribute!(attributes, RetryOf).is_some() && has_run;
        if find_attribute!(attributes, RetriedAs).is_some() {
            progress.already_retried += 1;
        } else if let Some(newer) = state.superseded_by(view.number) {
            progress.not_retryable += 1;
            progress.superseded += 1;
            let detail = format!("job \"{newer}\" replaced its dedup key later");
            let original = String::from(&*view.job.id);
            progress.add_problem(RetryProblem::new(
                original,
                ErrorCode::InvalidRequest,
                detail,
            ));
        } else if has_run_again && !body.again {
            progress.failed_again += 1;
        } else {
            params_bytes += view.params.map_or(0, <[u8]>::len);
            let original = String::from(&*view.job.id);
            match rerun(state, view).and_then(|job| restricted(state, principal, job)) {
                Ok(job) => reruns.push((original, job)),
                Err(refusal) => {
                    let is_script = steps::runner(view) == Some(workflows::Runner::Caller);
                    progress.script_workflows += u64::from(is_script);
                    progress.script_steps += u64::from(steps::is_step_of_ended_script(state, view));
                    count_refusal(&mut progress, original, refusal, steps::rerun_refusal);
                }
            }
        }
    }
    (progress, reruns)
}

/// Treats a rerun as a submission by the sender's key, so that a preview counts what the key may not do.
fn restricted(
    state: &ClusterState,
    principal: &Principal,
    mut job: NewJob,
) -> Result<NewJob, Refusal> {
    let Some(key) = principal.restricted_key() else {
        return Ok(job);
    };
    state.restrict_requests(key, &mut [job.parts_mut()]);
    if let Some(refusal) = hidden_refusal(
        state,
        &principal.visibility(),
        &job.request,
        &HashSet::new(),
    ) {
        return Err(refusal);
    }
    state
        .authorize_submissions(key, &[(0, job.submission())])
        .map_err(|(_, fault)| Refusal::Invalid(fault))?;
    Ok(job)
}

fn count_refusal(
    progress: &mut RetryProgress,
    job: String,
    refusal: Refusal,
    explain: impl FnOnce(Refusal) -> ProblemDetails,
) {
    match refusal {
        Refusal::NotAdmitted { .. }
        | Refusal::ClusterFull
        | Refusal::OwnerFull { .. }
        | Refusal::TenantsFull { .. } => {
            progress.rejected += 1;
        }
        _ => progress.not_retryable += 1,
    }
    let problem = explain(refusal);
    progress.add_problem(RetryProblem::new(job, problem.code, problem.detail));
}
