//! Sums up the status and flow of a pool (S105, S163).

use std::collections::BTreeSet;

use fermata_api::condition::{Condition, ConditionState, Reason, Severity};
use fermata_api::flow::{Drain, Flow, PoolStatus};
use fermata_api::pools;
use fermata_api::time::Timestamp;
use fermata_pool::ClusterState;
use fermata_pool::condition::Cause;
use fermata_pool::id::{QuotaWindow, ScopeId};
use fermata_pool::outlook;
use fermata_pool::time::{Calendar, Instant};

use super::to_api::time;
use super::visibility::Visibility;
use super::{full_queue, pauses, reasons};

/// The events that a pool names.
const EVENTS_MAX: usize = 16;

/// The one-word `status` and `status_detail`, and the `condition` that supersedes them.
type Status = (Option<PoolStatus>, Option<String>, Option<Condition>);

/// The status of a pool or bucket, or of one tenant of a quota's pool.
pub(crate) fn status(
    state: &ClusterState,
    id: &str,
    tenant: Option<&str>,
    visibility: &Visibility,
    at: Instant,
) -> Status {
    let (mut status, mut details, mut found) = (PoolStatus::Ok, Vec::new(), Vec::new());
    for (position, reason) in state.reasons(id, tenant, at).iter().enumerate() {
        let (mut word, mut shown) = reasons::convert(state, reason, visibility);

        let is_one_tenants = tenant.is_none()
            && reason.scope != id
            && QuotaWindow::parse(&reason.scope).is_some_and(|it| it.tenant.is_some());
        let holds_next_job = position == 0
            && matches!(reason.cause, Cause::Stalled(_))
            && (!is_one_tenants || state.stall(id, at).is_some());
        if !holds_next_job && !visibility.sees_scope(state, &reason.scope) {
            continue;
        }
        // The quota still serves its other tenants.
        if is_one_tenants && shown.state != ConditionState::Blocked {
            (word, shown.state) = if holds_next_job {
                (word.max(PoolStatus::Throttled), ConditionState::Waiting)
            } else {
                (PoolStatus::Ok, ConditionState::AtLimit)
            };
            shown.severity = Severity::Info;
        }
        // A shared pool also still serves its other events.
        let is_one_events = reason.scope != id && pauses::event_of(&reason.scope).is_some();
        if is_one_events && shown.state == ConditionState::Paused {
            (word, shown.state) = (PoolStatus::Throttled, ConditionState::Waiting);
            shown.severity = Severity::Info;
        }
        // The `status` field has room for one reason, and gets the first that holds up work.
        if status >= PoolStatus::Failing {
            status = status.min(word);
        }
        details.extend((word != PoolStatus::Ok).then(|| shown.message.clone()));
        found.push(shown);
    }
    found.extend(full_queue::reason(state, id, visibility));
    if found.iter().any(is_stopped) {
        status = PoolStatus::Paused;
    }
    (
        Some(status),
        (!details.is_empty()).then(|| details.join("; ")),
        Some(summarize(found)),
    )
}

fn is_stopped(reason: &Reason) -> bool {
    reason.state == ConditionState::Paused && reason.code != "backoff"
}

/// Orders the reasons, and labels those that a status must show, so that none hides another.
pub(super) fn summarize(mut reasons: Vec<Reason>) -> Condition {
    let mut condition = Condition::default();
    reasons.sort_by_key(|reason| (reason.severity, reason.state));
    if let Some(first) = reasons.first() {
        (condition.state, condition.severity) = (first.state, first.severity);
    }
    // An operator must see that work is stopped on purpose, whatever else is wrong.
    if let Some(position) = reasons.iter().position(is_stopped) {
        reasons[..=position].rotate_right(1);
        condition.state = ConditionState::Paused;
    }
    let mut labels = BTreeSet::new();
    for reason in &mut reasons {
        let label = reason.label.take().unwrap_or_else(|| label(reason));
        let is_notable = labels.is_empty()
            || reason.severity < Severity::Info
            || reason.state == ConditionState::Paused;
        reason.label = (is_notable && labels.insert(label.clone())).then_some(label);
    }
    condition.reasons = reasons;
    condition
}

