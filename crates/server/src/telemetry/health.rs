//! Liveness and readiness probes.

use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_replica::{Health, ProposeError, Role};
use tokio::time::timeout;

use crate::protocol::response::ApiError;
use crate::state::AppState;

const LIVENESS_TIMEOUT_MS: u64 = 2_000;

/// Succeeds unless the Raft core has stopped. It sends the core a request, because the published
/// status of a failed core does not change.
pub(crate) async fn livez(State(app): State<AppState>) -> Response {
    let is_stopped = app.replica.status().role == Role::Stopped;
    let asked = timeout(
        Duration::from_millis(LIVENESS_TIMEOUT_MS),
        app.replica.confirm(),
    );
    // A leader without a quorum times out and a follower rejects the request. Both are alive.
    let is_alive = !matches!(asked.await, Ok(Err(ProposeError::Stopping)));
    if is_alive && !is_stopped {
        "alive\n".into_response()
    } else {
        ApiError::from(ProblemDetails::new(
            ErrorCode::Internal,
            "the Raft core has stopped",
        ))
        .into_response()
    }
}

/// Succeeds if a write could commit, and this node is a committed voter that has caught up.
pub(crate) async fn readyz(State(app): State<AppState>) -> Response {
    let detail = match app.replica.health().await {
        Health::Ready => return "ready\n".into_response(),
        Health::Behind => "this node is catching up with the leader".to_owned(),
        Health::DiskStalled => "this node's disk is stalled".to_owned(),
        Health::Learner => "this node is not a voter yet".to_owned(),
        Health::Replaces { node } => format!(
            "node {node} had this node's address and still counts as a voter: run \
             `fermata cluster remove {node}`"
        ),
        _ => return app.no_leader().into_response(),
    };
    ApiError::no_leader(&detail).into_response()
}
