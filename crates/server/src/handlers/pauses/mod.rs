//! `/v1/pauses`: an operator stops and resumes a quota, tenant, event, pool or bucket (S183).

mod holds;
mod target;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::pauses::{PauseRequest, PauseView, ResumeView};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, PageQuery};
use fermata_api::quota_controls::ClearQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::id::ScopeId;
use fermata_pool::time::Instant;
use http::StatusCode;

use self::target::Intent;
use crate::convert::pauses;
use crate::convert::visibility::{Visibility, select};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{OptionalJson, Query, ScopeOrName};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

pub(crate) async fn pause(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    ScopeOrName(name): ScopeOrName,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(body): OptionalJson<PauseRequest>,
) -> Result<Response, ApiError> {
    // A new leader may not have applied the definition yet.
    app.confirm(deadline).await?;
    let id = target::resolve(&app, &name, body.tenant.as_deref(), Intent::Pause)?;
    let at = app.replica.now();
    let warnings = app
        .replica
        .read(|state| warnings(state, &id, body.for_s, at));
    let command = Command::Pause {
        scope: id.as_str().into(),
        for_s: body.for_s,
        note: body.note.unwrap_or_default().into(),
    };
    app.propose_by(actor, deadline, command).await?;
    let read =
        |state: &ClusterState| pauses::of_scope(state, &id, &Visibility::ALL, state.stamp().at);
    let mut view = app.replica.read(read).ok_or_else(|| {
        let detail = format!("{id} was paused, but that pause has already ended or been resumed");
        ProblemDetails::new(ErrorCode::RevisionConflict, detail)
    })?;
    view.warnings = warnings;
    Ok(json(StatusCode::OK, &view))
}

fn warnings(state: &ClusterState, id: &str, for_s: Option<u64>, at: Instant) -> Vec<String> {
    // The ID is accepted, because the key of an inline limit is unknown while it is idle.
    let is_unknown = matches!(
        ScopeId::parse(id),
        Some(scope @ (ScopeId::Capacity(_) | ScopeId::Rate(_))) if !target::exists(state, scope, at)
    );
    let unknown = format!("no quota, event or job uses {id} now; check its spelling");
    let earlier = for_s.zip(state.pause(id, at));
    let is_longer =
        earlier.is_some_and(|(for_s, it)| it.until.is_none_or(|end| end > at.plus_s(for_s)));
    let longer = "an earlier pause lasts longer, and this one does not shorten it".to_owned();
    let all = [is_unknown.then_some(unknown), is_longer.then_some(longer)];
    all.into_iter().flatten().collect()
}

pub(crate) async fn resume(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    ScopeOrName(name): ScopeOrName,
    Query(query): Query<ClearQuery>,
) -> Result<Response, ApiError> {
    // The response describes the state before the command, which must be current.
    app.confirm(deadline).await?;
    let mut view = ResumeView::default();
    view.id = target::resolve(&app, &name, query.tenant.as_deref(), Intent::Resume)?;
    let at = app.replica.now();
    view.ended = app.replica.read(|state| holds::own(state, &view.id, at));
    let scope = view.id.as_str().into();
    app.propose_by(actor, deadline, Command::Resume { scope })
        .await?;
    let at = app.replica.now();
    view.still = app
        .replica
        .read(|state| holds::remaining(state, &view.id, at));
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let at = app.replica.now();
    let views = |state: &ClusterState, after: &str, most| {
        let view = |id: &str| pauses::of_scope(state, id, &visibility, at);
        let all = state.pauses_after(after, at).filter_map(|(id, _)| view(id));
        let mut names = visibility.scopes(state);
        if let Some(names) = &mut names {
            // The event of a quota has no pool of its own, but may have a pause.
            let events = visibility.events(state).into_iter().flatten();
            names.extend(events.map(|event| fermata_ids::join(fermata_ids::EVENT, &event)));
        }
        select(names, after, all, view).take(most).collect()
    };
    let page = app.page(&query, views, |view: &PauseView| view.id.clone());
    json(StatusCode::OK, &page)
}
