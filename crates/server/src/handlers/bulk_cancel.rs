//! `POST /v1/cancel`: cancels matching jobs, one bounded step per request.
//!
//! Steps go from the newest job to the oldest, so jobs launched meanwhile are left alone and the
//! cancellation always ends. A job that starts between selection and commit is still cancelled.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::incidents::{CancelProgress, CancelRequest};
use fermata_api::jobs::JobState;
use fermata_api::problem::ProblemDetails;
use fermata_api::query::CallQuery;
use fermata_pool::command::Command;
use fermata_pool::id::is_bucket_name;
use fermata_pool::job::JobNumber;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::Outcome;
use fermata_pool::query::{JobFilter, JobView, StateKind};
use http::StatusCode;

use crate::convert::from_api;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

const JOBS_MAX: usize = 1_000;
const ROWS_MAX: usize = 10_000;

pub(crate) async fn step(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<CancelRequest>,
) -> Result<Response, ApiError> {
    let before = body.before.map(JobNumber);
    let filter = filter(body)?;
    // A step that finds nothing commits nothing, so a deposed leader would not notice.
    app.confirm(deadline).await?;
    let mut progress = CancelProgress::default();
    let commands = app.replica.read(|pool| {
        let page = pool.jobs_before(&filter, before, JOBS_MAX, ROWS_MAX);
        progress.before = page.next.map(|number| number.0);
        let jobs = page
            .jobs
            .iter()
            .filter(|it| filter.state.is_some() || is_waiting(it));
        jobs.map(|it| Command::Cancel {
            job: Box::from(&*it.job.id),
        })
        .collect()
    });
    for outcome in app.propose_all(deadline, commands).await? {
        progress.cancelled += u64::from(matches!(outcome, Outcome::Job(_)));
    }
    if progress.cancelled > 0 {
        let actor = actor.into_name();
        tracing::info!(jobs = progress.cancelled, ?filter, %actor, "jobs cancelled");
    }
    Ok(json(StatusCode::OK, &progress))
}

fn is_waiting(view: &JobView<'_>) -> bool {
    matches!(
        StateKind::of(&view.job.state),
        StateKind::Queued | StateKind::Delayed
    )
}

fn filter(body: CancelRequest) -> Result<JobFilter, ProblemDetails> {
    let invalid =
        |field, given, allowed| from_api::invalid(InvalidField::new(field, given, allowed));
    if body.pool.is_none() && body.event.is_none() {
        return Err(invalid("pool", "no value", "a pool or an event"));
    }
    if body.pool.as_deref().is_some_and(is_bucket_name) {
        return Err(invalid("pool", "a rate bucket", "a pool"));
    }
    if matches!(body.state, Some(JobState::Complete | JobState::Aborted)) {
        return Err(invalid(
            "state",
            "a final state",
            "delayed, queued, starting or active",
        ));
    }
    Ok(JobFilter {
        state: body.state.map(from_api::state),
        pool: body
            .pool
            .map(|it| from_api::scope("pool", &it))
            .transpose()?,
        event: body
            .event
            .map(|it| from_api::id("event", &it))
            .transpose()?,
        server: None,
    })
}
