//! `POST /v1/cancel`: cancels matching jobs, one bounded step per request.
//!
//! Steps go from the newest job to the oldest, so jobs submitted meanwhile are left alone and the
//! cancellation always ends. A job that starts between selection and commit is still cancelled.
//! `cancel_search` says where the children that have no job yet come in.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::excerpt::excerpt;
use fermata_api::incidents::{CancelProgress, CancelRequest};
use fermata_api::jobs::{JobSearch, JobState};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::format::CHILD_SAFEGUARDS;
use fermata_pool::job::{self, JobNumber};
use fermata_pool::outcome::Outcome;
use fermata_pool::query::{JobSelector, JobView, StateKind};
use fermata_pool::rerun::BulkKind;
use http::StatusCode;

use super::bulk::{self, invalid};
use super::cancel_search::{Search, Selected};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn step(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(mut body): Json<CancelRequest>,
) -> Result<Response, ApiError> {
    let before = body.before.take().map(JobNumber);
    let filter = filter(&body)?;
    // A step that finds nothing commits nothing, so a deposed leader would not notice.
    app.confirm(deadline).await?;
    let search = app.replica.read(|state| {
        // By a later step, a spared job may have ended.
        if before.is_none() {
            check_exceptions(state, &body)?;
        }
        let end = JobNumber(state.last_job_number().0 + 1);
        Ok::<_, ProblemDetails>(Search::new(
            state,
            &body,
            filter,
            before.map_or(end, |it| it.min(end)),
        ))
    })?;
    if body.dry_run {
        return Ok(json(StatusCode::OK, &search.preview(&app).await));
    }
    let can_cancel_children = app.replica.applied_format() >= CHILD_SAFEGUARDS;
    let mut selected = Selected::default();
    if can_cancel_children {
        selected = search.children(&app).await;
    }
    if selected.commands.is_empty() {
        selected = app.replica.read(|state| search.jobs(state));
    }
    let mut progress = CancelProgress::default();
    (progress.newest, progress.before) = (selected.newest.0, selected.next.map(|it| it.0));
    let step = bulk::step(BulkKind::Cancel, &body, before.is_some());
    for outcome in app
        .propose_step(actor.clone(), deadline, step, selected.commands)
        .await?
    {
        progress.cancelled += u64::from(matches!(outcome, Outcome::Job(_)));
    }
    if progress.cancelled > 0 {
        let (actor, filter) = (actor.into_name(), &search.filter);
        tracing::info!(jobs = progress.cancelled, ?filter, %actor, "jobs cancelled");
    }
    if !can_cancel_children && progress.before.is_none() && search.has_unsubmitted(&app).await {
        let blockers = Box::pin(app.replica.format_blockers(CHILD_SAFEGUARDS)).await?;
        let mut error = app.format_conflict(CHILD_SAFEGUARDS, &blockers);
        error.problem.detail = format!(
            "the matching jobs were cancelled, but not the children that have no job yet, so cancel their \
             parents; {}",
            error.problem.detail
        );
        return Err(error);
    }
    Ok(json(StatusCode::OK, &progress))
}

/// A mistaken ID would cancel the job that it was meant to spare.
fn check_exceptions(state: &ClusterState, body: &CancelRequest) -> Result<(), ProblemDetails> {
    let differs =
        |wanted: &Option<String>, own: Option<&str>| wanted.is_some() && wanted.as_deref() != own;
    for (at, id) in body.except.iter().enumerate() {
        let fail = |code, fault| {
            let detail = format!("job {:?} {fault}, so nothing was cancelled", excerpt(id));
            Err(ProblemDetails::new(code, detail).with_field(format!("except[{at}]")))
        };
        let (event, tenant) = match state.job(id) {
            Some(view) if matches!(view.job.state, job::State::Ended(_)) => {
                return fail(ErrorCode::InvalidRequest, "has ended");
            }
            Some(view) => (
                view.spec.event.as_deref(),
                &state.job_options(view.number).tenant,
            ),
            None => match state.unsubmitted_child(id) {
                Some((_, child)) => (Some(&*child.event), &child.tenant),
                None => return fail(ErrorCode::UnknownJob, "not found"),
            },
        };
        if differs(&body.event, event) || differs(&body.tenant, tenant.as_deref()) {
            return fail(ErrorCode::InvalidRequest, "has another event or tenant");
        }
    }
    Ok(())
}

pub(in crate::handlers) fn is_waiting(view: &JobView<'_>) -> bool {
    matches!(
        StateKind::of(&view.job.state),
        StateKind::Queued | StateKind::Delayed
    )
}

fn filter(body: &CancelRequest) -> Result<JobSelector, ProblemDetails> {
    if body.pool.is_none() && body.event.is_none() && body.tenant.is_none() {
        return Err(invalid("pool", "no value", "a pool, an event or a tenant"));
    }
    if body.state.is_some_and(JobState::is_final) {
        let allowed = "delayed, queued, starting or active";
        return Err(invalid("state", "a final state", allowed));
    }
    let mut search = JobSearch::default();
    search.pool.clone_from(&body.pool);
    search.event.clone_from(&body.event);
    search.tenant.clone_from(&body.tenant);
    (search.state, search.since, search.until) = (body.state, body.since, body.until);
    let mut selector = bulk::filter(&search)?;
    selector.is_unfinished = true;
    Ok(selector)
}
