//! Worker definitions, drains and departures. Worker polls are in [`super::poll`].

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::problem::ProblemDetails;
use fermata_api::query::{CallQuery, PageQuery};
use fermata_api::servers::{LeaveRequest, Server, ServerDefinition};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::outcome::Refusal;
use http::{HeaderMap, StatusCode};

use super::event_filters::FilterEdit;
use super::poll::requeues;
use crate::convert::visibility::Visibility;
use crate::convert::{from_api, rejections, task_versions, to_api};
use crate::handlers::access::ownership::WorkerAction;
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
    PutBody(body): PutBody<ServerDefinition>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Worker(&id), &headers, body.revision)?;
    let is_registration = prefers_ephemeral(&headers);
    let command = build_put(
        &app,
        &principal,
        deadline,
        &id,
        body,
        expected.revision,
        is_registration,
    )
    .await?;
    app.edit(actor, deadline, expected, command).await?;
    respond(&app, &id)
}

/// Authorizes a definition, and keeps what the sender may not change.
pub(super) async fn build_put(
    app: &AppState,
    principal: &Principal,
    deadline: Deadline,
    id: &str,
    mut body: ServerDefinition,
    if_revision: Option<u64>,
    is_registration: bool,
) -> Result<Command, ApiError> {
    let edit = FilterEdit {
        given: body.events.take(),
        is_admin: principal.is_admin(),
        is_registration,
        is_conditional: if_revision.is_some(),
    };
    let filter = app.replica.read(|state| edit.into_attribute(state, id))?;
    let tasks = task_versions::of_worker(&body.task_versions, principal.may_edit())?;
    let mut worker = from_api::worker(body, id)?;
    // Workers send their groups at every start, and would exit after a rejection (S108).
    if !principal.is_admin()
        && let Some(kept) = app
            .replica
            .read(|state| state.admin_groups(id).map(<[_]>::to_vec))
    {
        worker.groups = kept;
    }
    app.authorize_worker(principal, deadline, id, WorkerAction::Define(&worker))
        .await?;
    let command = Command::PutWorker {
        worker,
        if_revision,
    };
    let is_worker = !principal.is_admin() || is_registration;
    let attributes = [
        filter,
        tasks.map(Attribute::Tasks),
        is_worker.then_some(Attribute::SelfRegistered),
        principal.key_attribute(),
    ];
    Ok(command.with(attributes.into_iter().flatten().collect()))
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    if !app.replica.read(|state| visibility.sees_worker(state, &id)) {
        return Err(unknown(&id).into());
    }
    respond(&app, &id)
}

pub(crate) async fn delete(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(worker): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    app.authorize_worker(&principal, deadline, &worker, WorkerAction::Delete)
        .await?;
    let expected = app.expected(Resource::Worker(&worker), &headers, None)?;
    let command = Command::DeleteWorker {
        worker: worker.clone(),
        if_revision: expected.revision,
    };
    app.edit(actor, deadline, expected, command).await?;
    // End the worker's long poll.
    app.notifications.workers.wake(&worker);
    Ok(no_content())
}

pub(crate) async fn drain(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(worker): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(EmptyBody {}): OptionalJson<EmptyBody>,
) -> Result<Response, ApiError> {
    let command = Command::DrainWorker {
        worker: worker.clone(),
    };
    app.propose_by(actor, deadline, command).await?;
    // Deliver the drain request through the open long poll.
    app.notifications.workers.wake(&worker);
    respond(&app, &worker)
}

pub(crate) async fn leave(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Id(worker): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(LeaveRequest {
        incarnation, holds, ..
    }): Json<LeaveRequest>,
) -> Result<Response, ApiError> {
    app.authorize_worker(&principal, deadline, &worker, WorkerAction::Use)
        .await?;
    let holder = from_api::holder(&worker, incarnation);
    if let Some(holds) = holds {
        // Draining first keeps a delayed report from taking another job.
        app.propose(deadline, Command::WorkerDraining(holder.clone()))
            .await?;
        let holds = BTreeSet::from_iter(holds);
        let refunds = app
            .replica
            .read(|state| requeues::unreceived(state, &holder, |it| holds.contains(it)));
        app.propose_all(deadline, refunds).await?;
    }
    // End the abandoned attempts now instead of waiting for the lease to expire.
    app.propose(deadline, Command::WorkerLost(holder)).await?;
    respond(&app, &worker)
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let workers = |state: &ClusterState, after: &str, most| {
        let workers = state.workers(after);
        let workers = workers.filter(|it| visibility.sees_worker(state, &it.definition.id));
        workers
            .take(most)
            .map(|worker| to_api::worker(state, worker))
            .collect()
    };
    let mut page = app.page(&query, workers, |worker: &Server| worker.id.clone());
    for worker in &mut page.items {
        add_poll_history(&app, worker);
    }
    json(StatusCode::OK, &page)
}

fn add_poll_history(app: &AppState, worker: &mut Server) {
    let heard = app.replica.worker_last_heard(&worker.id);
    worker.seen_at = heard.map(to_api::time);
    let failures = app
        .replica
        .read(|state| app.polls.failures(state, &worker.id));
    worker.failing = Some(failures).filter(|failures| *failures >= FAILING_FROM);
}

fn respond(app: &AppState, id: &str) -> Result<Response, ApiError> {
    let view = view(app, id)?;
    Ok(with_etag(&view, Some(view.revision)))
}

pub(super) fn view(app: &AppState, id: &str) -> Result<Server, ApiError> {
    let view = app
        .replica
        .read(|state| state.worker(id).map(|worker| to_api::worker(state, worker)));
    let Some(mut view) = view else {
        return Err(unknown(id).into());
    };
    add_poll_history(app, &mut view);
    Ok(view)
}

pub(crate) fn unknown(id: &str) -> ProblemDetails {
    rejections::refusal(Refusal::UnknownWorker { worker: id.into() })
}
