//! Overriding and resetting a quota by its name (S124, S126, S141).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::quota_controls::{
    ClearLimitsRequest, ClearQuery, QuotaOverrideRequest, QuotaOverrides, QuotaResetRequest,
};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::id::check_key;
use http::StatusCode;

use crate::convert::from_api::invalid;
use crate::convert::quota_controls;
use crate::convert::rejections::refusal;
use crate::convert::visibility::Visibility;
use crate::convert::window_labels::WindowLabel;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, OptionalJson, Query};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;
use crate::warnings::limits::{of_budgets, unknown_tenant};
use crate::warnings::replaced;

pub(crate) async fn list(
    State(app): State<AppState>,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    Ok(json(StatusCode::OK, &overrides(&app, &name)?))
}

pub(crate) async fn set(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<QuotaOverrideRequest>,
) -> Result<Response, ApiError> {
    let tenant = body.tenant.clone();
    let request = quota_controls::stored_override(&name, body)?;
    let command = Command::OverrideQuota(Box::new(request));
    change_overrides(&app, actor, deadline, &name, tenant, command).await
}

pub(crate) async fn clear_limits(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<ClearLimitsRequest>,
) -> Result<Response, ApiError> {
    let tenant = body.tenant.clone();
    let limits = quota_controls::stored_limits(&name, body)?;
    let command = Command::ClearQuotaOverride(Box::new(limits));
    change_overrides(&app, actor, deadline, &name, tenant, command).await
}

/// Responds with the overrides that the tenant, or else the quota itself, has after the command.
async fn change_overrides(
    app: &AppState,
    actor: Actor,
    deadline: Deadline,
    name: &str,
    tenant: Option<String>,
    command: Command,
) -> Result<Response, ApiError> {
    app.confirm(deadline).await?;
    // Only this error suggests a similar name.
    let before = overrides(app, name)?;
    app.propose_by(actor, deadline, command).await?;
    let mut view = overrides(app, name)?;
    view.items.retain(|item| item.tenant == tenant);
    let at = app.replica.now();
    view.warnings = app
        .replica
        .read(|state| of_budgets(state, name, tenant.as_deref(), at));
    view.warnings
        .extend(replaced::of_quota(&before.items, &view.items));
    let overridden = tenant.as_deref().filter(|_| !view.items.is_empty());
    view.warnings.extend(
        app.replica
            .read(|state| unknown_tenant(state, name, overridden)),
    );
    Ok(json(StatusCode::OK, &view))
}

pub(crate) async fn clear(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(query): Query<ClearQuery>,
) -> Result<Response, ApiError> {
    if let Some(tenant) = &query.tenant {
        check_key("tenant", tenant).map_err(invalid)?;
    }
    // Finding nothing commits nothing, so a deposed leader would not notice.
    app.confirm(deadline).await?;
    let actor = actor.into_name();
    let deletion = |id: &str| Command::By {
        actor: actor.clone(),
        command: Box::new(Command::DeleteOverride { scope: id.into() }),
    };
    let commands = read_quota(&app, &name, |state| {
        state.quota(&name)?;
        let ids = state.quota_overrides(&name).map(|(id, _)| id);
        Some(
            ids.filter(|id| WindowLabel::of(state, id).tenant == query.tenant)
                .map(deletion)
                .collect(),
        )
    })?;
    for command in &commands {
        app.prepare(deadline, command).await?;
    }
    app.propose_all(deadline, commands).await?;
    Ok(no_content())
}

pub(crate) async fn reset(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    OptionalJson(body): OptionalJson<QuotaResetRequest>,
) -> Result<Response, ApiError> {
    // A dry run commits nothing, so nothing else would prove that this state is current.
    app.confirm(deadline).await?;
    let (is_dry_run, at) = (body.dry_run, app.replica.now());
    let request = quota_controls::stored_reset(&name, body)?;
    let (mut view, may_start) = read_quota(&app, &name, |state| {
        Some((
            quota_controls::reset_view(state, &request, at)?,
            state.dry_run_reset(&request, at, &app.calendar()),
        ))
    })?;
    view.may_start = may_start.map_err(refusal)?;
    if !is_dry_run {
        app.propose_by(actor, deadline, Command::ResetQuota(Box::new(request)))
            .await?;
    }
    Ok(json(StatusCode::OK, &view))
}

fn overrides(app: &AppState, name: &str) -> Result<QuotaOverrides, ApiError> {
    read_quota(app, name, |pool| quota_controls::overrides(pool, name))
}

/// `read` returns `None` if the quota does not exist.
fn read_quota<T>(
    app: &AppState,
    name: &str,
    read: impl FnOnce(&ClusterState) -> Option<T>,
) -> Result<T, ApiError> {
    app.replica
        .read(read)
        .ok_or_else(|| app.unknown_quota(name, &Visibility::ALL).into())
}
