//! `GET /v1/pools/{id}/tenants`: the tenants that have waiting jobs in a pool.

use axum::extract::State;
use axum::response::Response;
use fermata_api::flow::{TenantSort, TenantsQuery};
use fermata_api::problem::ProblemDetails;
use fermata_api::query::{Page, PageQuery};
use fermata_api::quotas::TenantView;
use fermata_pool::limits::InvalidField;
use fermata_pool::{ClusterState, query};
use http::StatusCode;

use super::read::unknown_pool;
use crate::convert::from_api::invalid;
use crate::convert::pools;
use crate::convert::visibility::Visibility;
use crate::handlers::pagination::{self, Numbered};
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Scope(id): Scope,
    Query(query): Query<TenantsQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let is_known = |state: &ClusterState| {
        let exists = state.pool(&id, at).is_some() || state.recent_failures(&id, at) > 0;
        exists && visibility.sees_scope(state, &id)
    };
    if !app.replica.read(is_known) {
        return Err(unknown_pool(&app, &visibility, &id).into());
    }
    if query.search.is_some() {
        return Err(unsupported_search().into());
    }
    let (sort, query) = query.into_parts();
    if sort == TenantSort::Assigned {
        let allowed = "name or backlog; only a quota's tenants have plans";
        return Err(invalid(InvalidField::new("sort", "assigned", allowed)).into());
    }
    if sort == TenantSort::Backlog {
        let page = app.page_by_backlog(&query, &id, &visibility, |state, view| {
            Some(visibility.redact_tenant(state, pools::tenant(state, &id, view)))
        })?;
        return Ok(json(StatusCode::OK, &page));
    }
    let tenants = |state: &ClusterState, after: &str, most| {
        let tenants = state.tenants(&id, after);
        let tenants = tenants
            .filter(|it| visibility.sees_tenant(it.tenant))
            .take(most);
        tenants
            .map(|view| visibility.redact_tenant(state, pools::tenant(state, &id, &view)))
            .collect()
    };
    let page = app.page(&query, tenants, |view: &TenantView| view.tenant.clone());
    Ok(json(StatusCode::OK, &page))
}

pub(in crate::handlers) fn unsupported_search() -> ProblemDetails {
    invalid(InvalidField::new(
        "search",
        "a value",
        "none, except for a quota's tenants by name",
    ))
}

impl AppState {
    /// Returns one page of the visible tenants of a pool, the largest backlog first.
    pub(in crate::handlers) fn page_by_backlog<T>(
        &self,
        query: &PageQuery,
        id: &str,
        visibility: &Visibility,
        convert: impl Fn(&ClusterState, &query::TenantView<'_>) -> Option<T>,
    ) -> Result<Page<T>, ProblemDetails> {
        let cursor: Option<Numbered<String>> = pagination::after(query.after.as_deref())?;
        let cursor = cursor.as_ref().map(|it| (it.0, it.1.as_str()));
        let tenants = |state: &ClusterState, _: &str, most: usize| -> Vec<(String, T)> {
            let tenants = state.tenants_by_backlog(id, cursor);
            let tenants = tenants.filter(|it| visibility.sees_tenant(it.tenant));
            let tenants = tenants.filter_map(|it| {
                Some((
                    format!("{}/{}", it.waiting, it.tenant),
                    convert(state, &it)?,
                ))
            });
            tenants.take(most).collect()
        };
        let Page { items, after } = self.page(query, tenants, |it: &(String, T)| it.0.clone());
        let items = items.into_iter().map(|(_, item)| item).collect();
        Ok(Page { items, after })
    }
}
