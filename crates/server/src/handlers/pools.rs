//! Pools and their tenants, windows, overrides and counters.

use crate::handlers::pagination::items_max;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::flow::{TenantSort, TenantsQuery};
use fermata_api::pools::{Override, OverrideView, Window};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, PageQuery, ResetQuery};
use fermata_api::quotas::TenantView;
use fermata_api::routes;
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::QUOTAS;
use fermata_pool::id::ScopeId;
use http::StatusCode;
use std::borrow::Cow;
use tokio::task::yield_now;

use crate::convert::visibility::{Visibility, select};
use crate::convert::{from_api, quotas, rates};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json, no_content};
use crate::protocol::round_trip::PutBody;
use crate::state::AppState;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let view = app.replica.read(|pool| {
        let view = rates::named_pool(pool, &id, &visibility, (at, &app.calendar()));
        view.filter(|_| visibility.sees_scope(pool, &id))
    });
    let view = view.ok_or_else(|| unknown_pool(&app, &visibility, &id))?;
    Ok(json(StatusCode::OK, &view))
}

fn unknown_pool(app: &AppState, visibility: &Visibility, id: &str) -> ProblemDetails {
    let scope = ScopeId::parse(id);
    let detail = if scope.is_some_and(ScopeId::is_bucket) {
        let window = routes::path(routes::WINDOW, id);
        format!("\"{id}\" is a rate bucket, not a pool; use GET {window}")
    } else if let Some(ScopeId::Event(event)) = scope
        && app.replica.read(|pool| visibility.sees_event(pool, event))
        && let Some(used) = pool_of_event(app, event).filter(|used| used != id)
    {
        format!("pool \"{id}\" not found; event \"{event}\" uses pool \"{used}\"")
    } else {
        format!("pool \"{id}\" not found; a pool exists while it has jobs, a window or an override")
    };
    ProblemDetails::new(ErrorCode::UnknownPool, detail)
}

fn pool_of_event(app: &AppState, event: &str) -> Option<String> {
    app.replica.read(|pool| {
        let scopes = pool.scopes_of_event(pool.event(event)?.definition);
        scopes.into_iter().next().map(|(name, _)| name)
    })
}

pub(crate) async fn list_tenants(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(query): Query<TenantsQuery>,
) -> Result<Response, ApiError> {
    app.require_format(QUOTAS).await?;
    let at = app.replica.now();
    let is_known = |pool: &Pool| {
        let exists = pool.pool(&id, at).is_some() || pool.recent_failures(&id, at) > 0;
        exists && visibility.sees_scope(pool, &id)
    };
    if !app.replica.read(is_known) {
        return Err(unknown_pool(&app, &visibility, &id).into());
    }
    if query.search.is_some() {
        return Err(super::tenants::unsupported_search().into());
    }
    let (sort, query) = query.into_parts();
    if sort == TenantSort::Backlog {
        let page = app.page_by_backlog(&query, (&id, &visibility), |pool, view| {
            Some(visibility.redact_tenant(pool, quotas::tenant(pool, &id, view)))
        })?;
        return Ok(json(StatusCode::OK, &page));
    }
    let tenants = |pool: &Pool, after: &str, most| {
        let tenants = pool.tenants(&id, after);
        let tenants = tenants
            .filter(|it| visibility.sees_tenant(it.tenant))
            .take(most);
        tenants
            .map(|view| visibility.redact_tenant(pool, quotas::tenant(pool, &id, &view)))
            .collect()
    };
    let page = app.page(&query, tenants, |view: &TenantView| view.tenant.clone());
    Ok(json(StatusCode::OK, &page))
}

pub(crate) async fn list_windows(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    /// Many tenants in a row may have no open window, so the state is read in short steps.
    const IDS_PER_STEP: usize = 1_000;

    let (at, most) = (app.replica.now(), items_max(query.limit));
    let (mut items, mut cursor) = (Vec::new(), Some(query.after.clone().unwrap_or_default()));
    while let Some(after) = cursor {
        cursor = app.replica.read(|pool| {
            let named = |id: &str| Some(Cow::Owned(id.to_owned()));
            let ids = select(
                visibility.scopes(pool),
                &after,
                pool.window_ids(&after),
                named,
            );
            let mut last = None;
            for id in ids.take(IDS_PER_STEP) {
                let view = pool.window_with_id(&id, at);
                items.extend(
                    view.map(|view| rates::window(pool, &view, &visibility, (at, &app.calendar()))),
                );
                if items.len() > most {
                    return None;
                }
                last = Some(id);
            }
            last.map(Cow::into_owned)
        });
        yield_now().await;
    }
    let page = app.page(&query, |_, _, _| items, |window: &Window| window.id.clone());
    json(StatusCode::OK, &page)
}

pub(crate) async fn get_window(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let view = app.replica.read(|pool| {
        let view = pool
            .window(&id, at)
            .filter(|_| visibility.sees_scope(pool, &id))?;
        Some(rates::window(
            pool,
            &view,
            &visibility,
            (at, &app.calendar()),
        ))
    });
    let view = view.ok_or_else(|| {
        let detail = format!("window \"{id}\" not found; the next job start opens one");
        ProblemDetails::new(ErrorCode::UnknownWindow, detail)
    })?;
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn reset_window(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Scope(scope): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::Reset { scope })
        .await?;
    Ok(no_content())
}

pub(crate) async fn reset_windows(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(query): Query<ResetQuery>,
) -> Result<Response, ApiError> {
    let keeps = (query.keep_budgets == Some(true)).then_some(Attribute::KeepBudgets);
    let command = Command::ResetAll.with(Vec::from_iter(keeps));
    app.propose_by(actor, deadline, command).await?;
    Ok(no_content())
}

pub(crate) async fn put_override(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Scope(scope): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
    PutBody(body): PutBody<Override>,
) -> Result<Response, ApiError> {
    let answer = OverrideView {
        id: scope.to_string(),
        r#override: Override {
            note: body.note.clone().filter(|note| !note.is_empty()),
            ..body
        },
    };
    let command = from_api::put_override(body, scope, app.replica.read(Pool::features))?;
    app.propose_by(actor, deadline, command).await?;
    Ok(json(StatusCode::OK, &answer))
}

pub(crate) async fn get_override(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let view = app.replica.read(|pool| {
        let stored = pool
            .override_of(&id)
            .filter(|_| visibility.sees_scope(pool, &id))?;
        Some(rates::named_override(pool, &id, stored))
    });
    let view = view.ok_or_else(|| {
        let detail = format!("override \"{id}\" not found");
        ProblemDetails::new(ErrorCode::UnknownOverride, detail)
    })?;
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn delete_override(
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

pub(crate) async fn list_overrides(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let overrides = |pool: &Pool, after: &str, most| {
        let view = |id: &str| Some(rates::named_override(pool, id, pool.override_of(id)?));
        let all = pool.overrides(after).filter_map(|(id, _)| view(id));
        select(visibility.scopes(pool), after, all, view)
            .take(most)
            .collect()
    };
    let page = app.page(&query, overrides, |view: &OverrideView| view.id.clone());
    json(StatusCode::OK, &page)
}

pub(crate) async fn stats(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    json(StatusCode::OK, &app.replica.read(rates::stats))
}

pub(crate) async fn reset_stats(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::ResetStats).await?;
    Ok(no_content())
}
