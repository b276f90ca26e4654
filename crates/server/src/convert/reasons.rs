//! Classifies and describes the pool's reasons, after hiding what the reader may not see (S113, S163).
//!
//! The state machine reports reasons as data, and they become text only here. The CLI and the dashboard
//! print that text as it is.

use fermata_api::condition::{self, ConditionState as State, Severity};
use fermata_api::flow::PoolStatus;
use fermata_ids::amount::{number, part, plural, with_unit};
use fermata_pool::ClusterState;
use fermata_pool::condition::{Cause, Reason};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::QuotaRate;
use fermata_pool::outlook::Stall;
use fermata_pool::query::JobRate;
use fermata_pool::scope::Pause;
use fermata_pool::worker::Worker;

use super::to_api::time;
use super::visibility::Visibility;
use super::window_labels::WindowLabel;
use super::{event_status, holdups, names, pauses};

const WORKERS_SEARCHED_MAX: usize = 64;

/// The code of a reason that is the lack of a worker.
pub(super) const NO_WORKER: &str = "no_server";

/// The reason's code, state, severity and one-word `status`.
fn classify(reason: &Reason, is_budget: bool) -> (&'static str, State, Severity, PoolStatus) {
    use PoolStatus::{
        AtLimit, BackingOff, Blocked, Failing, NoServer, Paused, Saturated, Throttled,
    };
    use Severity::{Critical, Info, Warning};
    match &reason.cause {
        Cause::Stalled(stall) => match stall {
            // Without an end, nothing starts until somebody clears the override or resumes.
            Stall::Paused { .. } | Stall::EventPaused { .. } if reason.at.is_none() => {
                ("override", State::Paused, Critical, Paused)
            }
            Stall::Paused { .. } | Stall::EventPaused { .. } => {
                ("override", State::Paused, Warning, Paused)
            }
            Stall::BackingOff { .. } => ("backoff", State::Paused, Warning, BackingOff),
            Stall::Rate { cost, capacity, .. } if cost > capacity => {
                ("oversized", State::Blocked, Critical, Blocked)
            }
            Stall::TooHeavy { .. } => ("oversized", State::Blocked, Critical, Blocked),
            Stall::NoWorker => (NO_WORKER, State::Blocked, Critical, NoServer),
            Stall::Rate { .. } if is_budget => ("rate", State::Waiting, Warning, Throttled),
            Stall::Rate { .. } => ("rate", State::Waiting, Info, Throttled),
            Stall::Slowed { .. } => ("slowed", State::Waiting, Info, Throttled),
            Stall::BusyWorkers => ("servers", State::Waiting, Info, Saturated),
            Stall::EventMax { .. } => (event_status::MAX_CODE, State::Waiting, Info, Saturated),
            _ => ("slots", State::Waiting, Info, Saturated),
        },
        Cause::TooCostly(..) => ("too_costly", State::AtLimit, Warning, PoolStatus::Ok),
        Cause::Spent(..) => ("spent", State::Spent, Critical, AtLimit),
        Cause::RunningOut(usage) if usage.remaining == 0 => {
            ("running_out", State::RunningOut, Warning, AtLimit)
        }
        Cause::RunningOut(_) => ("running_out", State::RunningOut, Warning, PoolStatus::Ok),
        Cause::UsedUp => ("used_up", State::AtLimit, Info, AtLimit),
        Cause::Failing(_) => ("failures", State::Failing, Critical, Failing),
        Cause::FailedPermits(_) => ("failures", State::Ok, Severity::Ok, Failing),
        Cause::Denials(_) => ("denials", State::AtLimit, Info, AtLimit),
        Cause::TenantMemoryFull => ("tenant_memory", State::AtLimit, Critical, AtLimit),
        Cause::TenantMemory(_) => ("tenant_memory", State::RunningOut, Warning, AtLimit),
        Cause::Insufficient(_) if is_budget => ("rate", State::Waiting, Warning, Throttled),
        Cause::Reserved(_) => (holdups::CODE, State::Waiting, Info, Throttled),
        _ => ("rate", State::Waiting, Info, Throttled),
    }
}

