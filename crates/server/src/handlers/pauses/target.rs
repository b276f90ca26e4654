//! Finds the scope that the path and tenant of a request name.

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::ClusterState;
use fermata_pool::id::{QuotaWindow, ScopeId, check_key};
use fermata_pool::limits::{InvalidField, Limit, LimitKind};
use fermata_pool::named_quota::pool_of;
use fermata_pool::time::Instant;

use super::holds;
use crate::convert::from_api::invalid;
use crate::convert::visibility::Visibility;
use crate::state::AppState;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Intent {
    Pause,
    Resume,
}

/// Returns a scope ID. A misspelled name must fail, or an operator would believe that work has stopped.
pub(super) fn resolve(
    app: &AppState,
    name: &str,
    tenant: Option<&str>,
    intent: Intent,
) -> Result<String, ProblemDetails> {
    let at = app.replica.now();
    let id = match (tenant, ScopeId::parse(name)) {
        (Some(tenant), scope) => whole_tenant(app, name, scope, tenant)?,
        _ if fermata_ids::prefix(name).is_some() => name.to_owned(),
        _ => return app.replica.read(|state| of_name(state, name, intent, at)),
    };
    if intent == Intent::Resume && app.replica.read(|state| state.pause(&id, at).is_some()) {
        return Ok(id);
    }
    if let Some(ScopeId::Event(event)) = ScopeId::parse(&id)
        && app.replica.read(|state| state.event(event).is_none())
    {
        return Err(not_found(format!("event \"{event}\" not found")));
    }
    if let Some(window) = QuotaWindow::parse(&id)
        && app
            .replica
            .read(|state| state.quota(&window.quota).is_none())
    {
        return Err(app.unknown_quota(&window.quota, &Visibility::ALL));
    }
    Ok(id)
}

fn whole_tenant(
    app: &AppState,
    name: &str,
    scope: Option<ScopeId<'_>>,
    tenant: &str,
) -> Result<String, ProblemDetails> {
    check_key("tenant", tenant).map_err(invalid)?;
    let is_only_event =
        |state: &ClusterState| state.quota(name).is_none() && state.event(name).is_some();
    match scope {
        Some(ScopeId::Capacity(quota)) => Ok(QuotaWindow::whole_tenant(quota, tenant)),
        _ if fermata_ids::prefix(name).is_none() && !app.replica.read(is_only_event) => {
            Ok(QuotaWindow::whole_tenant(name, tenant))
        }
        _ => {
            let allowed = format!("no tenant, because {name:?} is not a quota");
            let fault = InvalidField::new("tenant", format!("{tenant:?}"), allowed);
            Err(invalid(fault))
        }
    }
}

fn of_name(
    state: &ClusterState,
    name: &str,
    intent: Intent,
    at: Instant,
) -> Result<String, ProblemDetails> {
    let scopes = [
        ScopeId::Capacity(name),
        ScopeId::Event(name),
        ScopeId::Rate(name),
    ];
    let mut ids = Vec::new();
    if intent == Intent::Resume {
        ids.extend(scopes.map(ScopeId::name));
        ids.retain(|id| state.pause(id, at).is_some());
    }
    if ids.is_empty() {
        let existing = scopes.into_iter().filter(|it| exists(state, *it, at));
        ids.extend(existing.map(ScopeId::name));
        if state.quota(name).is_some() {
            // A quota comes first, as for other commands, unless that would leave its namesake running.
            let own = pool_of(name);
            let is_outside = state.event(name).is_some() && !holds::uses(state, name, &own);
            ids.retain(|id| *id == own || is_outside && *id == ScopeId::Event(name).name());
        }
    }
    match &ids[..] {
        [id] => Ok(id.clone()),
        [] => Err(not_found(format!(
            "no quota, event, capacity key or rate key is named {name:?}"
        ))),
        ids => {
            let ids = ids.join(", ");
            let detail = format!("{name:?} is ambiguous; give one of these IDs: {ids}");
            Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("id"))
        }
    }
}

pub(super) fn exists(state: &ClusterState, scope: ScopeId<'_>, at: Instant) -> bool {
    let names_key = |limit: &Limit| match (&limit.kind, scope) {
        (LimitKind::Job(job), ScopeId::Capacity(key)) => job.cap_key.as_deref() == Some(key),
        (LimitKind::Rate(rate), ScopeId::Rate(key)) => *rate.key == *key,
        _ => false,
    };
    match scope {
        ScopeId::Event(event) => state.event(event).is_some(),
        ScopeId::Capacity(name) if state.quota(name).is_some() => true,
        _ => {
            let id = scope.name();
            let of_events = state.events("").flat_map(|it| &it.definition.limits);
            let of_categories = state.categories("").flat_map(|it| &it.definition.limits);
            state.scope_view(&id, at).is_some()
                || !holds::own(state, &id, at).is_empty()
                || of_events.chain(of_categories).any(names_key)
        }
    }
}

fn not_found(detail: String) -> ProblemDetails {
    ProblemDetails::new(ErrorCode::UnknownPool, detail).with_field("id")
}
