//! Starting, clearing and listing the backoffs of pools and buckets (S66).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_api::quotas::{BackoffRequest, BackoffView};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::id::QuotaWindow;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::pool_of;
use fermata_pool::quota::check_backoff;
use http::StatusCode;

use crate::convert::from_api::invalid;
use crate::convert::pools;
use crate::convert::visibility::{Visibility, select};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{BackoffScope, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

pub(crate) async fn extend(
    State(app): State<AppState>,
    principal: Principal,
    actor: Actor,
    Extension(deadline): Extension<Deadline>,
    BackoffScope(id): BackoffScope,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(BackoffRequest { for_s, .. }): Json<BackoffRequest>,
) -> Result<Response, ApiError> {
    back_off(&app, &principal, actor, deadline, id, for_s).await
}

/// A key that may stop a quota may also stop those of its tenants that it may name.
pub(in crate::handlers) fn authorize(principal: &Principal, id: &str) -> Result<(), ApiError> {
    let whole = QuotaWindow::parse(id).filter(QuotaWindow::is_whole_tenant);
    if let Some(tenant) = whole.as_ref().and_then(|window| window.tenant)
        && let (Some(key), Some(listed)) = (&principal.key, &principal.restrictions().tenants)
        && !listed.iter().any(|name| **name == *tenant)
    {
        return Err(ApiError::forbidden_field(
            key,
            InvalidField::new("tenant", format!("{tenant:?}"), "one of the key's tenants"),
        ));
    }
    let id = whole.map_or_else(|| id.to_owned(), |window| pool_of(&window.quota));
    if is_capped_on(principal, &id) {
        return Ok(());
    }
    principal.authorize_scope(&id)
}

pub(in crate::handlers) async fn back_off(
    app: &AppState,
    principal: &Principal,
    actor: Actor,
    deadline: Deadline,
    id: Box<str>,
    for_s: u64,
) -> Result<Response, ApiError> {
    check_backoff(&id, for_s).map_err(invalid)?;
    authorize(principal, &id)?;
    if let (Some(key), Some(0)) = (&principal.key, principal.restrictions().backoff_max_s) {
        let fault = InvalidField::new("for_s", for_s, "no backoff, because `backoff_max_s` is 0");
        return Err(ApiError::forbidden_field(key, fault));
    }
    let (scope, sender) = (id.clone(), principal.key_attribute());
    let command = Command::BackOff { scope, for_s }.with(Vec::from_iter(sender));
    app.propose_by(actor, deadline, command).await?;
    let at = app.replica.now();
    let view = app.replica.read(|state| {
        // It may have been cleared since.
        let until = state.backoff_until(&id, at).unwrap_or(at);
        let view = pools::backoff(state, &id, until, at);
        principal.visibility().redact_backoff(state, view)
    });
    Ok(json(StatusCode::OK, &view))
}

/// Whether the key lists this pool and has a maximum backoff. Such a key needs no `limits` right,
/// because it could cause the same backoff by reporting a throttle (S106).
fn is_capped_on(principal: &Principal, pool: &str) -> bool {
    let mut listed = principal.key.iter().flat_map(|key| &key.capacity_keys);
    principal.restrictions().backoff_max_s.is_some() && listed.any(|name| pool_of(name) == pool)
}

pub(crate) async fn clear(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    BackoffScope(scope): BackoffScope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::ClearBackoff { scope })
        .await?;
    Ok(no_content())
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let backoffs = |state: &ClusterState, after: &str, most| {
        let view = |id: &str| Some(pools::backoff(state, id, state.backoff_until(id, at)?, at));
        let all = state.backoffs(after, at).filter_map(|(id, _)| view(id));
        select(visibility.scopes(state), after, all, view)
            .take(most)
            .map(|view| visibility.redact_backoff(state, view))
            .collect()
    };
    let page = app.page(&query, backoffs, |view: &BackoffView| view.id.clone());
    Ok(json(StatusCode::OK, &page))
}
