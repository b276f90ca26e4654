//! Warnings about an event's schedule and notifications (S198, S202).

use fermata_pool::ClusterState;
use fermata_pool::command::{Event, EventKind};

use crate::convert::event_condition::why_cannot_notify;

pub(super) fn warnings(state: &ClusterState, event: &Event) -> Vec<String> {
    let triggers = state.event_triggers(&event.id);
    let has_schedule = !triggers.schedule.is_empty();
    let is_target = state.notification_state(&event.id).is_some();
    let mut warnings = Vec::from_iter(triggers.notify.and_then(|it| of_target(state, it)));
    if is_target {
        warnings.extend(of_target(state, &event.id));
    }
    if triggers.time_zone.is_some() && !has_schedule {
        warnings.push("time_zone has no effect, because the event has no schedule".to_owned());
    }
    if triggers.owner.is_some() && !has_schedule && !is_target {
        let warning = "owner has no effect yet: it applies only to the jobs that the cluster submits, and \
                       the event has no schedule and is not notified by another";
        warnings.push(warning.to_owned());
    }
    if let Some(owner) = triggers.owner
        && state.keys("").all(|stored| *stored.key.owner != *owner)
    {
        warnings.push(format!(
            "no API key has the owner \"{owner}\", so only admins can cancel the event's scheduled jobs \
             and notifications"
        ));
    }
    warnings
}

/// Why the notifications to an event may not arrive.
fn of_target(state: &ClusterState, id: &str) -> Option<String> {
    if let Some(problem) = why_cannot_notify(state, id) {
        return Some(problem);
    }
    let target = state.event(id)?.definition;
    // The cluster runs a workflow itself, so no worker can take it.
    if target.kind == EventKind::Workflow {
        return None;
    }
    let worker = state.unfiltered_worker_for(target)?;
    let remedy = if target.targets.is_empty() {
        format!("start the worker that sends them with --event {id}")
    } else {
        format!("give \"{id}\" targets that exclude it, or none")
    };
    Some(format!(
        "worker \"{worker}\" has no --event, so it can take the notifications to event \
         \"{id}\" and run its own command instead; {remedy}"
    ))
}
