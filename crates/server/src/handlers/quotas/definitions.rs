//! Defining, reading and deleting named quotas (S78).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::named_quotas::Quota;
use fermata_api::problem::ErrorCode;
use fermata_api::query::{CallQuery, Page, PageQuery};
use fermata_api::warnings::{EditWarning, QuotaCheck, QuotaCheckResult};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use http::{HeaderMap, StatusCode};
use tokio::task::yield_now;

use crate::convert::from_api::invalid;
use crate::convert::named_quotas;
use crate::convert::rejections::refusal;
use crate::convert::visibility::{Visibility, select};
use crate::handlers::revisions::{Resource, with_etag};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;
use crate::warnings::quotas::warnings;
use crate::warnings::tenants::{NewLimits, new_limits};

/// Most events that an error names. More would not fit its `detail`.
const EVENTS_NAMED_MAX: usize = 10;
/// How many quotas of a list are read before entries may be applied again.
const QUOTAS_PER_STEP: usize = 50;

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<Quota>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Quota(&name), &headers, body.revision)?;
    let (command, warnings) = put_command(&app, &name, body, expected.revision)?;
    app.edit(actor, deadline, expected, command).await?;
    let mut quota = read(&app, &Visibility::ALL, &name)?;
    quota.usage.get_or_insert_default().warnings = warnings;
    Ok(with_etag(&quota, quota.revision))
}

/// The command that stores a quota, and the warnings about that edit.
pub(super) fn put_command(
    app: &AppState,
    name: &str,
    body: Quota,
    if_revision: Option<u64>,
) -> Result<(Command, Vec<EditWarning>), ApiError> {
    let quota = named_quotas::stored(body, name)?;
    let calendars = app.replica.calendars_for(&quota).map_err(invalid)?;
    let (at, edits) = (app.replica.now(), std::slice::from_ref(&quota));
    let warnings = app
        .replica
        .read(|state| warnings(state, &quota, edits, &NewLimits::new(), at));
    Ok((
        Command::put_quota(quota, if_revision, calendars, Vec::new()),
        warnings,
    ))
}

pub(crate) async fn check(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    body: Result<Json<QuotaCheck>, ApiError>,
) -> Result<Response, ApiError> {
    // A form marks the same field as after a `PUT`.
    let Json(body) = body.map_err(|mut error| {
        let field = error.problem.field.take();
        error.problem.field = field.map(|it| it.trim_start_matches("quota.").to_owned());
        error
    })?;
    let quota = named_quotas::stored(body.quota, &name)?;
    let calendars = app.replica.calendars_for(&quota).map_err(invalid)?;
    let moved = new_limits(&quota, &body.assignments).map_err(invalid)?;
    let mut edits = vec![quota.clone()];
    for ancestor in body.ancestors {
        let name = ancestor.name.clone().unwrap_or_default();
        edits.push(named_quotas::stored(ancestor, &name)?);
    }
    app.require_format(Command::put_quota(quota.clone(), None, calendars, Vec::new()).format())
        .await?;
    // Nothing is committed, so nothing else would prove that this state is current.
    app.confirm(deadline).await?;
    if edits.len() == 1 {
        app.replica
            .read(|state| state.check_quota(&quota))
            .map_err(refusal)?;
    }
    let (mut result, at) = (QuotaCheckResult::default(), app.replica.now());
    result.warnings = app
        .replica
        .read(|state| warnings(state, &quota, &edits, &moved, at));
    Ok(json(StatusCode::OK, &result))
}

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    let quota = read(&app, &visibility, &name)?;
    Ok(with_etag(&quota, quota.revision))
}

pub(crate) async fn delete(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Quota(&name), &headers, None)?;
    let command = Command::DeleteQuota {
        quota: name.clone(),
        if_revision: expected.revision,
    };
    let deleted = app.edit(actor, deadline, expected, command).await;
    deleted.map_err(|mut error| {
        if error.problem.code == ErrorCode::InUse
            && let Some(users) = app.replica.read(|state| describe_users(state, &name))
        {
            error.problem.detail = format!("quota \"{name}\" is still in use by {users}");
        } else if error.problem.code == ErrorCode::UnknownPool {
            error.problem.detail = app.unknown_quota(&name, &Visibility::ALL).detail;
        }
        error
    })?;
    Ok(no_content())
}

pub(crate) async fn list(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let names = |state: &ClusterState, after: &str, most| {
        let quotas = select(
            visibility.quotas(state),
            after,
            state.quotas(after),
            |name| state.quota(name),
        );
        quotas
            .take(most)
            .map(|it| it.definition.name.to_string())
            .collect()
    };
    let (
        Page {
            items: names,
            after,
        },
        mut items,
    ) = (app.page(&query, names, String::clone), Vec::new());
    for step in names.chunks(QUOTAS_PER_STEP) {
        app.replica.read(|state| {
            let quotas = step.iter().filter_map(|name| state.quota(name));
            items.extend(quotas.map(|stored| {
                named_quotas::view(state, &stored, &visibility, at, &app.calendar())
            }));
        });
        yield_now().await;
    }
    Ok(json(StatusCode::OK, &Page { items, after }))
}

pub(super) fn read(app: &AppState, visibility: &Visibility, name: &str) -> Result<Quota, ApiError> {
    let at = app.replica.now();
    let quota = app.replica.read(|state| {
        let stored = state
            .quota(name)
            .filter(|_| visibility.sees_quota(state, name))?;
        Some(named_quotas::view(
            state,
            &stored,
            visibility,
            at,
            &app.calendar(),
        ))
    });
    Ok(quota.ok_or_else(|| app.unknown_quota(name, visibility))?)
}

/// Returns `None` if the users have gone since the deletion was refused.
fn describe_users(state: &ClusterState, name: &str) -> Option<String> {
    let users = state.quota_users(name);
    let named = users.events.iter().take(EVENTS_NAMED_MAX);
    let mut parts: Vec<String> = named.map(|event| format!("event \"{event}\"")).collect();
    let others = (users.events.len() - parts.len()) as u64;
    for (count, noun) in [(others, "more event"), (users.jobs, "unfinished job")] {
        match count {
            0 => {}
            1 => parts.push(format!("1 {noun}")),
            _ => parts.push(format!("{count} {noun}s")),
        }
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}
