//! `/v1/events`: the definitions from which jobs are launched, with their limits.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::events::EventDefinition;
use fermata_api::problem::ErrorCode;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_pool::Pool;
use fermata_pool::command::Command;
use fermata_pool::outcome::Refusal;
use http::{HeaderMap, StatusCode};

use crate::convert::visibility::{Visibility, select};
use crate::convert::{from_api, rejections, to_api};
use crate::handlers::revisions::{Resource, with_etag};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

#[expect(clippy::too_many_arguments, reason = "each is an extractor")]
pub(crate) async fn put(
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

pub(crate) async fn get(
    State(app): State<AppState>,
    principal: Principal,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    event_response(&app, &principal, &id)
}

pub(crate) async fn delete(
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

pub(crate) async fn list(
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