/// A reason with the one-word `status` that it stands for.
pub(crate) fn convert(
    cluster_state: &ClusterState,
    reason: &Reason,
    visibility: &Visibility,
) -> (PoolStatus, condition::Reason) {
    let (label, rate) = (
        WindowLabel::of(cluster_state, &reason.scope),
        cluster_state.quota_rate_of(&reason.scope),
    );
    let (code, state, severity, status) = classify(reason, label.period.is_some());
    let mut shown = condition::Reason::default();
    (shown.code, shown.state, shown.severity) = (code.to_owned(), state, severity);
    if let Cause::Failing(count) | Cause::FailedPermits(count) | Cause::Denials(count) =
        reason.cause
    {
        shown.count = Some(count);
    }
    if !visibility.sees_scope(cluster_state, &reason.scope) {
        "the next job waits for a limit that this key may not read".clone_into(&mut shown.message);
        return (status, shown);
    }
    if let Some((id, pause)) = pause_of(cluster_state, reason) {
        return (
            status,
            pauses::reason(cluster_state, id, pause, visibility.is_all()),
        );
    }
    if state == State::Paused {
        shown.scope = Some(reason.scope.clone());
    }
    shown.limit = match &reason.cause {
        Cause::Stalled(
            Stall::Slot | Stall::TenantSlot | Stall::ParentSlot { .. } | Stall::EventMax { .. },
        ) => Some("max".to_owned()),
        Cause::Stalled(Stall::Rate { .. })
        | Cause::Insufficient(_)
        | Cause::Paced(_)
        | Cause::Spent(..)
        | Cause::TooCostly(..)
        | Cause::RunningOut(_)
        | Cause::UsedUp
        | Cause::Reserved(_) => rate.map(QuotaRate::name),
        _ => None,
    };
    (shown.quota, shown.tenant, shown.at) = (label.quota, label.tenant, reason.at.map(time));
    // An estimate moves with every read, and each change is an event of the stream.
    if let (Cause::RunningOut(_), Some(at)) = (&reason.cause, reason.at) {
        shown.at = Some(time(at.plus_us((-at.us()).rem_euclid(60_000_000))));
    }
    shown.message = message(cluster_state, reason);
    let job = reason.job.as_deref().and_then(|id| cluster_state.job(id));
    if let Some(job) = job.filter(|job| visibility.sees_job(cluster_state, job)) {
        shown.job = Some(job.job.id.to_string());
        shown.targets = Vec::from_iter(job.spec.named_targets().iter().map(ToString::to_string));
        shown.message = lacks_worker(reason, &job.job.id, &shown.targets);
        if let Some(event) = job.spec.event.as_ref().filter(|_| visibility.is_all()) {
            let targets = job.spec.named_targets();
            shown.message += &match reason.cause {
                Cause::Stalled(Stall::NoWorker) => idle_workers(cluster_state, event, targets),
                _ => excluded_worker(cluster_state, event, targets).unwrap_or_default(),
            };
        }
    }
    (status, shown)
}

/// Why the online workers do not run an event's job, as a clause to append. A user who sees them idle would
/// expect them to.
pub(crate) fn idle_workers(state: &ClusterState, event: &str, targets: &[Box<str>]) -> String {
    let filtered = || {
        are_all_dedicated_to_others(state, event)
            .then(|| format!("; the online workers do not take event {event:?}"))
    };
    let isolated = || {
        let mut workers = state.workers("").take(WORKERS_SEARCHED_MAX);
        let is_free = |it: &Worker| it.room() > 0 && state.is_isolated(&it.definition.id);
        (targets.is_empty() && workers.any(is_free)).then(|| {
            "; an isolated worker is free, but takes other owners' jobs only through targets"
                .to_owned()
        })
    };
    excluded_worker(state, event, targets)
        .or_else(isolated)
        .or_else(filtered)
        .unwrap_or_default()
}

/// Says so if a worker could run the job now, were its event not dedicated (S218).
fn excluded_worker<'a>(
    state: &'a ClusterState,
    event: &str,
    targets: &[Box<str>],
) -> Option<String> {
    let takes_any = |id| state.worker_events(id).is_empty() && !state.is_isolated(id);
    let is_free = |it: &'a Worker| it.room() > 0 && takes_any(&it.definition.id);
    let is_excluded = targets.is_empty()
        && state.is_dedicated(event)
        && state.workers("").take(WORKERS_SEARCHED_MAX).any(is_free);
    is_excluded.then(|| {
        format!(
            "; a worker without --event is free, but event {event:?} is dedicated to the workers that \
             name it; to let any worker run it, use `fermata event release {event}`"
        )
    })
}

