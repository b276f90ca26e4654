//! Events, categories and settings: the definitions from which jobs are launched.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::events::{Category, EventDefinition};
use fermata_api::headers::ETAG;
use fermata_api::problem::ErrorCode;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_api::settings::Settings;
use fermata_pool::Pool;
use fermata_pool::command::Command;
use fermata_pool::outcome::Refusal;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;

use super::request_checks::Resource;
use crate::convert::visibility::{Visibility, select};
use crate::convert::{from_api, rejections, to_api};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{ExpectedRevision, Id, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

#[expect(clippy::too_many_arguments, reason = "each is an extractor")]
pub(crate) async fn put_event(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<EventDefinition>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Event(&id), &headers, body.revision)?;
    let if_revision = expected.revision;
    app.check_params(body.params.as_ref())?;
    let attributes = from_api::event_attributes(&body);
    let quotas = named_quotas(&body);
    let event = Box::new(from_api::event(body, &id)?);
    if let Some(action) = &event.on_start {
        app.options.start_action_hosts.check(&action.url)?;
    }
    let command = Command::PutEvent { event, if_revision }.with(attributes);
    let edited = app.edit(actor, deadline, expected, command).await;
    edited.map_err(|error| locate_unknown_quota(&app, quotas, error))?;
    event_response(&app, &principal, &id)
}

/// The path and value of each `quota` field of an event.
fn named_quotas(event: &EventDefinition) -> Vec<(String, String)> {
    let own = event.quota.clone().map(|name| ("quota".to_owned(), name));
    let nodes = event.nodes.iter().enumerate();
    let of_nodes =
        nodes.filter_map(|(at, node)| Some((format!("nodes[{at}].quota"), node.quota.clone()?)));
    own.into_iter().chain(of_nodes).collect()
}

/// The pool reports only the name of an unknown quota, so this adds its field.
fn locate_unknown_quota(
    app: &AppState,
    quotas: Vec<(String, String)>,
    error: ApiError,
) -> ApiError {
    if error.problem.code != ErrorCode::UnknownPool {
        return error;
    }
    let mut quotas = quotas.into_iter();
    match app
        .replica
        .read(|pool| quotas.find(|(_, name)| pool.quota(name).is_none()))
    {
        Some((field, name)) => app
            .unknown_quota(&name, &Visibility::ALL)
            .with_field(field)
            .into(),
        None => error,
    }
}

pub(crate) async fn get_event(
    State(app): State<AppState>,
    principal: Principal,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    event_response(&app, &principal, &id)
}

pub(crate) async fn delete_event(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(event): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Event(&event), &headers, None)?;
    let if_revision = expected.revision;
    let command = Command::DeleteEvent { event, if_revision };
    app.edit(actor, deadline, expected, command).await?;
    Ok(no_content())
}

pub(crate) async fn list_events(
    State(app): State<AppState>,
    principal: Principal,
    Query(query): Query<PageQuery>,
) -> Response {
    let events = |pool: &Pool, after: &str, most| {
        let names = principal.visibility().events(pool);
        select(names, after, pool.events(after), |id| pool.event(id))
            .take(most)
            .map(|stored| principal.redact(to_api::event(pool, &stored)))
            .collect()
    };
    let page = app.page(&query, events, |event| event.id.clone().unwrap_or_default());
    json(StatusCode::OK, &page)
}

pub(crate) async fn put_category(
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

pub(crate) async fn get_category(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    category_response(&app, &visibility, &id)
}

pub(crate) async fn delete_category(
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

pub(crate) async fn list_categories(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let categories = |pool: &Pool, after: &str, most| {
        let (names, all) = (visibility.categories(pool), pool.categories(after));
        let categories = select(names, after, all, |id| pool.category(id)).take(most);
        categories.map(|stored| to_api::category(&stored)).collect()
    };
    let page = app.page(&query, categories, |category| {
        category.id.clone().unwrap_or_default()
    });
    json(StatusCode::OK, &page)
}

pub(crate) async fn put_settings(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<Settings>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Settings, &headers, body.revision)?;
    let if_revision = expected.revision;
    let settings = Box::new(from_api::settings(body)?);
    let command = Command::PutSettings {
        settings,
        if_revision,
    };
    app.edit(actor, deadline, expected, command).await?;
    Ok(settings_response(&app))
}

pub(crate) async fn get_settings(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    settings_response(&app)
}

impl AppState {
    /// Commits an edit if the definition has the expected revision.
    pub(crate) async fn edit(
        &self,
        actor: Actor,
        deadline: Deadline,
        expected: ExpectedRevision,
        command: Command,
    ) -> Result<(), ApiError> {
        let proposed = self.propose_by(actor, deadline, command).await;
        proposed.map_err(|error| expected.annotate(error))?;
        Ok(())
    }
}

fn event_response(app: &AppState, principal: &Principal, id: &str) -> Result<Response, ApiError> {
    let event = app.replica.read(|pool| {
        pool.event(id)
            .filter(|_| principal.visibility().sees_event(pool, id))
            .map(|stored| principal.redact(to_api::event(pool, &stored)))
    });
    let Some(event) = event else {
        let missing = Refusal::EventMissing { event: id.into() };
        return Err(rejections::refusal(missing).into());
    };
    Ok(with_etag(&event, event.revision))
}

fn category_response(
    app: &AppState,
    visibility: &Visibility,
    id: &str,
) -> Result<Response, ApiError> {
    let category = app.replica.read(|pool| {
        let is_visible = visibility
            .categories(pool)
            .is_none_or(|ids| ids.contains(id));
        let stored = pool.category(id).filter(|_| is_visible)?;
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

fn settings_response(app: &AppState) -> Response {
    let settings = app
        .replica
        .read(|pool| to_api::settings(&pool.stored_settings()));
    with_etag(&settings, settings.revision)
}

/// A definition with its revision as `ETag`.
pub(crate) fn with_etag<T: Serialize>(definition: &T, revision: Option<u64>) -> Response {
    let mut response = json(StatusCode::OK, definition);
    let revision = revision.unwrap_or_default();
    if let Ok(tag) = HeaderValue::from_str(&format!("\"{revision}\"")) {
        response.headers_mut().insert(ETAG, tag);
    }
    response
}
