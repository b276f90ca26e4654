//! `GET` and `DELETE /v1/stats`: the cluster's job counters.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_pool::command::Command;
use http::StatusCode;

use crate::convert::pools;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::Query;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    json(StatusCode::OK, &app.replica.read(pools::stats))
}

pub(crate) async fn reset(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::ResetStats).await?;
    Ok(no_content())
}
