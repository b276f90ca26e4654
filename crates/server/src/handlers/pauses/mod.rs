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
use fermata_pool::scope::Pause;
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
    let (mut warnings, earlier) = app.replica.read(|state| {
        let earlier = state.pause(&id, at).map(|pause| {
            let message = pauses::message(state, &id, pause, true);
            (pause.clone(), message)
        });
        (Vec::from_iter(unknown_key(state, &id, at)), earlier)
    });
    let outlasts_request = |(pause, _): &&(Pause, String)| {
        let requested = body.for_s.map(|for_s| at.plus_s(for_s));
        requested.is_some_and(|requested| pause.until.is_none_or(|end| end > requested))
    };
    if let Some((_, message)) = earlier.as_ref().filter(outlasts_request) {
        // The command would replace the note and the author, who might then end the longer pause.
        warnings.push(format!(
            "nothing changed: an earlier pause lasts longer, and this one does not shorten it; {message}"
        ));
    } else {
        let command = Command::Pause {
            scope: id.as_str().into(),
            for_s: body.for_s,
            note: body.note.unwrap_or_default().into(),
        };
        app.propose_by(actor, deadline, command).await?;
    }
    let view = app.replica.read(|state| {
        let at = state.stamp().at;
        let author = &state.pause(&id, at)?.author;
        let replaced = earlier.filter(|(pause, _)| pause.author != *author);
        warnings.extend(replaced.map(|(_, message)| {
            format!("a resume also ends the earlier pause that this one replaces: {message}")
        }));
        pauses::of_scope(state, &id, &Visibility::ALL, at)
    });
    let mut view = view.ok_or_else(|| {
        let detail = format!("{id} was paused, but that pause has already ended or been resumed");
        ProblemDetails::new(ErrorCode::RevisionConflict, detail)
    })?;
    view.warnings = warnings;
    Ok(json(StatusCode::OK, &view))
}

/// Such an ID is accepted, because the key of an inline limit is unknown while it is idle.
fn unknown_key(state: &ClusterState, id: &str, at: Instant) -> Option<String> {
    let is_unknown = matches!(
        ScopeId::parse(id),
        Some(scope @ (ScopeId::Capacity(_) | ScopeId::Rate(_))) if !target::exists(state, scope, at)
    );
    is_unknown.then(|| format!("no quota, event or job uses {id} now; check its spelling"))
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
