//! Streams a backup from the node that receives the request.

use std::io::ErrorKind;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_replica::ReplicaError;
use fermata_replica::backup::{Backup, BackupError};
use futures_util::stream::try_unfold;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};

use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::Query;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    principal: Principal,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    // A long deadline is meant for the snapshot. Without a quorum, let the client move on.
    let timeout = deadline
        .left()
        .min(app.replica.timers().election_timeout() * 10);
    let backup = app
        .replica
        .backup(timeout)
        .await
        .map_err(|error| match error {
            BackupError::Busy => ApiError::overloaded(&error.to_string()),
            BackupError::Failed(ReplicaError::Io { cause, .. })
                if cause.kind() == ErrorKind::StorageFull =>
            {
                let detail =
                    format!("this node's disk has no room for a backup's snapshot: {cause}");
                ProblemDetails::new(ErrorCode::ClusterFull, detail).into()
            }
            _ => ApiError::no_leader(&error.to_string()),
        })?;
    // A new node may have learned only while catching up that the cluster requires keys.
    if principal.key.is_none() && app.replica.read(ClusterState::requires_keys) {
        return Err(ApiError::missing_key());
    }
    let (index, bytes) = (backup.header().last.index, backup.header().file_bytes());
    let actor = actor.into_name();
    tracing::info!(%actor, index, bytes, "sending a backup");
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_LENGTH, bytes.to_string()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"fermata-{index}.backup\""),
        ),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok((headers, Body::from_stream(try_unfold(backup, next))).into_response())
}

async fn next(mut backup: Backup) -> Result<Option<(Vec<u8>, Backup)>, ReplicaError> {
    let piece = backup.next_piece().await;
    let piece = piece.inspect_err(|error| tracing::error!(%error, "cannot read the backup"))?;
    Ok(piece.map(|piece| (piece, backup)))
}
