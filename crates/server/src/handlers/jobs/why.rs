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
    let view = app.replica.read(|state| {
        let job = state.job(&id).filter(|it| visibility.sees_job(state, it))?;
        let calendar = app.calendar();
        let found = state.why(&id, at, &calendar)?;
        let mut view = why::of_job(state, &job, &found, at, &calendar);
        view.step = steps::step_to_explain(state, &job, &visibility);
        Some(visibility.redact_why(state, view))
    });
    let view = view.ok_or_else(|| unknown_job(&id))?;
    Ok(json(StatusCode::OK, &view))
}
