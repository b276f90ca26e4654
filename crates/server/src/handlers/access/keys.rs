//! `/v1/keys` and `/v1/settings/auth` (S58).

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::auth::{AuthSettings, CreatedKey, KeyRequest, Secret};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{CallQuery, PageQuery};
use fermata_pool::ClusterState;
use fermata_pool::access::BOOTSTRAP;
use fermata_pool::command::{Command, Executor};
use fermata_pool::query::JobSelector;
use http::header::CACHE_CONTROL;
use http::{HeaderValue, StatusCode};

use crate::config::auth::hash_secret;
use crate::convert::keys;
use crate::handlers::jobs::bulk::{JOBS_MAX, ROWS_MAX};
use crate::handlers::jobs::bulk_cancel::is_waiting;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Id, Json, Query};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;
use crate::warnings;

pub(crate) async fn create(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(mut body): Json<KeyRequest>,
) -> Result<Response, ApiError> {
    let secret = body
        .secret
        .take()
        .unwrap_or_else(|| Secret::from_random(rand::random()));
    let hash = hash_secret(secret.expose());
    let is_bootstrap = app
        .options
        .auth
        .as_ref()
        .is_some_and(|it| it.bootstrap_hash == hash);
    if is_bootstrap || !Secret::is_well_formed(secret.expose()) {
        let detail = "invalid secret: expected fermata_ and 64 new random lowercase hex digits";
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail)
            .with_field("secret")
            .into());
    }
    let (key, attributes) = keys::from_request(body, hash, app.replica.applied_format())?;
    let key = Arc::new(key);
    let command = Command::CreateKey(Arc::clone(&key)).with(attributes);
    if let Err(mut error) = app.propose_by(actor, deadline, command).await {
        if error.problem.code == ErrorCode::IdConflict {
            error.problem.detail = format!(
                "API key \"{}\" already exists; revoke it or choose another id",
                key.id
            );
        }
        return Err(error);
    }
    let now = app.replica.now();
    let view = app
        .replica
        .read(|state| Some(keys::view(state, state.key(&key.id)?, now)));
    let view = view.ok_or_else(|| unknown(&key.id))?;
    let mut created = CreatedKey::new(view, secret);
    created.warnings = app
        .replica
        .read(|state| warnings::keys::warnings(state, &key));
    Ok(no_store(json(StatusCode::CREATED, &created)))
}

pub(crate) async fn list(State(app): State<AppState>, Query(query): Query<PageQuery>) -> Response {
    let now = app.replica.now();
    let views = |state: &ClusterState, after: &str, most| {
        state
            .keys(after)
            .take(most)
            .map(|it| keys::view(state, it, now))
            .collect()
    };
    json(
        StatusCode::OK,
        &app.page(&query, views, |key| key.id.clone()),
    )
}

pub(crate) async fn revoke(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Id(key): Id,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    if &*key == BOOTSTRAP {
        let detail = "the bootstrap key cannot be revoked; restart the nodes with a new one";
        return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail)
            .with_field("id")
            .into());
    }
    // A mistyped id must not look like a revocation.
    app.confirm(deadline).await?;
    let owner = app
        .replica
        .read(|state| Some(Arc::clone(&state.key(&key)?.key.owner)));
    let owner = owner.ok_or_else(|| unknown(&key))?;
    app.propose_by(actor, deadline, Command::RevokeKey { key })
        .await?;
    app.recheck_access();
    // The key is revoked, so the request has succeeded. What is left expires with its lease.
    if let Err(error) = withdraw_waiting(&app, deadline, &owner).await {
        tracing::warn!(%owner, problem = %error.problem, "some takes and permits may still wait");
    }
    Ok(no_content())
}

/// Cancels the waiting takes and permits of an owner that has no valid key, since nobody could use
/// them (S116). Workers still run its jobs.
async fn withdraw_waiting(app: &AppState, deadline: Deadline, owner: &str) -> Result<(), ApiError> {
    let now = app.replica.now();
    let has_key = |state: &ClusterState| {
        let mut keys = state.keys("").map(|stored| &stored.key);
        keys.any(|key| *key.owner == *owner && !key.is_expired(now))
    };
    if owner == BOOTSTRAP || app.replica.read(has_key) {
        return Ok(());
    }
    let mut filter = JobSelector::default();
    (filter.owner, filter.is_unfinished) = (Some(owner.into()), true);
    let mut before = None;
    loop {
        // Newest first, so that no cancellation lets a later take of the owner through.
        let commands = app.replica.read(|state| {
            let page = state.select_jobs_before(&filter, before, JOBS_MAX, ROWS_MAX);
            before = page.next;
            let jobs = page.jobs.iter();
            let jobs = jobs.filter(|it| it.spec.executor == Executor::Caller && is_waiting(it));
            Vec::from_iter(jobs.map(|it| Command::Cancel {
                job: Box::from(&*it.job.id),
            }))
        });
        if !commands.is_empty() {
            app.propose_all(deadline, commands).await?;
        }
        if before.is_none() {
            return Ok(());
        }
    }
}

pub(crate) async fn get_settings(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    let mut settings = AuthSettings::default();
    settings.required = app.replica.read(ClusterState::requires_keys);
    json(StatusCode::OK, &settings)
}

pub(crate) async fn put_settings(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<AuthSettings>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, Command::RequireKeys(body.required))
        .await?;
    Ok(json(StatusCode::OK, &body))
}

/// Keeps a response with credentials out of caches.
pub(crate) fn no_store(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn unknown(id: &str) -> ProblemDetails {
    ProblemDetails::new(ErrorCode::NotFound, format!("API key \"{id}\" not found"))
}
