//! Starting and clearing the backoff of a quota, or of one of its tenants (S66).

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::quota_controls::{ClearQuery, QuotaBackoffRequest};
use fermata_pool::command::Command;
use fermata_pool::id::{QuotaWindow, check_key};
use fermata_pool::named_quota::pool_of;

use crate::convert::from_api::invalid;
use crate::convert::visibility::Visibility;
use crate::handlers::pools::backoffs::{authorize, back_off};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, no_content};
use crate::state::AppState;

pub(crate) async fn extend(
    State(app): State<AppState>,
    principal: Principal,
    actor: Actor,
    Extension(deadline): Extension<Deadline>,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<QuotaBackoffRequest>,
) -> Result<Response, ApiError> {
    let id = scope_of(&name, body.tenant.as_deref())?;
    authorize(&principal, &id)?;
    app.confirm(deadline).await?;
    app.require_visible(&name, None, &principal.visibility())?;
    back_off(&app, &principal, actor, deadline, id, body.for_s).await
}

/// Also clears the backoffs of single rates, which would keep the work waiting.
pub(crate) async fn clear(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Query(query): Query<ClearQuery>,
) -> Result<Response, ApiError> {
    let (tenant, at) = (query.tenant.as_deref(), app.replica.now());
    let mut scopes = BTreeSet::from([scope_of(&name, tenant)?]);
    app.confirm(deadline).await?;
    let backed_off = app.replica.read(|state| {
        let rates = state.quota_usage(&name, tenant, at)?.rates;
        let windows = rates.into_iter().map(|rate| rate.window);
        Some(Vec::from_iter(
            windows.filter(|id| state.backoff_until(id, at).is_some()),
        ))
    });
    let Some(windows) = backed_off else {
        return Err(app.unknown_quota(&name, &Visibility::ALL).into());
    };
    scopes.extend(windows.into_iter().map(Box::from));
    let actor = actor.into_name();
    let commands = scopes.into_iter().map(|scope| Command::By {
        actor: actor.clone(),
        command: Box::new(Command::ClearBackoff { scope }),
    });
    app.propose_all(deadline, commands.collect()).await?;
    Ok(no_content())
}

fn scope_of(quota: &str, tenant: Option<&str>) -> Result<Box<str>, ApiError> {
    let Some(tenant) = tenant else {
        return Ok(pool_of(quota).into());
    };
    check_key("tenant", tenant).map_err(invalid)?;
    Ok(QuotaWindow::whole_tenant(quota, tenant).into())
}
