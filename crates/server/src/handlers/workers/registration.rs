//! `POST /v1/servers/{id}/register`: a worker announces itself, and learns what an admin has set for it.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::registration::{Registered, Registration};
use fermata_api::servers::{Server, ServerDefinition};
use http::StatusCode;

use super::definitions::{build_put, view};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// How often concurrent edits may make a registration begin again. The client then repeats it.
const TRIES_MAX: usize = 8;

pub(crate) async fn register(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(id): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(request): OptionalJson<Registration>,
) -> Result<Response, ApiError> {
    let of_key = principal.key.as_ref().and_then(|key| key.worker.clone());
    let id = of_key.filter(|_| request.generated_id).unwrap_or(id);
    let stored = || {
        app.replica.read(|state| {
            state
                .worker(&id)
                .map(|it| (it.revision, it.definition.enabled))
        })
    };
    for _ in 0..TRIES_MAX {
        let known = stored();
        let (revision, is_enabled) = known.unwrap_or((0, request.enabled.unwrap_or(true)));
        let body = definition(&request, is_enabled);
        // The revision keeps this from enabling a worker that an admin is disabling.
        let result =
            match build_put(&app, &principal, deadline, &id, body, Some(revision), true).await {
                Ok(command) => app.propose_by(actor.clone(), deadline, command).await,
                Err(error) => Err(error),
            };
        match result {
            Ok(_) => {
                let mut body = Registered::default();
                body.server = view(&app, &id)?;
                body.warnings = warnings(&app, &principal, &request, &body.server);
                return Ok(json(StatusCode::OK, &body));
            }
            Err(error) if stored() == known => return Err(error),
            Err(_) => {}
        }
    }
    Err(ApiError::overloaded("the server is being edited"))
}

fn definition(request: &Registration, is_enabled: bool) -> ServerDefinition {
    let mut body = ServerDefinition::default();
    (body.groups, body.max_jobs) = (request.groups.clone(), request.max_jobs);
    (body.events, body.enabled) = (Some(request.events.clone()), is_enabled);
    body.task_versions.clone_from(&request.task_versions);
    body
}

fn warnings(
    app: &AppState,
    principal: &Principal,
    request: &Registration,
    stored: &Server,
) -> Vec<String> {
    let (id, mut warnings) = (&stored.id, Vec::new());
    if !stored.enabled {
        warnings.push(format!(
            "worker {id} is disabled and gets no jobs until `fermata workers enable`"
        ));
    }
    for (field, sent, kept) in [
        ("events", &request.events, &stored.events),
        ("groups", &request.groups, &stored.groups),
    ] {
        if BTreeSet::from_iter(sent) != BTreeSet::from_iter(kept) {
            warnings.push(format!(
                "an admin has set the {field} of worker {id}; it has {kept:?}"
            ));
        }
    }
    let visibility = principal.visibility();
    app.replica.read(|state| {
        let exists =
            |event: &str| state.event(event).is_some() && visibility.sees_event(state, event);
        for event in request.events.iter().filter(|event| !exists(event)) {
            warnings.push(format!(
                "event {event:?} does not exist yet; check its spelling"
            ));
        }
    });
    warnings
}
