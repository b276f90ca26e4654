//! `/v1/categories`: limits that the events of a category inherit.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::events::Category;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::outcome::Refusal;
use http::{HeaderMap, StatusCode};

use crate::convert::visibility::{Visibility, select};
use crate::convert::{from_api, rejections, to_api};
use crate::handlers::revisions::{Resource, with_etag};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<Category>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Category(&id), &headers, body.revision)?;
    let if_revision = expected.revision;
    let category = Box::new(from_api::category(body, &id)?);
    let command = Command::PutCategory {
        category,
        if_revision,
    };
    app.edit(actor, deadline, expected, command).await?;
    category_response(&app, &Visibility::ALL, &id)
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    category_response(&app, &visibility, &id)
}

pub(crate) async fn delete(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(category): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Category(&category), &headers, None)?;
    let if_revision = expected.revision;
    let command = Command::DeleteCategory {
        category,
        if_revision,
    };
    app.edit(actor, deadline, expected, command).await?;
    Ok(no_content())
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let categories = |state: &ClusterState, after: &str, most| {
        let (names, all) = (visibility.categories(state), state.categories(after));
        let categories = select(names, after, all, |id| state.category(id)).take(most);
        categories.map(|stored| to_api::category(&stored)).collect()
    };
    let page = app.page(&query, categories, |category| {
        category.id.clone().unwrap_or_default()
    });
    json(StatusCode::OK, &page)
}

fn category_response(
    app: &AppState,
    visibility: &Visibility,
    id: &str,
) -> Result<Response, ApiError> {
    let category = app.replica.read(|state| {
        let is_visible = visibility
            .categories(state)
            .is_none_or(|ids| ids.contains(id));
        let stored = state.category(id).filter(|_| is_visible)?;
        Some(to_api::category(&stored))
    });
    let Some(category) = category else {
        let unknown = Refusal::UnknownCategory {
            category: id.into(),
        };
        return Err(rejections::refusal(unknown).into());
    };
    Ok(with_etag(&category, category.revision))
}
