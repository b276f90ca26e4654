//! `/v1/events`: the definitions from which jobs are submitted, with their limits.

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::Response;
use fermata_api::decode::parse;
use fermata_api::events::{EventDefinition, EventQuery, EventsQuery};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, PageQuery};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event};
use fermata_pool::outcome::Refusal;
use fermata_pool::query::Stored;
use fermata_pool::time::Instant;
use fermata_pool::triggers::EventTriggers;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;

use crate::convert::visibility::{Visibility, select};
use crate::convert::{
    event_condition, event_status, from_api, rejections, schedules, to_api, triggers,
};
use crate::handlers::revisions::{Resource, with_etag};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, EmptyBody, Id, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;
use crate::warnings::events::{backlog_keeps_targets, warnings};

#[expect(clippy::too_many_arguments, reason = "each is an extractor")]
pub(crate) async fn put(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(id): Id,
    Query(query): Query<EventQuery>,
    headers: HeaderMap,
    request: Request,
) -> Result<Response, ApiError> {
    let json = extract::body(request).await?;
    let body: EventDefinition = parse(&json)?;
    let keeps_enabled = parse::<Switch>(&json)?.enabled.is_none();
    let expected = app.expected(Resource::Event(&id), &headers, body.revision)?;
    app.check_params(body.params.as_ref())?;
    let quotas = named_quotas(&body);
    let (event, attributes) = validated(&app, body, &id)?;
    if let Some(action) = &event.on_start {
        app.options.start_action_hosts.check(&action.url)?;
    }
    let of_backlog = app
        .replica
        .read(|state| backlog_keeps_targets(state, &event));
    let edited = loop {
        let (mut event, mut if_revision) = (event.clone(), expected.revision);
        if keeps_enabled {
            let stored = |state: &ClusterState| {
                state
                    .event(&id)
                    .map(|it| (it.definition.enabled, it.revision))
            };
            let (enabled, revision) = app.replica.read(stored).unwrap_or((true, 0));
            event.enabled = enabled;
            // The write must not undo a change of `enabled` that commits after this read.
            if_revision = if_revision.or(Some(revision));
        }
        let command = Command::PutEvent { event, if_revision }.with(attributes.clone());
        let edited = app.edit(actor.clone(), deadline, expected, command).await;
        let is_conflict = |error: &ApiError| error.problem.code == ErrorCode::RevisionConflict;
        if expected.revision.is_some() || !edited.as_ref().is_err_and(is_conflict) {
            break edited;
        }
    };
    edited.map_err(|error| locate_unknown_quota(&app, quotas, error))?;
    let mut event = read(&app, &principal, &id, query)?;
    event.warnings = warnings_of(&app, &id);
    event.warnings.extend(of_backlog);
    Ok(with_etag(&event, event.revision))
}

/// Converts an event, and checks what the state machine cannot.
pub(super) fn validated(
    app: &AppState,
    body: EventDefinition,
    id: &str,
) -> Result<(Box<Event>, Vec<Attribute>), ProblemDetails> {
    let attributes = from_api::event_attributes(&body)?;
    let event = Box::new(from_api::event(body, id)?);
    from_api::check_event_attributes(&event, &attributes)?;
    if let Some(zone) = EventTriggers::of(&attributes).time_zone {
        let opened = schedules::open(&app.replica, &[], Some(zone));
        opened.map_err(from_api::invalid)?;
    }
    Ok((event, attributes))
}

/// A `PUT` that omits `enabled` keeps the stored value, so that a deploy does not undo what an operator has disabled.
#[derive(Deserialize)]
struct Switch {
    enabled: Option<bool>,
}

pub(super) fn warnings_of(app: &AppState, id: &str) -> Vec<String> {
    app.replica.read(|state| {
        let stored = state.event(id);
        stored.map_or_else(Vec::new, |it| warnings(state, it.definition))
    })
}

