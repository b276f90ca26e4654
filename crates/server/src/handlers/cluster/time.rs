//! `POST /v1/cluster/time`.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::cluster::{SetTimeRequest, TimeChange};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_pool::command::Command;
use fermata_replica::CLOCK_SKEW_MS_MAX;
use http::StatusCode;

use crate::convert::to_api;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{OptionalJson, Query};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn set(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(SetTimeRequest { .. }): OptionalJson<SetTimeRequest>,
) -> Result<Response, ApiError> {
    app.confirm(deadline).await?;
    let change = app.replica.time_change().await.ok_or_else(|| {
        let detail = "no majority of the nodes' clocks agree: correct them first, as `fermata \
                      cluster status` shows under SKEW";
        ProblemDetails::new(ErrorCode::MembershipConflict, detail)
    })?;
    let before = app.replica.now();
    let mut after = before;
    // A repeated request must not rewrite the state again.
    if (change.to.at.ms_up() - before.ms_up()).abs() > CLOCK_SKEW_MS_MAX {
        after = change.to.at;
        app.propose_by(actor, deadline, Command::SetTime(Box::new(change)))
            .await?;
    }
    let response = TimeChange::new(to_api::time(before), to_api::time(after));
    Ok(json(StatusCode::OK, &response))
}
