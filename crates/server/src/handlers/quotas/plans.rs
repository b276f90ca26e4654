//! Assigning tenants to plans and billing days (S132, S152).

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::named_quotas::PlanAssignment;
use fermata_api::query::CallQuery;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::Assignment;
use http::{HeaderMap, StatusCode};

use crate::convert::from_api::invalid;
use crate::convert::limits::limits;
use crate::convert::named_quotas;
use crate::convert::visibility::Visibility;
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Key, Query, Tenant, prefers_representation};
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;
use crate::warnings::limits::{of_budgets, rate_overridden};
use crate::warnings::tenants::{NewLimits, oversized_jobs};

pub(crate) async fn assign(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Tenant(tenant): Tenant,
    Query(CallQuery { .. }): Query<CallQuery>,
    Json(mut body): Json<PlanAssignment>,
) -> Result<Response, ApiError> {
    if body.no_plan && !body.plan.is_empty() {
        return Err(invalid(InvalidField::new("no_plan", true, "false with `plan`")).into());
    } else if body.no_plan && !body.replace {
        // A new leader may not have applied the billing day yet.
        app.confirm(deadline).await?;
        let day = app
            .replica
            .read(|state| state.billing_day(&name, &(*tenant).into()));
        body.starts_on = body.starts_on.or(day);
        body.replace = body.starts_on.is_some();
    } else if !body.no_plan && body.plan.is_empty() && body.starts_on.is_none() {
        let allowed = "one of the quota's plans, unless no_plan or starts_on is given";
        return Err(invalid(InvalidField::new("plan", "no value", allowed)).into());
    }
    let command = command(&name, &tenant, body);
    app.propose_by(actor, deadline, command).await?;
    tenant_with_warnings(&app, &name, &tenant)
}

pub(crate) async fn unassign(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Key(name): Key,
    Tenant(tenant): Tenant,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let command = command(&name, &tenant, PlanAssignment::default());
    app.propose_by(actor, deadline, command).await?;
    if prefers_representation(&headers) {
        return tenant_with_warnings(&app, &name, &tenant);
    }
    Ok(no_content())
}

fn tenant_with_warnings(app: &AppState, name: &str, tenant: &str) -> Result<Response, ApiError> {
    let at = app.replica.now();
    let usage = app.replica.read(|state| {
        let mut usage = named_quotas::tenant(state, name, tenant, &Visibility::ALL, at)?;
        let limits = limits(state, name, Some(tenant), &Visibility::ALL, at).into_iter();
        let own = limits.filter(|limit| limit.quota == name && limit.tenant.is_some());
        usage.overrides = own.filter_map(|limit| limit.r#override).collect();
        usage.warnings = of_budgets(state, name, Some(tenant), at);
        usage.warnings.extend(
            usage
                .rates
                .iter()
                .filter_map(|rate| rate_overridden(state, &rate.window)),
        );
        let quota = state.quota(name)?.definition;
        let moved = NewLimits::from([(tenant.into(), state.tenant_limits(quota, tenant))]);
        usage
            .warnings
            .extend(oversized_jobs(&state.oversized_for(quota, &moved)));
        Some(usage)
    });
    Ok(json(
        StatusCode::OK,
        &usage.ok_or_else(|| app.unknown_quota(name, &Visibility::ALL))?,
    ))
}

fn command(name: &str, tenant: &str, body: PlanAssignment) -> Command {
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant) = (name.into(), tenant.into());
    assignment.plan = (!body.plan.is_empty()).then(|| body.plan.into());
    let day = body.starts_on.map(Attribute::BillingDay);
    let replaces = body.replace.then_some(Attribute::Replaces);
    let attributes = [day, replaces].into_iter().flatten();
    Command::AssignPlan(assignment).with(attributes.collect())
}
