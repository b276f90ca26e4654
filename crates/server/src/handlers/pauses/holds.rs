//! What a resume ends, and what holds the work afterwards.

use fermata_api::condition::{Reason, Severity};
use fermata_pool::ClusterState;
use fermata_pool::condition::Cause;
use fermata_pool::id::QuotaWindow;
use fermata_pool::named_quota::pool_of;
use fermata_pool::time::Instant;

use crate::convert::visibility::Visibility;
use crate::convert::{pauses, reasons};

/// How many pauses are searched for those of a scope's tenants, events and children.
const PAUSES_SEARCHED_MAX: usize = 1_000;
const PAUSES_NAMED_MAX: usize = 10;

/// The holds of a scope that a resume ends.
pub(super) fn own(state: &ClusterState, id: &str, at: Instant) -> Vec<String> {
    let has_no_slots = state.override_of_max(id).and_then(|it| it.amount) == Some(0);
    let holds = [
        state.pause(id, at).map(|_| "pause"),
        state.backoff_until(id, at).map(|_| "backoff"),
        has_no_slots.then_some("override"),
    ];
    holds.into_iter().flatten().map(str::to_owned).collect()
}

/// Whatever else holds some or all work of a scope.
pub(super) fn remaining(state: &ClusterState, id: &str, at: Instant) -> Vec<Reason> {
    let (window, event) = (QuotaWindow::parse(id), pauses::event_of(id));
    let whole = window.filter(QuotaWindow::is_whole_tenant);
    let tenant = whole.as_ref().and_then(|it| it.tenant);
    let mut scopes = vec![whole.map_or_else(|| id.to_owned(), |it| pool_of(&it.quota))];
    if let Some(stored) = event.and_then(|event| state.event(event)) {
        let used = state.scopes_of_event(stored.definition).into_iter();
        scopes.extend(used.map(|(id, _)| id));
    }
    let mut found = Vec::new();
    for scope in &scopes {
        let all = state.reasons(scope, tenant, at).into_iter();
        let holding = all.filter(|it| matches!(it.cause, Cause::Stalled(_) | Cause::Spent(..)));
        // Another event of the same quota does not hold this one.
        let own = holding.filter(|it| {
            event.is_none() || pauses::event_of(&it.scope).is_none_or(|it| Some(it) == event)
        });
        let own = own.map(|it| reasons::convert(state, &it, &Visibility::ALL).1);
        // A backlog that starts again fills its slots and rates, which is no hold.
        found.extend(own.filter(|it| it.severity != Severity::Info));
    }
    let all = state.pauses_after("", at).take(PAUSES_SEARCHED_MAX);
    let inner = all.filter(|(paused, _)| is_part_of(state, paused, id));
    let inner = inner.map(|(id, pause)| pauses::reason(state, id, pause, true));
    found.extend(inner.take(PAUSES_NAMED_MAX));

    let mut distinct = Vec::<Reason>::new();
    for reason in found {
        if distinct.iter().all(|it| it.message != reason.message) {
            distinct.push(reason);
        }
    }
    distinct
}

/// Whether `part` is an event, tenant or descendant whose work passes the scope `id`.
fn is_part_of(state: &ClusterState, part: &str, id: &str) -> bool {
    if let Some(event) = pauses::event_of(part) {
        return uses(state, event, id);
    }
    match QuotaWindow::parse(part) {
        Some(window) => is_within(state, &pool_of(&window.quota), id),
        None => is_within(state, part, id),
    }
}

/// Whether the jobs of an event pass the pool or bucket `id`.
pub(super) fn uses(state: &ClusterState, event: &str, id: &str) -> bool {
    state.event(event).is_some_and(|stored| {
        let scopes = state.scopes_of_event(stored.definition);
        scopes.iter().any(|(scope, _)| is_within(state, scope, id))
    })
}

fn is_within(state: &ClusterState, scope: &str, id: &str) -> bool {
    let quota = state.quota_of_pool(scope).into_iter();
    let mut lineage = quota.flat_map(|quota| state.quota_lineage(&quota.name));
    scope == id || lineage.any(|it| pool_of(&it.name) == id)
}
