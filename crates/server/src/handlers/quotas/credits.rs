//! Granting and withdrawing credits (S151).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::credits::{ClearCreditsRequest, CreditRequest};
use fermata_api::headers::IDEMPOTENCY_KEY;
use fermata_api::problem::ErrorCode;
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::ledger::QuotaCredit;
use http::{HeaderMap, StatusCode};

use crate::convert::credits;
use crate::convert::visibility::Visibility;
use crate::idempotency::job_id;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, Json, Key, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;
use crate::warnings::limits::of_credit;

pub(crate) async fn grant(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    (actor, principal): (Actor, Principal),
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<CreditRequest>,
) -> Result<Response, ApiError> {
    let mut request = credits::stored_credit(&name, body)?;
    let key = extract::idempotency_key(&headers)?.map(|key| app.canonical_key(key.to_owned(), 1));
    request.id = key.map(|key| job_id::choose(None, Some(&key), 0).into());
    app.replica
        .read(|state| scope_to_owner(state, &principal, &mut request));
    commit(&app, actor, deadline, request).await
}

/// Gives each owner its own IDs, so that one's credit is not taken for a repeat of another's. An ID
/// from before format 6 has no owner, and matches for all of them.
fn scope_to_owner(state: &ClusterState, principal: &Principal, request: &mut QuotaCredit) {
    if state.repeats_credit(request).is_none() {
        let owner = principal.key.as_ref().map_or("", |key| &key.owner);
        let scoped = |id: Box<str>| job_id::choose(None, Some(&format!("{id}\n{owner}")), 0).into();
        request.id = request.id.take().map(scoped);
    }
}

pub(crate) async fn clear(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<ClearCreditsRequest>,
) -> Result<Response, ApiError> {
    let request = credits::stored_withdrawal(&name, body)?;
    commit(&app, actor, deadline, request).await
}

async fn commit(
    app: &AppState,
    actor: Actor,
    deadline: Deadline,
    request: QuotaCredit,
) -> Result<Response, ApiError> {
    let repeated = app
        .replica
        .read(|state| state.repeats_credit(&request).is_some());
    let command = Command::CreditQuota(Box::new(request.clone()));
    let committed = app.propose_by(actor, deadline, command).await;
    committed.map_err(|mut error| {
        if error.problem.code == ErrorCode::IdConflict {
            error.problem.detail =
                "the idempotency key was already used for a different credit".into();
            error.problem.field = Some(IDEMPOTENCY_KEY.to_owned());
        } else if error.problem.code == ErrorCode::UnknownPool {
            error.problem.detail = app.unknown_quota(&request.quota, &Visibility::ALL).detail;
        }
        error
    })?;
    let at = app.replica.now();
    let mut view = app.replica.read(|state| credits::view(state, &request, at));
    if !request.clears {
        view.warnings = app.replica.read(|state| of_credit(state, &request, at));
    }

    view.repeated = repeated;
    Ok(json(StatusCode::OK, &view))
}