/// The state, unless a more exact word exists.
fn label(reason: &Reason) -> String {
    match (reason.code.as_str(), reason.state) {
        ("backoff", ConditionState::Paused) => "backing_off".to_owned(),
        (reasons::NO_WORKER, _) => "no_worker".to_owned(),
        ("failures", ConditionState::Ok) => "failed_permits".to_owned(),
        (code @ (full_queue::CODE | "disabled" | "cannot_notify"), _) => code.to_owned(),
        (_, state) => {
            let name = serde_json::json!(state);
            name.as_str().unwrap_or_default().to_owned()
        }
    }
}

/// Adds the status, the recent failures and the events.
pub(super) fn add_status(
    state: &ClusterState,
    visibility: &Visibility,
    at: Instant,
    shown: &mut pools::Pool,
) {
    (shown.status, shown.status_detail, shown.condition) =
        status(state, &shown.id, None, visibility, at);
    shown.recent_failures = state.recent_failures(&shown.id, at);
    let (events, has_more) = state.events_in(&shown.id, EVENTS_MAX);
    shown.events = events.into_iter().map(str::to_owned).collect();
    shown.events.retain(|id| visibility.sees_event(state, id));
    shown.more_events = has_more;
}

/// Says why a backlog has no time to drain, if its jobs disagree on their limits.
pub(super) fn add_disagreement(state: &ClusterState, at: Instant, shown: &mut pools::Pool) {
    if !state.backlog_has_mixed_limits(&shown.id) {
        return;
    }
    let view = state.scope_view(&shown.id, at);
    let differences = view.iter().flat_map(|view| &view.differences);
    let named = differences.map(|it| format!("{} ({} versus {})", it.what, it.ours, it.theirs));
    let mut what = Vec::from_iter(named).join(" and ");
    if what.is_empty() {
        // Another pool's settings may be another owner's (S113).
        "their rate buckets".clone_into(&mut what);
    }
    let mut reason = Reason::default();
    (reason.code, reason.message) = (
        "mixed_limits".to_owned(),
        format!("jobs disagree on {what}"),
    );
    let earlier = shown.status_detail.take().map(|detail| detail + "; ");
    shown.status_detail = Some(earlier.unwrap_or_default() + &reason.message);
    shown.condition.get_or_insert_default().reasons.push(reason);
}

/// A pool of which only recent failures are left.
pub(crate) fn failed_pool(state: &ClusterState, id: &str, at: Instant) -> Option<pools::Pool> {
    let mut shown = pools::Pool::default();
    id.clone_into(&mut shown.id);
    add_status(state, &Visibility::ALL, at, &mut shown);
    (shown.recent_failures > 0).then_some(shown)
}

/// `None` for a quiet pool, and for the pool of a single job.
pub(crate) fn flow(
    state: &ClusterState,
    id: &str,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<Flow> {
    if matches!(ScopeId::parse(id), Some(ScopeId::Job(_))) {
        return None;
    }
    let flow = state.flow(id, at, calendar)?;
    let mut shown = Flow::default();
    shown.arrivals_per_s = three_digits(flow.arrivals_per_s);
    shown.starts_per_s = three_digits(flow.starts_per_s);
    shown.drain = flow.drain.map(|drain| match drain {
        outlook::Drain::At(_) => Drain::Draining,
        outlook::Drain::Never => Drain::NotDraining,
        _ => Drain::Unknown,
    });
    if let Some(outlook::Drain::At(at)) = flow.drain {
        shown.drains_at = Some(whole_second(at));
    }
    (shown != Flow::default()).then_some(shown)
}

/// Rounds an estimate up, which also spares the stream an event for each tiny change.
pub(super) fn whole_second(at: Instant) -> Timestamp {
    time(at.plus_us((-at.us()).rem_euclid(1_000_000)))
}

fn three_digits(rate: f64) -> f64 {
    let rounded = format!("{rate:.2e}").parse::<f64>().ok();
    rounded.filter(|it| it.is_finite()).unwrap_or(0.0)
}
