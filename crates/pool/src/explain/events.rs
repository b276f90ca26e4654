//! Collects what holds up the jobs of one event (S214).

use alloc::vec::Vec;

use crate::explain::reason::StatusReason;
use crate::explain::stall::Stalls;
use crate::model::id::{QuotaWindow, ScopeId};
use crate::model::time::Instant;
use crate::query::QueryView;

/// How many of an event's queues are read.
const QUEUES_MAX: usize = 8;

/// See `ClusterState::event_reasons`. `scopes` are the IDs of the event's pool and buckets.
pub(super) fn event_reasons<'s>(
    query: QueryView<'_>,
    event: &str,
    scopes: impl Iterator<Item = &'s str>,
    at: Instant,
) -> Vec<StatusReason> {
    let (gates, stalls) = (query.gates, Stalls::new(query));
    let mut reasons = Vec::from_iter(stalls.pause_reason(&ScopeId::Event(event).name(), at));
    let tenant = gates.definitions.event_triggers(event).tenant;
    let numbers = scopes.filter_map(|id| gates.windows.number(id));
    for scope in numbers.flat_map(|number| gates.definitions.lineage(number)) {
        reasons.extend(stalls.suspensions(scope, at));
        if let Some((stored, tenant)) = gates.definitions.quota_at(scope).zip(tenant) {
            let id = QuotaWindow::whole_tenant(&stored.quota.name, tenant);
            reasons.extend(stalls.pause_reason(&id, at));
        }
    }
    let name = event.into();
    let queues = query.waiters.queues_of_event(&name).take(QUEUES_MAX);
    let heads = queues.filter_map(|queue| gates.applicant(query.waiters_view().head_of(queue)?.0));
    // A queue of format 5 may begin with another event's job.
    for head in heads.filter(|head| head.interned.event.as_ref() == Some(&name)) {
        let pool = query.scope_name(head.pool).unwrap_or_default();
        reasons.extend(stalls.stall_at(pool, head.number(), stalls.gate_of_head(&head), at));
        reasons.extend(stalls.missing_worker(&head, pool));
    }
    reasons
}
