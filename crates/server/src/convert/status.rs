//! The one place that decides a pool's status and words its reason (S105).

use fermata_api::flow::{Drain, Flow, PoolStatus};
use fermata_api::pools;
use fermata_api::time::Timestamp;
use fermata_pool::Pool;
use fermata_pool::id::{QuotaWindow, ScopeId};
use fermata_pool::outlook::{self, Stall};
use fermata_pool::time::{Calendar, Instant};

use super::named_quotas::{WindowLabel, further_windows};
use super::names;
use super::to_api::time;

/// The events that a pool names.
const EVENTS_MAX: usize = 16;

/// The status of a pool or bucket, and the reason unless it is `ok`.
pub(crate) fn status(state: &Pool, id: &str, at: Instant) -> (PoolStatus, Option<String>) {
    let (status, reason) = status_of_work(state, id, at);
    let warnings = denial_warning(state, id, at)
        .into_iter()
        .chain(tenant_warning(state, id));
    let reasons = Vec::from_iter(reason.into_iter().chain(warnings));
    match status {
        _ if reasons.is_empty() => (status, None),
        PoolStatus::Ok => (PoolStatus::AtLimit, Some(reasons.join("; "))),
        _ => (status, Some(reasons.join("; "))),
    }
}

/// A tenant at its own limit uses up none of the quota's rates, so nothing else would show it.
fn denial_warning(state: &Pool, id: &str, at: Instant) -> Option<String> {
    match state.recent_denials(&state.quota_of_pool(id)?.name, at) {
        0 => None,
        1 => Some("1 request was denied in the last minute".to_owned()),
        denied => Some(format!("{denied} requests were denied in the last minute")),
    }
}

fn tenant_warning(state: &Pool, id: &str) -> Option<String> {
    let quota = state
        .quota_of_pool(id)
        .filter(|quota| quota.tenant_rates().next().is_some())?;
    let memory = state.tenant_memory(&quota.name)?;
    if memory.is_full() {
        return Some(
            "tenants have filled their memory, so some are rejected; raise the memory budget"
                .to_owned(),
        );
    }
    let percent = memory.used_bytes * 100 / memory.limit_bytes;
    memory
        .is_nearly_full()
        .then(|| format!("tenants use {percent}% of their memory; raise the memory budget"))
}

fn status_of_work(state: &Pool, id: &str, at: Instant) -> (PoolStatus, Option<String>) {
    let failing = match state.recent_failures_under(id, at) {
        0 => None,
        1 => Some("1 job failed in the last 24 hours".to_owned()),
        jobs => Some(format!("{jobs} jobs failed in the last 24 hours")),
    };
    let further = || further_windows(state, id);
    let stall = state
        .stall(id, at)
        .or_else(|| further().find_map(|window| state.stall(&window, at)));
    let is_used_up = |window: &String| {
        state
            .window_usage(window, at)
            .is_some_and(|usage| usage.remaining == 0)
    };
    let used_up = || {
        let window = [id.to_owned()]
            .into_iter()
            .chain(further())
            .find(is_used_up)?;
        let rate = state
            .quota_rate_of(&window)
            .map_or("the rate".to_owned(), |_| name(state, &window));
        Some(format!("{rate} is used up"))
    };
    let (status, why) = match stall.map(|stall| describe(state, &stall)) {
        Some((status, why)) => (status, Some(why)),
        None if failing.is_some() => (PoolStatus::Failing, used_up()),
        None => used_up().map_or((PoolStatus::Ok, None), |why| {
            (PoolStatus::AtLimit, Some(why))
        }),
    };
    let reasons = why.into_iter().chain(failing);
    (
        status,
        reasons.reduce(|why, failing| format!("{why}; {failing}")),
    )
}

