//! `GET /v1/jobs/{id}/why`: explains why a job is waiting.

use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use http::StatusCode;

use crate::convert::rejections::unknown_job;
use crate::convert::visibility::Visibility;
use crate::convert::{steps, why};
use crate::protocol::extract::{Id, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let view = app.replica.read(|pool| {
        let job = pool.job(&id).filter(|it| visibility.sees_job(pool, it))?;
        let calendar = app.calendar();
        let found = pool.why(&id, at, &calendar)?;
        let mut view = why::of_job(pool, &job, &found, at, &calendar);
        view.step = steps::step_to_explain(pool, &job, &visibility);
        Some(visibility.redact_why(pool, view))
    });
    let view = view.ok_or_else(|| unknown_job(&id))?;
    Ok(json(StatusCode::OK, &view))
}
