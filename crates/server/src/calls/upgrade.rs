//! `GET /v1/cluster/format` and `POST /v1/cluster/upgrade`.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::cluster::{self, FormatView, UpgradeRequest, Warning, WarningCode};
use fermata_api::query::CallQuery;
use fermata_pool::Pool;
use fermata_pool::command::Command;
use fermata_replica::{FormatBlocker, NodeId};
use http::StatusCode;

use crate::actor::Actor;
use crate::admission::Deadline;
use crate::edge::Edge;
use crate::format_gate::describe;
use crate::input::{OptionalJson, Query};
use crate::refused::{Refused, json};

pub(crate) async fn format(
    State(edge): State<Edge>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, Refused> {
    let replica = &edge.replica;
    let blockers = replica.format_blockers(replica.format_max()).await?;
    Ok(format_response(&edge, &blockers))
}

pub(crate) async fn upgrade(
    State(edge): State<Edge>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(UpgradeRequest { .. }): OptionalJson<UpgradeRequest>,
) -> Result<Response, Refused> {
    let to = edge.replica.format_max();
    let mut blockers = edge.replica.format_blockers(to).await?;
    blockers.retain(|(_, why)| *why != FormatBlocker::Held);
    if !blockers.is_empty() {
        return Err(edge.format_conflict(to, &blockers));
    }
    edge.propose(deadline, Command::RaiseFormat { to }).await?;
    tracing::info!(format = to, actor = %actor.into_name(), "cluster format upgraded on request");
    Ok(format_response(&edge, &[]))
}

/// A warning for each node that runs with `--hold-format` while a newer format is available.
pub(crate) async fn hold_warnings(edge: &Edge) -> Vec<Warning> {
    let latest = edge.replica.format_max();
    let blockers = edge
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

fn format_response(edge: &Edge, blockers: &[(NodeId, FormatBlocker)]) -> Response {
    let mut view = FormatView::default();
    view.format = edge.replica.read(Pool::format);
    view.format_max = edge.replica.format_max();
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
