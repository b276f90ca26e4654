//! Listing, finding and reading the tenants of a quota.

use std::iter::once_with;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use fermata_api::flow::{TenantSort, TenantsQuery};
use fermata_api::named_quotas::TenantUsage;
use fermata_api::query::{CallQuery, Page, PageQuery};
use fermata_api::usage::SpendingQuery;
use fermata_pool::ClusterState;
use fermata_pool::named_quota::pool_of;
use http::StatusCode;
use tokio::time::sleep;

use crate::convert::limits::limits;
use crate::convert::visibility::{Visibility, select};
use crate::convert::{named_quotas, status};
use crate::handlers::pagination::items_max;
use crate::handlers::pools::tenants::unsupported_search;
use crate::handlers::usage::history::STEP_PAUSE;
use crate::handlers::usage::spending::spending;
use crate::protocol::extract::{Key, Query, Tenant};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

const NAMES_PER_STEP: usize = 250;
/// One request searches 100,000 names.
const STEPS_MAX: usize = 400;

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Key(name): Key,
    Tenant(tenant): Tenant,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.require_visible(&name, Some(&tenant), &visibility)?;
    let (at, mut query) = (app.replica.now(), SpendingQuery::default());
    query.tenant = Some(tenant.to_string());
    let view = app.replica.read(|state| {
        let mut view = named_quotas::tenant(state, &name, &tenant, &visibility, at)?;
        let plan_in = |quota: &str| {
            Some((
                state.tenant_plan(quota, &tenant)?.to_owned(),
                quota.to_owned(),
            ))
        };
        (view.plan, view.plan_quota) = state
            .quota_lineage(&name)
            .find_map(|it| plan_in(&it.name))
            .unzip();
        view.quota = Some(name.to_string());
        (_, _, view.condition) =
            status::status(state, &pool_of(&name), Some(&tenant), &visibility, at);
        view.limits = limits(state, &name, Some(&tenant), &visibility, at);
        view.spending = spending(&app, state, &name, &query, &visibility, at).ok();
        Some(view)
    });
    let view = view.ok_or_else(|| app.unknown_quota(&name, &visibility))?;
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Key(name): Key,
    Query(mut query): Query<TenantsQuery>,
) -> Result<Response, ApiError> {
    app.require_visible(&name, None, &visibility)?;
    let (at, text) = (app.replica.now(), query.search.take());
    let (sort, query) = query.into_parts();
    let view = |state: &ClusterState, tenant: &str| {
        named_quotas::tenant(state, &name, tenant, &visibility, at)
    };
    let mut page = match (sort, text) {
        (TenantSort::Backlog | TenantSort::Assigned, Some(_)) => {
            return Err(unsupported_search().into());
        }
        (TenantSort::Backlog, None) => {
            app.page_by_backlog(&query, &pool_of(&name), &visibility, |state, it| {
                view(state, it.tenant)
            })?
        }
        (_, Some(text)) => {
            let Page { items, after } =
                search(&app, &name, &text.to_lowercase(), &visibility, &query).await;
            let items = app
                .replica
                .read(|state| items.iter().filter_map(|it| view(state, it)).collect());
            Page { items, after }
        }
        (_, None) => {
            let tenants = |state: &ClusterState, after: &str, most| {
                let names: Box<dyn Iterator<Item = Arc<str>>> = if sort == TenantSort::Assigned {
                    let assigned = state.assigned_tenants(&name, after);
                    Box::new(assigned.filter(|it| visibility.sees_tenant(it)))
                } else {
                    let all = state.quota_tenants(&name, after);
                    Box::new(select(visibility.tenants(), after, all, |it| {
                        Some(it.into())
                    }))
                };
                names.take(most).filter_map(|it| view(state, &it)).collect()
            };
            app.page(&query, tenants, |it: &TenantUsage| it.tenant.clone())
        }
    };
    // Takes the read lock for each tenant, so that a long page does not hold up the log.
    let pool = pool_of(&name);
    for view in &mut page.items {
        (_, _, view.condition) = app
            .replica
            .read(|state| status::status(state, &pool, Some(&view.tenant), &visibility, at));
    }
    Ok(json(StatusCode::OK, &page))
}

/// `text` is in lower case. The cursor is the last name that was read, so a page can be short.
async fn search(
    app: &AppState,
    quota: &str,
    text: &str,
    visibility: &Visibility,
    query: &PageQuery,
) -> Page<Arc<str>> {
    let (mut items, mut after) = (
        Vec::new(),
        Arc::from(query.after.as_deref().unwrap_or_default()),
    );
    'scan: for _ in 0..STEPS_MAX {
        // Lazy, because a key with its own list of tenants needs no scan.
        let all = once_with(|| {
            app.replica
                .read(|state| state.known_tenants(quota, &after, NAMES_PER_STEP))
        });
        let names = Vec::from_iter(select(visibility.tenants(), &after, all.flatten(), |it| {
            Some(it.into())
        }));
        if names.is_empty() {
            return Page { items, after: None };
        }
        for name in names {
            if name.to_lowercase().contains(text) {
                if items.len() == items_max(query.limit) {
                    break 'scan;
                }
                items.push(Arc::clone(&name));
            }
            after = name;
        }
        sleep(STEP_PAUSE).await;
    }
    Page {
        items,
        after: Some(after.to_string()),
    }
}
