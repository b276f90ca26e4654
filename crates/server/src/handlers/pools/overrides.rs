//! `/v1/overrides`: an operator's replacement for the limits of a pool or bucket.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::pools::{Override, OverrideChange, OverrideView};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, PageQuery};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use http::StatusCode;

use crate::convert::visibility::{Visibility, select};
use crate::convert::{from_api, pools};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json, no_content};
use crate::protocol::round_trip::PutBody;
use crate::state::AppState;
use crate::warnings::overrides::missed_steps;
use crate::warnings::replaced;

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Scope(scope): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
    PutBody(body): PutBody<Override>,
) -> Result<Response, ApiError> {
    let mut change = OverrideChange::default();
    change.id = scope.to_string();
    change.r#override = Override {
        note: body.note.clone().filter(|note| !note.is_empty()),
        ..body
    };
    let command = from_api::put_override(body, scope)?;
    let describe = |state: &ClusterState| pools::describe_overrides(state, &change.id);
    let before = app.replica.read(describe);
    app.propose_by(actor, deadline, command).await?;
    let after = app.replica.read(describe);
    let warning = replaced::of_scope(&change.id, before.as_deref(), after.as_deref());
    change.warnings.extend(warning);
    change
        .warnings
        .extend(missed_steps(&app.replica, &change.id).await);
    Ok(json(StatusCode::OK, &change))
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let view = app.replica.read(|state| {
        let stored = state
            .override_of(&id)
            .filter(|_| visibility.sees_scope(state, &id))?;
        Some(pools::named_override(state, &id, stored))
    });
    let view = view.ok_or_else(|| {
        let detail = format!("override \"{id}\" not found");
        ProblemDetails::new(ErrorCode::UnknownOverride, detail)
    })?;
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn delete(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Scope(scope): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::DeleteOverride { scope })
        .await?;
    Ok(no_content())
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let overrides = |state: &ClusterState, after: &str, most| {
        let view = |id: &str| Some(pools::named_override(state, id, state.override_of(id)?));
        let all = state.overrides(after).filter_map(|(id, _)| view(id));
        select(visibility.scopes(state), after, all, view)
            .take(most)
            .collect()
    };
    let page = app.page(&query, overrides, |view: &OverrideView| view.id.clone());
    json(StatusCode::OK, &page)
}
