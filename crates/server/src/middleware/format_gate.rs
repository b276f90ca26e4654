//! Rejects requests that need a newer format than the cluster has, and names the nodes responsible.

use axum::response::{IntoResponse, Response};
use fermata_replica::FormatBlocker;

use crate::middleware::Continuation;
use crate::protocol::request::BoxedRequest;
use crate::state::AppState;

/// Runs before leader forwarding, because an older leader would only report an unknown route or
/// field. Every other case is left to the leader, since this node's copy may lag behind a raise.
pub(crate) async fn reject_if_unsupported(
    app: &AppState,
    format: u32,
    request: BoxedRequest,
    next: impl Continuation,
) -> Response {
    let blockers = app
        .replica
        .format_blockers(format)
        .await
        .unwrap_or_default();
    if blockers
        .iter()
        .any(|(_, why)| matches!(why, FormatBlocker::Unsupported { .. }))
    {
        return app.format_conflict(format, &blockers).into_response();
    }
    next.run(request).await
}
