//! Starting, clearing and listing backoffs (S66).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_api::quotas::{BackoffRequest, BackoffView};
use fermata_pool::Pool;
use fermata_pool::command::Command;
use fermata_pool::format::QUOTAS;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::pool_of;
use fermata_pool::quota::check_backoff;
use http::StatusCode;

use crate::convert::from_api::invalid;
use crate::convert::quotas;
use crate::convert::visibility::{Visibility, select};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query, Scope};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

/// Not audited, because clients send this after every 429 from a vendor.
pub(crate) async fn extend(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(BackoffRequest { for_s, .. }): Json<BackoffRequest>,
) -> Result<Response, ApiError> {
    check_backoff(&id, for_s).map_err(invalid)?;
    if !is_capped_on(&principal, &id) {
        principal.authorize_scope(&id)?;
    }
    if let (Some(key), Some(0)) = (&principal.key, principal.restrictions().backoff_max_s) {
        let fault = InvalidField::new("for_s", for_s, "no backoff, because `backoff_max_s` is 0");
        return Err(ApiError::forbidden_field(key, fault));
    }
    let (scope, sender) = (id.clone(), app.sender_attribute(&principal));
    let command = Command::BackOff { scope, for_s }.with(Vec::from_iter(sender));
    app.propose(deadline, command).await?;
    let at = app.replica.now();
    let view = app.replica.read(|pool| {
        // It may have been cleared since.
        let until = pool.backoff_until(&id, at).unwrap_or(at);
        let view = quotas::backoff(pool, &id, until, at);
        principal.visibility().redact_backoff(pool, view)
    });
    Ok(json(StatusCode::OK, &view))
}

/// Such a key needs no `limits` right, because a throttle report would cause the same (S106).
fn is_capped_on(principal: &Principal, pool: &str) -> bool {
    let mut listed = principal.key.iter().flat_map(|key| &key.capacity_keys);
    principal.restrictions().backoff_max_s.is_some() && listed.any(|name| pool_of(name) == pool)
}

pub(crate) async fn clear(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Scope(scope): Scope,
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
    app.require_format(QUOTAS).await?;
    let at = app.replica.now();
    let backoffs = |pool: &Pool, after: &str, most| {
        let view = |id: &str| Some(quotas::backoff(pool, id, pool.backoff_until(id, at)?, at));
        let all = pool.backoffs(after, at).filter_map(|(id, _)| view(id));
        select(visibility.scopes(pool), after, all, view)
            .take(most)
            .map(|view| visibility.redact_backoff(pool, view))
            .collect()
    };
    let page = app.page(&query, backoffs, |view: &BackoffView| view.id.clone());
    Ok(json(StatusCode::OK, &page))
}
