//! Converts the state of an event: its gate and its last results (S182, S185).

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_api::events::{EventDefinition, EventResult, EventResults};
use fermata_api::jobs::JobState;
use fermata_api::why::{GateDetail, GateStatus};
use fermata_ids::amount::plural;
use fermata_pool::id::ScopeId;
use fermata_pool::job::{JobNumber, State};
use fermata_pool::query::JobView;
use fermata_pool::time::Instant;
use fermata_pool::{ClusterState, job};

use super::to_api::time;
use super::visibility::Visibility;
use super::{pauses, rejections, triggers};

/// The code of a reason that is an event's `max`.
pub(super) const MAX_CODE: &str = "event_max";

pub(crate) fn add_status(
    state: &ClusterState,
    id: &str,
    visibility: &Visibility,
    at: Instant,
    shown: &mut EventDefinition,
) {
    shown.running = Some(state.event_running(id).into());
    shown.dedicated = state.is_dedicated(id);
    shown.queued = Some(state.event_queued(id));
    shown.pause = pauses::of_scope(state, &ScopeId::Event(id).name(), visibility, at);
    shown.last_result = recent(state, id, visibility).next().map(result);
    shown.last_success = last_success(state, id, visibility).map(result);
    triggers::add_status(state, id, visibility, shown);
}

pub(crate) fn results(state: &ClusterState, id: &str, visibility: &Visibility) -> EventResults {
    let mut shown = EventResults::default();
    shown.items = recent(state, id, visibility).map(result).collect();
    shown.last_success = last_success(state, id, visibility).map(result);
    shown
}

pub(super) fn last_job<'a>(
    state: &'a ClusterState,
    id: &str,
    visibility: &Visibility,
) -> Option<JobView<'a>> {
    recent(state, id, visibility).next()?.1
}

/// A result, and its job if that is retained.
type ResultWithJob<'a> = (&'a job::EventResult, Option<JobView<'a>>);

/// Newest first.
fn recent<'a>(
    state: &'a ClusterState,
    id: &str,
    visibility: &Visibility,
) -> impl Iterator<Item = ResultWithJob<'a>> + use<'a> {
    let results = visible_results(state, id, visibility).into_iter();
    let jobs = state.result_jobs(id).into_iter();
    let mut numbers = jobs.flat_map(|it| it.recent.iter().rev().copied());
    let newest_first = results.flat_map(|it| it.recent.iter().rev());
    newest_first.map(move |stored| with_job(state, stored, numbers.next()))
}

fn last_success<'a>(
    state: &'a ClusterState,
    id: &str,
    visibility: &Visibility,
) -> Option<ResultWithJob<'a>> {
    let stored = visible_results(state, id, visibility)?
        .last_success
        .as_ref()?;
    let number = state.result_jobs(id).and_then(|it| it.last_success);
    Some(with_job(state, stored, number))
}

fn with_job<'a>(
    state: &'a ClusterState,
    stored: &'a job::EventResult,
    number: Option<JobNumber>,
) -> ResultWithJob<'a> {
    // A result from before format 7 has only the ID, which a later job may have taken.
    let by_id = || {
        let view = state.job(&stored.job)?;
        matches!(&view.job.state, State::Ended(end) if end.at == stored.ended_at).then_some(view)
    };
    (
        stored,
        number.map_or_else(by_id, |it| state.job_by_number(it)),
    )
}

/// A result does not record its job's owner, so a key with `read: "own"` sees none.
fn visible_results<'a>(
    state: &'a ClusterState,
    id: &str,
    visibility: &Visibility,
) -> Option<&'a job::EventResults> {
    state.event_results(id).filter(|_| visibility.is_all())
}

fn result((stored, view): ResultWithJob<'_>) -> EventResult {
    let mut shown = EventResult::default();
    shown.job = view.map_or(&stored.job, |it| &it.job.id).to_string();
    shown.expired = view.is_none();
    (shown.state, shown.code, shown.reason) = match stored.result {
        Ok(code) => (JobState::Complete, Some(code), None),
        Err(why) => (JobState::Aborted, None, Some(rejections::reason(why))),
    };
    shown.started_at = stored.started_at.map(time);
    shown.ended_at = time(stored.ended_at);
    shown.retries = stored.retries;
    shown
}

/// The event's gate, if it has a `max` or a pause. The API shows it as a slot gate.
pub(super) fn gate(state: &ClusterState, event: &str, at: Instant) -> Option<GateStatus> {
    let pause = pauses::of_scope(state, &ScopeId::Event(event).name(), &Visibility::ALL, at);
    let (running, max) = (state.event_running(event), state.event_max(event));
    if pause.is_none() && max.is_none() {
        return None;
    }
    let mut shown = GateStatus::new(GateDetail::Slot {
        running: running.into(),
        amount: max.map(u64::from),
        holders: Vec::new(),
        r#override: None,
    });
    let has_slot = max.is_none_or(|max| running < max);
    shown.open = has_slot && pause.is_none();
    shown.opens_at = pause.as_ref().filter(|_| has_slot).and_then(|it| it.until);
    shown.name = Some(format!("event \"{event}\""));
    (shown.event, shown.pause) = (Some(event.to_owned()), pause);
    Some(shown)
}

/// The reason for an event that is at its `max`.
pub(super) fn max_reason(state: &ClusterState, event: &str) -> Option<Reason> {
    let max = state.event_max(event)?;
    (state.event_running(event) >= max).then(|| {
        let mut shown = Reason::default();
        (shown.code, shown.limit) = (MAX_CODE.to_owned(), Some("max".to_owned()));
        (shown.state, shown.severity) = (ConditionState::Waiting, Severity::Info);
        shown.message = max_message(event, max.into());
        shown
    })
}

pub(super) fn max_message(event: &str, max: u64) -> String {
    format!(
        "event \"{event}\" is at its max of {}",
        plural(max, "running job")
    )
}
