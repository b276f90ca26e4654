//! `GET /v1/pools/{id}`, and the error for a pool that does not exist.

use axum::extract::State;
use axum::response::Response;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::CallQuery;
use fermata_api::routes;
use fermata_pool::id::ScopeId;
use http::StatusCode;

use crate::convert::pools;
use crate::convert::visibility::Visibility;
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let view = app.replica.read(|state| {
        let view = pools::named_pool(state, &id, &visibility, at, &app.calendar());
        view.filter(|_| visibility.sees_scope(state, &id))
    });
    let view = view.ok_or_else(|| unknown_pool(&app, &visibility, &id))?;
    Ok(json(StatusCode::OK, &view))
}

pub(super) fn unknown_pool(app: &AppState, visibility: &Visibility, id: &str) -> ProblemDetails {
    let scope = ScopeId::parse(id);
    let detail = if scope.is_some_and(ScopeId::is_bucket) {
        let window = routes::path(routes::WINDOW, id);
        format!("\"{id}\" is a rate bucket, not a pool; use GET {window}")
    } else if let Some(ScopeId::Event(event)) = scope
        && app
            .replica
            .read(|state| visibility.sees_event(state, event))
        && let Some(used) = pool_of_event(app, event).filter(|used| used != id)
    {
        format!("pool \"{id}\" not found; event \"{event}\" uses pool \"{used}\"")
    } else {
        format!("pool \"{id}\" not found; a pool exists while it has jobs, a window or an override")
    };
    ProblemDetails::new(ErrorCode::UnknownPool, detail)
}

fn pool_of_event(app: &AppState, event: &str) -> Option<String> {
    app.replica.read(|state| {
        let scopes = state.scopes_of_event(state.event(event)?.definition);
        scopes.into_iter().next().map(|(name, _)| name)
    })
}
