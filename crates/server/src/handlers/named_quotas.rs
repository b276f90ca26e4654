//! Defining, reading and deleting named quotas (S78).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::flow::{TenantSort, TenantsQuery};
use fermata_api::named_quotas::{Quota, TenantUsage};
use fermata_api::problem::ErrorCode;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::{NAMED_QUOTAS, QUOTA_CONTROLS};
use fermata_pool::named_quota::{self, pool_of};
use http::{HeaderMap, StatusCode};

use super::definitions::with_etag;
use super::request_checks::Resource;
use crate::convert::from_api::invalid;
use crate::convert::named_quotas;
use crate::convert::visibility::{Visibility, select};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

/// Most events that an error names. More would not fit its `detail`.
const EVENTS_NAMED_MAX: usize = 10;

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<Quota>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Quota(&name), &headers, body.revision)?;
    let quota = named_quotas::stored(body, &name)?;
    let calendars = app.replica.calendars_for(&quota).map_err(invalid)?;
    let starts = Vec::from_iter(period_starts(&app, &quota));
    let command = Command::put_quota(quota, expected.revision, calendars, starts);
    app.edit(actor, deadline, expected, command).await?;
    quota_response(&app, &Visibility::ALL, &name)
}

/// Tells `apply` when each current period began, which only format 4 needs (S129). The format may rise
/// before the command is applied, and then ignores it.
pub(super) fn period_starts(app: &AppState, quota: &named_quota::Quota) -> Option<Attribute> {
    let now = app.replica.now();
    let starts = quota.periods().map_while(|period| {
        app.replica
            .recent_boundaries(period)
            .into_iter()
            .rfind(|at| *at <= now)
    });
    (app.replica.read(Pool::format) == QUOTA_CONTROLS)
        .then(|| Attribute::PeriodStarts(starts.collect()))
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.require_format(NAMED_QUOTAS).await?;
    quota_response(&app, &visibility, &name)
}

pub(crate) async fn delete(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Quota(&name), &headers, None)?;
    let command = Command::DeleteQuota {
        quota: name.clone(),
        if_revision: expected.revision,
    };
    let deleted = app.edit(actor, deadline, expected, command).await;
    deleted.map_err(|mut error| {
        if error.problem.code == ErrorCode::InUse
            && let Some(users) = app.replica.read(|pool| describe_users(pool, &name))
        {
            error.problem.detail = format!("quota \"{name}\" is still in use by {users}");
        } else if error.problem.code == ErrorCode::UnknownPool {
            error.problem.detail = app.unknown_quota(&name, &Visibility::ALL).detail;
        }
        error
    })?;
    Ok(no_content())
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Result<Response, ApiError> {
    app.require_format(NAMED_QUOTAS).await?;
    let at = app.replica.now();
    let quotas = |pool: &Pool, after: &str, most| {
        let (names, all) = (visibility.quotas(pool), pool.quotas(after));
        let quotas = select(names, after, all, |name| pool.quota(name)).take(most);
        quotas
            .map(|stored| named_quotas::view(pool, &stored, &visibility, (at, &app.calendar())))
            .collect()
    };
    let page = app.page(&query, quotas, |it: &Quota| {
        it.name.clone().unwrap_or_default()
    });
    Ok(json(StatusCode::OK, &page))
}

pub(crate) async fn list_tenants(
    State(app): State<AppState>,
    visibility: Visibility,
    Key(name): Key,
    Query(query): Query<TenantsQuery>,
) -> Result<Response, ApiError> {
    app.require_format(NAMED_QUOTAS).await?;
    let is_known = |pool: &Pool| pool.quota(&name).is_some() && visibility.sees_quota(pool, &name);
    if !app.replica.read(is_known) {
        return Err(app.unknown_quota(&name, &visibility).into());
    }
    let at = app.replica.now();
    let (sort, query) = query.into_parts();
    if sort == TenantSort::Backlog {
        let page = app.page_by_backlog(&query, (&pool_of(&name), &visibility), |pool, view| {
            named_quotas::tenant(pool, &name, view.tenant, at)
        })?;
        return Ok(json(StatusCode::OK, &page));
    }
    let tenants = |pool: &Pool, after: &str, most| {
        let all = pool.quota_tenants(&name, after);
        let tenants = select(visibility.tenants(), after, all, |it| Some(it.into())).take(most);
        tenants
            .filter_map(|it| named_quotas::tenant(pool, &name, &it, at))
            .collect()
    };
    let page = app.page(&query, tenants, |it: &TenantUsage| it.tenant.clone());
    Ok(json(StatusCode::OK, &page))
}

fn quota_response(
    app: &AppState,
    visibility: &Visibility,
    name: &str,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let quota = app.replica.read(|pool| {
        let stored = pool
            .quota(name)
            .filter(|_| visibility.sees_quota(pool, name))?;
        Some(named_quotas::view(
            pool,
            &stored,
            visibility,
            (at, &app.calendar()),
        ))
    });
    let quota = quota.ok_or_else(|| app.unknown_quota(name, visibility))?;
    Ok(with_etag(&quota, quota.revision))
}

/// Returns `None` if the users have gone since the deletion was refused.
fn describe_users(pool: &Pool, name: &str) -> Option<String> {
    let users = pool.quota_users(name);
    let named = users.events.iter().take(EVENTS_NAMED_MAX);
    let mut parts: Vec<String> = named.map(|event| format!("event \"{event}\"")).collect();
    let others = (users.events.len() - parts.len()) as u64;
    for (count, noun) in [(others, "more event"), (users.jobs, "unfinished job")] {
        match count {
            0 => {}
            1 => parts.push(format!("1 {noun}")),
            _ => parts.push(format!("{count} {noun}s")),
        }
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}
