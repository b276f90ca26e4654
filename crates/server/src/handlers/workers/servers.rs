//! Server definitions, drains and departures. Worker polls are in [`super::poll`].

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::problem::ProblemDetails;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_api::servers::{LeaveRequest, Server, ServerDefinition};
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::outcome::Refusal;
use http::{HeaderMap, StatusCode};

use super::event_filters::FilterEdit;
use crate::convert::visibility::Visibility;
use crate::convert::{from_api, rejections, to_api};
use crate::handlers::access::ownership::ServerAction;
use crate::handlers::revisions::{Resource, with_etag};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{EmptyBody, Id, Json, OptionalJson, Query, prefers_ephemeral};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::protocol::round_trip::PutBody;
use crate::state::AppState;

/// Fewer failures in a row may be the attempts of one bad job.
const FAILING_FROM: u64 = 5;

#[expect(clippy::too_many_arguments, reason = "each is an extractor")]
pub(crate) async fn put(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    PutBody(mut body): PutBody<ServerDefinition>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Server(&id), &headers, body.revision)?;
    let if_revision = expected.revision;
    let is_registration = prefers_ephemeral(&headers);
    let edit = FilterEdit {
        given: body.events.take(),
        is_admin: principal.is_admin(),
        is_registration,
        is_conditional: if_revision.is_some(),
    };
    let filter = app.replica.read(|pool| edit.into_attribute(pool, &id))?;
    let mut server = from_api::server(body, &id)?;
    // Workers send their groups at every start, and would exit after a rejection (S108).
    if !principal.is_admin()
        && let Some(kept) = app
            .replica
            .read(|pool| pool.admin_groups(&id).map(<[_]>::to_vec))
    {
        server.groups = kept;
    }
    app.authorize_server(&principal, deadline, &id, ServerAction::Define(&server))
        .await?;
    let command = Command::PutServer {
        server,
        if_revision,
    };
    let is_worker = !principal.is_admin() || is_registration;
    let attributes = [
        filter,
        is_worker.then_some(Attribute::SelfRegistered),
        principal.key_attribute(),
    ];
    let command = command.with(attributes.into_iter().flatten().collect());
    app.edit(actor, deadline, expected, command).await?;
    respond(&app, &id)
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    if !app.replica.read(|pool| visibility.sees_server(pool, &id)) {
        return Err(unknown(&id).into());
    }
    respond(&app, &id)
}

pub(crate) async fn delete(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(server): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    app.authorize_server(&principal, deadline, &server, ServerAction::Delete)
        .await?;
    let expected = app.expected(Resource::Server(&server), &headers, None)?;
    let command = Command::DeleteServer {
        server: server.clone(),
        if_revision: expected.revision,
    };
    app.edit(actor, deadline, expected, command).await?;
    // End the worker's long poll.
    app.notifications.servers.wake(&server);
    Ok(no_content())
}

pub(crate) async fn drain(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(server): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(EmptyBody {}): OptionalJson<EmptyBody>,
) -> Result<Response, ApiError> {
    let command = Command::DrainServer {
        server: server.clone(),
    };
    app.propose_by(actor, deadline, command).await?;
    // Deliver the drain request through the open long poll.
    app.notifications.servers.wake(&server);
    respond(&app, &server)
}

pub(crate) async fn leave(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(server): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(LeaveRequest { incarnation }): Json<LeaveRequest>,
) -> Result<Response, ApiError> {
    app.authorize_server(&principal, deadline, &server, ServerAction::Use)
        .await?;
    let holder = from_api::holder(&server, incarnation);
    // End the abandoned attempts now instead of waiting for the lease to expire.
    app.propose(deadline, Command::ServerLost(holder)).await?;
    respond(&app, &server)
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let servers = |pool: &Pool, after: &str, most| {
        let servers = pool.servers(after);
        let servers = servers.filter(|it| visibility.sees_server(pool, &it.definition.id));
        servers
            .take(most)
            .map(|server| to_api::server(pool, server))
            .collect()
    };
    let mut page = app.page(&query, servers, |server: &Server| server.id.clone());
    for server in &mut page.items {
        add_poll_history(&app, server);
    }
    json(StatusCode::OK, &page)
}

fn add_poll_history(app: &AppState, server: &mut Server) {
    let heard = app.replica.server_last_heard(&server.id);
    server.seen_at = heard.map(to_api::time);
    let failures = app
        .replica
        .read(|pool| app.polls.failures(pool, &server.id));
    server.failing = Some(failures).filter(|failures| *failures >= FAILING_FROM);
}

fn respond(app: &AppState, id: &str) -> Result<Response, ApiError> {
    let view = app
        .replica
        .read(|pool| pool.server(id).map(|server| to_api::server(pool, server)));
    let Some(mut view) = view else {
        return Err(unknown(id).into());
    };
    add_poll_history(app, &mut view);
    Ok(with_etag(&view, Some(view.revision)))
}

pub(crate) fn unknown(id: &str) -> ProblemDetails {
    rejections::refusal(Refusal::UnknownServer { server: id.into() })
}