/// The path and value of each `quota` field of an event.
fn named_quotas(event: &EventDefinition) -> Vec<(String, String)> {
    let own = event.quota.clone().map(|name| ("quota".to_owned(), name));
    let nodes = event.nodes.iter().enumerate();
    let of_nodes =
        nodes.filter_map(|(at, node)| Some((format!("nodes[{at}].quota"), node.quota.clone()?)));
    own.into_iter().chain(of_nodes).collect()
}

/// The state machine reports only the name of an unknown quota, so this adds its field.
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
        .read(|state| quotas.find(|(_, name)| state.quota(name).is_none()))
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
    Query(query): Query<EventQuery>,
) -> Result<Response, ApiError> {
    let mut event = read(&app, &principal, &id, query)?;
    // Warnings name workers, keys and other events.
    if query.status == Some(true) && principal.visibility().is_all() {
        event.warnings = warnings_of(&app, &id);
    }
    Ok(with_etag(&event, event.revision))
}

pub(crate) async fn results(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let results = app.replica.read(|state| {
        let is_known = state.event(&id).is_some() && visibility.sees_event(state, &id);
        is_known.then(|| event_status::results(state, &id, &visibility))
    });
    Ok(json(StatusCode::OK, &results.ok_or_else(|| missing(&id))?))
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

pub(crate) async fn release(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(event): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(EmptyBody {}): OptionalJson<EmptyBody>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::ReleaseEvent { event })
        .await?;
    Ok(no_content())
}

pub(crate) async fn list(
    State(app): State<AppState>,
    principal: Principal,
    Query(query): Query<EventsQuery>,
) -> Response {
    let status_at = (query.status == Some(true)).then(|| app.replica.now());
    let has_condition = query.condition == Some(true);
    let events = |state: &ClusterState, after: &str, most| {
        let names = principal.visibility().events(state);
        select(names, after, state.events(after), |id| state.event(id))
            .take(most)
            .map(|stored| view(state, &stored, &principal, status_at))
            .collect()
    };
    let query = PageQuery {
        limit: query.limit,
        after: query.after,
        ..PageQuery::default()
    };
    let mut page = app.page(&query, events, |event| event.id.clone().unwrap_or_default());
    for event in &mut page.items {
        triggers::add_next_runs(&app.replica, event);
        if has_condition {
            add_condition(&app, &principal, event);
        }
    }
    json(StatusCode::OK, &page)
}

fn read(
    app: &AppState,
    principal: &Principal,
    id: &str,
    query: EventQuery,
) -> Result<EventDefinition, ApiError> {
    let status_at = (query.status == Some(true)).then(|| app.replica.now());
    let event = app.replica.read(|state| {
        state
            .event(id)
            .filter(|_| principal.visibility().sees_event(state, id))
            .map(|stored| view(state, &stored, principal, status_at))
    });
    let mut event = event.ok_or_else(|| missing(id))?;
    triggers::add_next_runs(&app.replica, &mut event);
    if query.condition == Some(true) {
        add_condition(app, principal, &mut event);
    }
    Ok(event)
}

/// Takes the read lock for each event, so that a long page does not hold up the log.
fn add_condition(app: &AppState, principal: &Principal, event: &mut EventDefinition) {
    let (visibility, at) = (principal.visibility(), app.replica.now());
    event.condition = app.replica.read(|state| {
        let stored = state.event(event.id.as_ref()?)?.definition;
        Some(event_condition::condition(state, stored, &visibility, at))
    });
}

/// The status is added only on request, because it is no part of the definition.
fn view(
    state: &ClusterState,
    stored: &Stored<'_, Event>,
    principal: &Principal,
    status_at: Option<Instant>,
) -> EventDefinition {
    let mut event = principal.redact(to_api::event(state, stored));
    principal.visibility().redact_event(state, &mut event);
    if let Some(at) = status_at {
        let id = &stored.definition.id;
        event_status::add_status(state, id, &principal.visibility(), at, &mut event);
    }
    event
}

fn missing(id: &str) -> ApiError {
    rejections::refusal(Refusal::EventMissing { event: id.into() }).into()
}
