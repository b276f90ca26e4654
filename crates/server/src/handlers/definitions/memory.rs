//! `GET` and `PUT /v1/settings/memory` (S57).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::settings::{MemoryBudget, MemoryView};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use http::StatusCode;

use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::Query;
use crate::protocol::response::{ApiError, json};
use crate::protocol::round_trip::PutBody;
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    memory_response(&app)
}

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    PutBody(body): PutBody<MemoryBudget>,
) -> Result<Response, ApiError> {
    let command = Command::SetMemoryBudget {
        bytes: body.budget_bytes,
    };
    app.propose_by(actor, deadline, command).await?;
    Ok(memory_response(&app))
}

fn memory_response(app: &AppState) -> Response {
    let usage = app.replica.read(ClusterState::memory);
    let mut view = MemoryView::default();
    view.budget_bytes = usage.budget_bytes;
    view.used_bytes = usage.used_bytes;
    view.unfinished_bytes = usage.unfinished_bytes;
    view.tenant_bytes = usage.tenant_bytes;
    view.receipt_bytes = usage.receipt_bytes;
    view.ledger_bytes = usage.ledger_bytes;
    json(StatusCode::OK, &view)
}
