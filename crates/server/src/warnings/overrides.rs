//! Why an override, reset or backoff will not do what the operator wants.

use fermata_api::incidents::{ImpactQuery, ImpactView};
use fermata_api::warnings::EditWarning;
use fermata_pool::ClusterState;
use fermata_pool::condition::Cause;
use fermata_pool::id::{ScopeId, is_bucket_name};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::QuotaRate;
use fermata_pool::outlook::Stall;
use fermata_pool::time::Instant;
use fermata_replica::Replica;
use tokio::task::yield_now;

use super::limits::{below_usage, tiny_amount};
use crate::convert::event_condition::has_step_in_node_pool;
use crate::convert::names;
use crate::convert::reasons::message;

/// How many events are searched under one lock of the state.
const EVENTS_PER_STEP: usize = 1_000;

pub(crate) fn warnings(
    state: &ClusterState,
    id: &str,
    impact: &ImpactView,
    proposed: &ImpactQuery,
    at: Instant,
) -> Vec<String> {
    let sets_rate = proposed.count.is_some() || proposed.window_s.is_some();
    let lacks_rate = (sets_rate && impact.in_use && !impact.has_rate).then(|| no_rate(state, id));
    let ineffective = lacks_rate.or_else(|| cannot_help(state, id, proposed, at));
    wrong_id(id, impact)
        .into_iter()
        .chain(first_rate_only(state, id).filter(|_| sets_rate))
        .chain(ineffective)
        .chain(forgotten_count(state, id, proposed, at))
        .chain(low_budget(state, id, impact, proposed))
        .collect()
}

/// An override of an event's pool misses the steps that have pools of their own (S9, S219).
pub(crate) async fn missed_steps(replica: &Replica, id: &str) -> Option<EditWarning> {
    let event = ScopeId::parse(id)?.event()?;
    let mut after = Box::<str>::default();
    loop {
        let (last, has_step) = replica.read(|state| {
            let mut last = None;
            let has_step = state.events(&after).take(EVENTS_PER_STEP).any(|it| {
                last = Some(&it.definition.id);
                has_step_in_node_pool(state, it.definition, event)
            });
            Some((last?.clone(), has_step))
        })?;
        if has_step {
            let message = format!(
                "this override does not apply when \"{event}\" runs as a step of workflow \"{last}\"; to stop \
                 all its jobs, use `fermata pause {id}`, and to limit them, `fermata event set {event} --max N`"
            );
            return Some(EditWarning::new("misses_steps", message));
        }
        after = last;
        yield_now().await;
    }
}

fn no_rate(state: &ClusterState, id: &str) -> String {
    let event = ScopeId::parse(id).and_then(|scope| state.event(scope.event()?));
    let scopes = event.map_or_else(Vec::new, |event| state.scopes_of_event(event.definition));
    let buckets = scopes.iter().map(|(name, _)| name.as_str());
    let buckets = Vec::from_iter(buckets.filter(|name| is_bucket_name(name))).join(" or ");
    let other = if buckets.is_empty() {
        "its amount"
    } else {
        &buckets
    };
    format!("{id} has no rate, so a count or window has no effect; override {other}")
}

/// A fixed window that gets a shorter length ends early, and nothing remembers its count afterwards.
fn forgotten_count(
    state: &ClusterState,
    id: &str,
    proposed: &ImpactQuery,
    at: Instant,
) -> Option<String> {
    let usage = state.window_usage(id, at)?;
    let (own_s, new_s) = (usage.rate.window_s, proposed.window_s?);
    (usage.rate.style == Style::Fixed && usage.count > 0 && new_s < u64::from(own_s)).then(|| {
        format!(
            "a length of {new_s} s ends the open window of {own_s} s early and discards its count of {}, \
             so the full rate is available when this override ends; to keep the window, override only the count",
            usage.count
        )
    })
}

fn first_rate_only(state: &ClusterState, id: &str) -> Option<String> {
    let quota = state.quota_of_pool(id)?;
    let [first, others @ ..] = &quota.rates[..] else {
        return None;
    };
    let others = Vec::from_iter(others.iter().map(QuotaRate::name)).join(" or ");
    (!others.is_empty()).then(|| {
        format!(
            "this changes {}, not {others}; to choose the rate, override quota \"{}\" by its name",
            first.name(),
            quota.name
        )
    })
}

fn low_budget(
    state: &ClusterState,
    id: &str,
    impact: &ImpactView,
    proposed: &ImpactQuery,
) -> Option<String> {
    let (rate, count, limit) = (
        state.quota_rate_of(id)?,
        proposed.count?,
        names::limit(state, id),
    );
    let warning = below_usage(&limit, rate, impact.used.unwrap_or(0), count);
    Some(
        warning
            .or_else(|| tiny_amount(&limit, rate, count))?
            .message,
    )
}

fn wrong_id(id: &str, impact: &ImpactView) -> Option<String> {
    Some(match (impact.in_use, &impact.suggestion) {
        (true, None) => return None,
        (true, Some(other)) => format!("new jobs of this event use {other}, not {id}"),
        (false, None) => format!("no job or event uses {id}; see the list of pools"),
        (false, Some(other)) => format!("no job or event uses {id}; did you mean {other}?"),
    })
}

/// Compares the override with what the next job waits for. One that only tightens a limit is not
/// meant to help.
fn cannot_help(
    state: &ClusterState,
    id: &str,
    proposed: &ImpactQuery,
    at: Instant,
) -> Option<String> {
    let reason = state.reasons(id, None, at).into_iter().next()?;
    let Cause::Stalled(stall) = &reason.cause else {
        return None;
    };
    let is_here = reason.scope == id;
    if let (Stall::Rate { cost, .. }, Some(count)) = (stall, proposed.count)
        && is_here
        && (1..*cost).contains(&count)
    {
        return Some(format!(
            "the next job costs {cost}, so a count of {count} blocks it and the jobs behind it"
        ));
    }
    let sets_rate = proposed.count.is_some() || proposed.window_s.is_some();
    let addresses_it = match stall {
        // The new override replaces the one that blocks, but lifts no pause.
        Stall::Paused { by } => is_here && state.pause(by, at).is_none(),
        Stall::Rate { .. } => is_here && sets_rate,
        Stall::Slot => proposed.amount.is_some(),
        _ => false,
    };
    (!addresses_it && loosens(state, id, proposed, at)).then(|| {
        let why = message(state, &reason);
        format!("this override starts no waiting job: {why}")
    })
}

/// Whether the override offers more slots than are in use, or a higher rate than the pool's own.
/// Neither depends on the current override, so the answer is the same once this one is in effect.
fn loosens(state: &ClusterState, id: &str, proposed: &ImpactQuery, at: Instant) -> bool {
    let Some(view) = state.pool(id, at).filter(|it| it.waiting > 0) else {
        return is_bucket_name(id) && proposed.count.is_some_and(|count| count > 0);
    };
    let more_slots = proposed
        .amount
        .is_some_and(|amount| amount > u64::from(view.running));
    let more_starts = state.pool_rate(id).is_some_and(|rate| {
        let own_s = u64::from(rate.window_s);
        let count = u128::from(proposed.count.unwrap_or(rate.count));
        let window_s = u128::from(proposed.window_s.unwrap_or(own_s));
        count * u128::from(own_s) > u128::from(rate.count) * window_s
    });
    proposed.amount != Some(0) && proposed.count != Some(0) && (more_slots || more_starts)
}
