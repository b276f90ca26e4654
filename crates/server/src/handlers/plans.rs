//! Assigning tenants to plans (S132).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::named_quotas::PlanAssignment;
use fermata_api::query::CallQuery;
use fermata_pool::command::Command;
use fermata_pool::named_quota::Assignment;
use http::StatusCode;

use super::named_quotas::period_starts;
use crate::convert::named_quotas;
use crate::convert::visibility::Visibility;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query, Tenant};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

pub(crate) async fn assign(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Tenant(tenant): Tenant,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(body): Json<PlanAssignment>,
) -> Result<Response, ApiError> {
    app.propose_by(
        actor,
        deadline,
        command(&app, &name, &tenant, Some(body.plan)),
    )
    .await?;
    let at = app.replica.now();
    let usage = app
        .replica
        .read(|pool| named_quotas::tenant(pool, &name, &tenant, at));
    Ok(json(
        StatusCode::OK,
        &usage.ok_or_else(|| app.unknown_quota(&name, &Visibility::ALL))?,
    ))
}

pub(crate) async fn unassign(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Tenant(tenant): Tenant,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Result<Response, ApiError> {
    app.propose_by(actor, deadline, command(&app, &name, &tenant, None))
        .await?;
    Ok(no_content())
}

fn command(app: &AppState, name: &str, tenant: &str, plan: Option<String>) -> Command {
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant, assignment.plan) =
        (name.into(), tenant.into(), plan.map(Into::into));
    let quota = app
        .replica
        .read(|pool| Some(pool.quota(name)?.definition.clone()));
    Command::AssignPlan(assignment).with(Vec::from_iter(
        quota.and_then(|quota| period_starts(app, &quota)),
    ))
}
