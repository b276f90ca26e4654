//! `GET` and `PUT /v1/settings/retention` (S98).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::settings::Retention;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use http::StatusCode;

use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let seconds = app.replica.read(ClusterState::failed_retention_s);
    Ok(json(StatusCode::OK, &Retention::new(seconds.unwrap_or(0))))
}

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<Retention>,
) -> Result<Response, ApiError> {
    let seconds = body.failed_retention_s;
    let command = Command::SetFailedRetention { seconds };
    app.propose_by(actor, deadline, command).await?;
    Ok(json(StatusCode::OK, &body))
}
