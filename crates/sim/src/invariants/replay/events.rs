//! No job starts beyond its event's `max`, while that event is paused, on a worker that is dedicated to
//! other events, or after it was replaced (S182–S186).

use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::outcome::JobStatus;

use super::readings::Step;

pub(super) fn check(step: &Step, state: &ClusterState) -> Result<(), String> {
    let at = step.applied.at;
    for moved in &step.applied.moves {
        let (JobStatus::Starting { worker, .. }, Some(job)) =
            (&moved.status, state.job(&moved.job))
        else {
            continue;
        };
        let (id, event) = (&moved.job, job.spec.event.as_deref().unwrap_or_default());
        let held = state.held_by(worker.as_deref().unwrap_or_default());
        let running = held
            .filter(|other| other.spec.event == job.spec.event)
            .count();
        if state
            .event_max(event)
            .is_some_and(|max| running > max as usize)
        {
            return Err(format!("{id} is one of {running} running jobs of {event}"));
        }
        // A pause that began in this entry may have followed the start.
        let pause = state.pause(&format!("event:{event}"), at);
        if pause.is_some_and(|pause| pause.since < at) {
            return Err(format!("{id} started while {event} was paused"));
        }
        let filter = state.worker_events(worker.as_deref().unwrap_or_default());
        if !filter.is_empty() && !filter.contains(&event.into()) {
            return Err(format!("{id} started on a server for {filter:?}"));
        }
        let successor = find_attribute!(state.job_attributes(job.number), ReplacedBy);
        let successor = successor.and_then(|link| state.job(&link.id));
        if successor.is_some_and(|successor| successor.job.launched_at < at) {
            return Err(format!("{id} started after it was replaced"));
        }
    }
    Ok(())
}