/// Names no job or tenant, since those may be another owner's (S113).
pub(crate) fn describe(state: &Pool, stall: &Stall) -> (PoolStatus, String) {
    match stall {
        // The quota still serves its other tenants.
        Stall::Paused { by } | Stall::BackingOff { by } if is_tenant_window(by) => (
            PoolStatus::Throttled,
            "the next job's tenant is paused".to_owned(),
        ),
        Stall::Paused { by } => {
            let why = format!(
                "an override of {} allows no starts",
                names::owner(state, by)
            );
            (PoolStatus::Paused, why)
        }
        Stall::BackingOff { by } => (
            PoolStatus::BackingOff,
            format!("{} is in a backoff", names::owner(state, by)),
        ),
        Stall::Rate {
            window,
            unit,
            cost,
            left,
            capacity,
        } => {
            let limit = state
                .quota_rate_of(window)
                .map_or("the rate limit of ", |_| "");
            let (window, unit) = (name(state, window), unit.as_deref().unwrap_or("units"));
            let needs = format!("the next job needs {cost} {unit} of {window}");
            if cost > capacity {
                let why = format!("{needs}, which never has more than {capacity}");
                (PoolStatus::Blocked, why)
            } else if *cost > 1 && left < cost {
                let why = format!("{needs}, which has {left} left");
                (PoolStatus::Throttled, why)
            } else {
                let why = format!("jobs wait for {limit}{window}");
                (PoolStatus::Throttled, why)
            }
        }
        Stall::Slowed { by } => (PoolStatus::Throttled, slowed(state, by)),
        Stall::TooHeavy { weight } => (
            PoolStatus::Blocked,
            format!("the next job's weight of {weight} exceeds the capacity of every server"),
        ),
        Stall::NoServer => (
            PoolStatus::NoServer,
            "no server that could run the next job is available".to_owned(),
        ),
        Stall::BusyServers => (PoolStatus::Saturated, "the servers are full".to_owned()),
        Stall::ParentSlot { pool } => (
            PoolStatus::Saturated,
            format!("all slots of {} are taken", names::owner(state, pool)),
        ),
        Stall::TenantSlot => (
            PoolStatus::Saturated,
            "all slots of the next job's tenant are taken".to_owned(),
        ),
        _ => (PoolStatus::Saturated, "all slots are taken".to_owned()),
    }
}

pub(crate) fn slowed(state: &Pool, pool: &str) -> String {
    format!(
        "{} spaces out its starts to stay within its vendor's limit",
        names::owner(state, pool)
    )
}

/// The pool or bucket that a stall names.
pub(crate) fn scope_of(stall: &Stall) -> Option<&str> {
    match stall {
        Stall::Paused { by } | Stall::BackingOff { by } | Stall::Slowed { by } => Some(by),
        Stall::Rate { window, .. } => Some(window),
        _ => None,
    }
}

fn is_tenant_window(window: &str) -> bool {
    QuotaWindow::parse(window).is_some_and(|window| window.tenant.is_some())
}

fn is_parent_window(state: &Pool, window: &str) -> bool {
    WindowLabel::of(state, window)
        .quota
        .is_some_and(|quota| state.quota_children(&quota).next().is_some())
}

fn name(state: &Pool, window: &str) -> String {
    match state.quota_rate_of(window) {
        _ if is_tenant_window(window) => "its tenant's rate".to_owned(),
        Some(rate) if is_parent_window(state, window) => format!(
            "the rate {} of {}",
            rate.name(),
            names::owner(state, window)
        ),
        Some(rate) => format!("the rate {}", rate.name()),
        None => window.to_owned(),
    }
}

/// Adds the status, the recent failures and the events.
pub(super) fn add_status(state: &Pool, at: Instant, shown: &mut pools::Pool) {
    let (status, detail) = status(state, &shown.id, at);
    (shown.status, shown.status_detail) = (Some(status), detail);
    shown.recent_failures = state.recent_failures(&shown.id, at);
    let (events, has_more) = state.events_in(&shown.id, EVENTS_MAX);
    shown.events = events.into_iter().map(str::to_owned).collect();
    shown.more_events = has_more;
}

/// Says why a backlog has no time to drain, if its jobs disagree on their limits.
pub(super) fn add_disagreement(state: &Pool, at: Instant, shown: &mut pools::Pool) {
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
    let reason = shown.status_detail.take();
    let reason = reason.map_or_else(String::new, |it| format!("{it}; "));
    shown.status_detail = Some(format!("{reason}jobs disagree on {what}"));
}

/// A pool of which only recent failures are left.
pub(crate) fn failed_pool(state: &Pool, id: &str, at: Instant) -> Option<pools::Pool> {
    let mut shown = pools::Pool::default();
    id.clone_into(&mut shown.id);
    add_status(state, at, &mut shown);
    (shown.recent_failures > 0).then_some(shown)
}

/// `None` for a quiet pool, and for the pool of a single job.
pub(crate) fn flow(
    state: &Pool,
    id: &str,
    (at, calendar): (Instant, Calendar<'_>),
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
