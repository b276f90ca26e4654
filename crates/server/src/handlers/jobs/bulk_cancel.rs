//! `POST /v1/cancel`: cancels matching jobs, one bounded step per request.
//!
//! Steps go from the newest job to the oldest, so jobs submitted meanwhile are left alone and the
//! cancellation always ends. A job that starts between selection and commit is still cancelled.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::excerpt::excerpt;
use fermata_api::incidents::{CancelProgress, CancelRequest};
use fermata_api::jobs::{JobSearch, JobState};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::job::{self, JobNumber};
use fermata_pool::outcome::Outcome;
use fermata_pool::query::{JobSelector, JobView, StateKind};
use fermata_pool::rerun::BulkKind;
use http::StatusCode;

use super::bulk::{self, JOBS_MAX, ROWS_MAX, invalid};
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
    let mut progress = CancelProgress::default();
    let commands: Vec<Command> = app.replica.read(|state| {
        // By a later step, a spared job may have ended.
        if before.is_none() {
            check_exceptions(state, &body)?;
        }
        let spared = Vec::from_iter(
            body.except
                .iter()
                .filter_map(|id| Some(state.job(id)?.number)),
        );
        let page = state.select_jobs_before(&filter, before, JOBS_MAX, ROWS_MAX);
        progress.before = page.next.map(|number| number.0);
        let jobs = page
            .jobs
            .iter()
            .filter(|it| filter.state.is_some() || is_waiting(it))
            .filter(|it| !spared.contains(&it.number));
        progress.newest = jobs.clone().next().map_or(0, |it| it.number.0);
        let commands = jobs.map(|it| Command::Cancel {
            job: Box::from(&*it.job.id),
        });
        Ok::<_, ProblemDetails>(commands.collect())
    })?;
    if body.dry_run {
        progress.cancelled = commands.len() as u64;
        return Ok(json(StatusCode::OK, &progress));
    }
    let step = bulk::step(BulkKind::Cancel, &body, before.is_some());
    for outcome in app
        .propose_step(actor.clone(), deadline, step, commands)
        .await?
    {
        progress.cancelled += u64::from(matches!(outcome, Outcome::Job(_)));
    }
    if progress.cancelled > 0 {
        let actor = actor.into_name();
        tracing::info!(jobs = progress.cancelled, ?filter, %actor, "jobs cancelled");
    }
    Ok(json(StatusCode::OK, &progress))
}

/// A mistaken ID would cancel the job that it was meant to spare.
fn check_exceptions(state: &ClusterState, body: &CancelRequest) -> Result<(), ProblemDetails> {
    let differs = |wanted: &Option<String>, own| wanted.is_some() && wanted.as_deref() != own;
    for (at, id) in body.except.iter().enumerate() {
        let (code, fault) = match state.job(id) {
            None => (ErrorCode::UnknownJob, "not found"),
            Some(view) if matches!(view.job.state, job::State::Ended(_)) => {
                (ErrorCode::InvalidRequest, "has ended")
            }
            Some(view)
                if differs(&body.event, view.spec.event.as_deref())
                    || differs(
                        &body.tenant,
                        state.job_options(view.number).tenant.as_deref(),
                    ) =>
            {
                (ErrorCode::InvalidRequest, "has another event or tenant")
            }
            Some(_) => continue,
        };
        let detail = format!("job {:?} {fault}, so nothing was cancelled", excerpt(id));
        return Err(ProblemDetails::new(code, detail).with_field(format!("except[{at}]")));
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