fn are_all_dedicated_to_others(state: &ClusterState, event: &str) -> bool {
    let workers = Vec::from_iter(state.workers("").take(WORKERS_SEARCHED_MAX + 1));
    let mut online = workers.iter().filter(|it| it.online).peekable();
    workers.len() <= WORKERS_SEARCHED_MAX
        && online.peek().is_some()
        && online.all(|worker| {
            let events = state.worker_events(&worker.definition.id);
            !events.is_empty() && events.iter().all(|it| **it != *event)
        })
}

/// The pause that a reason stands for, and its scope. An override of 0 has the same cause, and no pause.
fn pause_of<'a>(state: &'a ClusterState, reason: &'a Reason) -> Option<(&'a str, &'a Pause)> {
    let by = match &reason.cause {
        Cause::Stalled(Stall::Paused { by }) => by,
        Cause::Stalled(Stall::EventPaused { .. }) => &reason.scope,
        _ => return None,
    };
    Some((by, state.pause(by, state.stamp().at)?))
}

/// Such as ` in "eu" or "us"`, and empty without targets.
pub(super) fn in_targets(targets: &[String]) -> String {
    let names = Vec::from_iter(targets.iter().map(|target| format!("{target:?}")));
    if names.is_empty() {
        return String::new();
    }
    format!(" in {}", names.join(" or "))
}

fn lacks_worker(reason: &Reason, job: &str, targets: &[String]) -> String {
    let place = in_targets(targets);
    let lack = match reason.cause {
        Cause::Stalled(Stall::TooHeavy { weight }) => {
            format!("none is large enough for its weight of {weight}")
        }
        Cause::Stalled(Stall::BusyWorkers) => {
            "all are full, or reserved for an earlier job".to_owned()
        }
        _ => "none is available".to_owned(),
    };
    let others = if reason.holds_up_others {
        "; under a job limit, later jobs wait behind it"
    } else {
        ""
    };
    format!("job {job:?} needs a worker{place}, and {lack}{others}")
}

/// Why the sender's own request was denied.
pub(crate) fn denial(state: &ClusterState, reason: &Reason, visibility: &Visibility) -> String {
    let id = &reason.scope;
    match (&reason.cause, reason.at) {
        (Cause::Stalled(Stall::BackingOff { .. }), Some(until)) => format!(
            "{} is backing off until {}",
            names::owner(state, id),
            time(until)
        ),
        (Cause::Reserved(job), _) if visibility.sees_job_id(state, job) => {
            format!("{} is reserved for job \"{job}\"", names::limit(state, id))
        }
        _ => message(state, reason),
    }
}

pub(crate) fn message(state: &ClusterState, reason: &Reason) -> String {
    if let Some((id, pause)) = pause_of(state, reason) {
        return pauses::message(state, id, pause, false);
    }
    let id = &reason.scope;
    let limit = || names::limit(state, id);
    let rate = state.quota_rate_of(id);
    let unit = rate.map_or("units", |rate| &rate.unit);
    match &reason.cause {
        Cause::Stalled(stall) => stalled(state, id, stall),
        Cause::Spent(it, cost) | Cause::TooCostly(it, cost) if it.remaining > 0 => format!(
            "{} has {} left, but a request needed {}",
            limit(),
            part(unit, it.remaining, it.limit),
            number(unit, *cost)
        ),
        Cause::Spent(it, _) => format!("{} is spent: {}", limit(), part(unit, it.used, it.limit)),
        Cause::RunningOut(it) => format!("{} is at {}", limit(), part(unit, it.used, it.limit)),
        Cause::UsedUp if rate.is_none() => "the rate is used up".to_owned(),
        Cause::UsedUp => limit() + " is used up",
        Cause::Failing(jobs) => failed(*jobs, "job"),
        Cause::FailedPermits(jobs) => failed(*jobs, "permit"),
        Cause::Denials(1) => "1 request was denied in the last minute".to_owned(),
        Cause::Denials(count) => format!("{count} requests were denied in the last minute"),
        Cause::TenantMemoryFull => {
            "tenants have filled their share of memory, so new ones are rejected; raise the memory budget"
                .to_owned()
        }
        Cause::TenantMemory(percent) => {
            format!("tenants use {percent}% of their share of memory; raise the memory budget")
        }
        Cause::Insufficient(short) => insufficient_message(state, short, rate),
        Cause::Reserved(_) => limit() + " is reserved for another job",
        Cause::Paced(Some(count)) => {
            let count = with_unit(unit, *count);
            format!("{} is slowed to {count}, because the vendor allows no more", limit())
        }
        _ => limit() + " spreads its starts evenly while tenants compete for it",
    }
}

