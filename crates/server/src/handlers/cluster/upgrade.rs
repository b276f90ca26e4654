//! `GET /v1/cluster/format` and `POST /v1/cluster/upgrade`.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::cluster::{self, FormatView, UpgradeRequest, Warning, WarningCode};
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_replica::{FormatBlocker, NodeId};
use http::StatusCode;

use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{OptionalJson, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::state::format::describe;

pub(crate) async fn format(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let replica = &app.replica;
    let blockers = replica.format_blockers(replica.format_max()).await?;
    Ok(format_response(&app, &blockers))
}

pub(crate) async fn upgrade(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(UpgradeRequest { .. }): OptionalJson<UpgradeRequest>,
) -> Result<Response, ApiError> {
    let to = app.replica.format_max();
    let mut blockers = app.replica.format_blockers(to).await?;
    blockers.retain(|(_, why)| *why != FormatBlocker::Held);
    if !blockers.is_empty() {
        return Err(app.format_conflict(to, &blockers));
    }
    app.propose(deadline, Command::RaiseFormat { to }).await?;
    tracing::info!(format = to, actor = %actor.into_name(), "cluster format upgraded on request");
    Ok(format_response(&app, &[]))
}

/// A warning for each node that runs with `--hold-format` while a newer format is available.
pub(crate) async fn hold_warnings(app: &AppState) -> Vec<Warning> {
    let latest = app.replica.format_max();
    let blockers = app
        .replica
        .format_blockers(latest)
        .await
        .unwrap_or_default();
    let held = blockers
        .into_iter()
        .filter(|(_, why)| *why == FormatBlocker::Held);
    held.map(|(node, why)| Warning {
        code: WarningCode::FormatBehind,
        node,
        detail: format!(
            "{}: format {latest} waits for `fermata cluster upgrade`",
            describe(node, why)
        ),
    })
    .collect()
}

fn format_response(app: &AppState, blockers: &[(NodeId, FormatBlocker)]) -> Response {
    let mut view = FormatView::default();
    view.format = app.replica.read(ClusterState::format);
    view.format_max = app.replica.format_max();
    for &(node, why) in blockers {
        let mut blocker = cluster::FormatBlocker::default();
        blocker.node = node;
        blocker.reason = String::from(match why {
            FormatBlocker::Unsupported { .. } => "unsupported",
            FormatBlocker::Unreachable => "unreachable",
            FormatBlocker::Held => "held",
        });
        blocker.detail = describe(node, why);
        view.held_back_by.push(blocker);
    }
    json(StatusCode::OK, &view)
}
