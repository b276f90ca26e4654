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
use fermata_pool::Pool;
use fermata_pool::command::Command;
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
    let command = Command::Pause {
        scope: id.as_str().into(),
        for_s: body.for_s,
        note: body.note.unwrap_or_default().into(),
    };
    app.propose_by(actor, deadline, command).await?;
    let read = |pool: &Pool| pauses::of_scope(pool, &id, &Visibility::ALL, pool.stamp().at);
    let view = app.replica.read(read).ok_or_else(|| {
        let detail = format!("{id} was paused, but that pause has already ended or been resumed");
        ProblemDetails::new(ErrorCode::RevisionConflict, detail)
    })?;
    Ok(json(StatusCode::OK, &view))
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
    view.ended = app.replica.read(|pool| holds::own(pool, &view.id, at));
    let scope = view.id.as_str().into();
    app.propose_by(actor, deadline, Command::Resume { scope })
        .await?;
    let at = app.replica.now();
    view.still = app.replica.read(|pool| holds::others(pool, &view.id, at));
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Response {
    let at = app.replica.now();
    let views = |pool: &Pool, after: &str, most| {
        let view = |id: &str| pauses::of_scope(pool, id, &visibility, at);
        let all = pool.pauses_after(after, at).filter_map(|(id, _)| view(id));
        let mut names = visibility.scopes(pool);
        if let Some(names) = &mut names {
            // The event of a quota has no pool of its own, but may have a pause.
            let events = visibility.events(pool).into_iter().flatten();
            names.extend(events.map(|event| fermata_ids::join(fermata_ids::EVENT, &event)));
        }
        select(names, after, all, view).take(most).collect()
    };
    let page = app.page(&query, views, |view: &PauseView| view.id.clone());
    json(StatusCode::OK, &page)
}
