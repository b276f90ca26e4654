//! Warnings about the definition of an event.

use fermata_ids::amount::plural;
use fermata_pool::ClusterState;
use fermata_pool::command::Event;
use fermata_pool::limits::{Limit, LimitKind};

use super::limits::NAMED_MAX;
use super::triggers;
use crate::convert::event_condition::{step_event, step_will_fail};

pub(crate) fn warnings(state: &ClusterState, event: &Event) -> Vec<String> {
    [
        replaced_limits(state, event),
        triggers::warnings(state, event),
        unavailable_steps(state, event),
    ]
    .concat()
}

/// Jobs copy their targets when they are submitted, so correcting a misspelt one frees none of them.
/// `new` is not stored yet.
pub(crate) fn backlog_keeps_targets(state: &ClusterState, new: &Event) -> Option<String> {
    let (id, old) = (&new.id, &state.event(&new.id)?.definition.targets);
    let queued = (*old != new.targets).then(|| state.event_queued(id))?;
    (queued > 0).then(|| {
        format!(
            "the new targets do not apply to {} from before this edit; to move those, run \
             `fermata job cancel --event {id}`, and rerun them or submit them again",
            plural(queued, "queued job")
        )
    })
}

/// Names the steps that the cluster could not submit now (S207).
fn unavailable_steps(state: &ClusterState, event: &Event) -> Vec<String> {
    let nodes = state
        .event_graph(&event.id)
        .map_or(&[][..], |_| &event.nodes);
    let warnings = nodes.iter().filter_map(|node| {
        let id = node.event.as_deref()?;
        Some(step_will_fail(&node.id, id, step_event(state, id).err()?))
    });
    warnings.take(NAMED_MAX).collect()
}

/// Names each `job` limit whose amount or rate a quota replaces (S80).
fn replaced_limits(state: &ClusterState, event: &Event) -> Vec<String> {
    let own_pool = state.scopes_of_event(event).into_iter().next();
    let quota = own_pool.and_then(|(id, _)| state.quota_of_pool(&id));
    let mut warnings = Vec::new();
    if let Some(quota) = quota {
        let (amount, rate) = job_limit(&event.limits);
        let name = &quota.name;
        if amount > 0 {
            warnings.push(format!(
                "the job limit's amount of {amount} is ignored, because quota \"{name}\" replaces it; \
                 to limit this event's running jobs, set the event's max to {amount}"
            ));
        }
        if rate > 0 {
            warnings.push(format!(
                "the job limit's rate of {rate} is ignored, because quota \"{name}\" replaces it; \
                 a `rate` limit and the event's max apply on top of the quota"
            ));
        }
    }
    let of_nodes = event.nodes.iter().filter_map(|node| {
        let quota = node.limits.iter().find_map(Limit::quota_name)?;
        (job_limit(&node.limits) != (0, 0)).then(|| {
            format!(
                "the job limit of node \"{}\" is ignored, because quota \"{quota}\" replaces it; \
                 the max of the node's event applies on top of the quota",
                node.id
            )
        })
    });
    warnings.extend(of_nodes.take(NAMED_MAX));
    warnings
}

/// The amount and rate of the first enabled `job` limit; 0 means unlimited.
fn job_limit(limits: &[Limit]) -> (u64, u64) {
    let found = limits.iter().find_map(|limit| match &limit.kind {
        LimitKind::Job(job) if limit.enabled => Some((job.amount, job.rate)),
        _ => None,
    });
    found.unwrap_or_default()
}