pub(super) fn failed(count: u64, noun: &str) -> String {
    plural(count, noun) + " failed in the last 24 hours"
}

fn stalled(state: &ClusterState, id: &str, stall: &Stall) -> String {
    let (owner, limit) = (|| names::owner(state, id), || names::limit(state, id));
    let rate = state.quota_rate_of(id);
    let unit = rate.map_or("units", |rate| &rate.unit);
    match *stall {
        Stall::Paused { .. } => format!("an override of {} allows no starts", owner()),
        Stall::EventMax { ref event, max } => event_status::max_message(event, max.into()),
        Stall::BackingOff { .. } => format!("{} is in a backoff", owner()),
        Stall::Rate {
            cost,
            left,
            capacity,
            ..
        } => {
            let needs = format!(
                "the next job needs {} of {}",
                with_unit(unit, cost),
                limit()
            );
            if cost > capacity {
                format!(
                    "{needs}, which never has more than {}",
                    number(unit, capacity)
                )
            } else if cost > 1 && left < cost {
                format!("{needs}, which has {} left", number(unit, left))
            } else {
                format!(
                    "jobs wait for {}{}",
                    rate.map_or("the rate limit of ", |_| ""),
                    limit()
                )
            }
        }
        Stall::Slowed { .. } => {
            owner() + " spaces out its starts to stay within its vendor's limit"
        }
        Stall::TooHeavy { weight } => {
            format!("the next job's weight of {weight} exceeds the capacity of every worker")
        }
        Stall::NoWorker => "no worker is available for the next job".to_owned(),
        Stall::BusyWorkers => "the workers are full".to_owned(),
        _ if owner() == *id => "all slots are taken".to_owned(),
        _ => format!("all slots of {} are taken", owner()),
    }
}

fn insufficient_message(
    state: &ClusterState,
    short: &JobRate,
    defined: Option<&QuotaRate>,
) -> String {
    let (name, rate, unit) = (
        names::owner(state, &short.window),
        short.rate,
        short.unit.as_deref(),
    );
    let per = match (defined.and_then(QuotaRate::period), rate.style) {
        (Some((_, period)), _) => format!("per {}", period.word()),
        (None, Style::Fixed | Style::Sliding) => format!("per {} s", rate.window_s),
        (None, Style::TokenBucket) => format!("per {} s, burst {}", rate.window_s, rate.burst),
    };
    if rate.count == 0 && defined.is_some() {
        return format!("an override of {name} allows no starts");
    }
    if (short.cost, short.remaining) == (1, 0) {
        let all = with_unit(unit.unwrap_or("starts"), rate.count);
        let which = if rate.count == 1 { "its" } else { "all" };
        return format!("{name} has used {which} {all} {per}");
    }
    let all = unit.map_or_else(
        || rate.count.to_string(),
        |unit| with_unit(unit, rate.count),
    );
    let [cost, left, reserve] = [short.cost, short.remaining, short.reserve]
        .map(|count| number(unit.unwrap_or_default(), count));
    let text = format!("the cost is {cost}, but {name} has {left} left of {all} {per}");
    let may_settle = defined.and_then(QuotaRate::period).is_some()
        && state.may_open_on_settlement(&short.window, short.cost, state.stamp().at);
    match short.reserve {
        0 if may_settle => text + "; running work may use less than it reserved",
        0 => text,
        _ => format!("{text}, and a negative priority must leave {reserve}"),
    }
}
