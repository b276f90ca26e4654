//! Says what a job waits for, and whether it can start before its queue timeout.

use fermata_api::jobs::JobState;
use fermata_api::watches::WaitCause;
use fermata_api::why::{Explanation, GateDetail, GateStatus};
use fermata_ids::amount::with_unit;
use fermata_pool::time::Instant;

use super::estimates::Amounts;
use super::to_api::time;

/// Running work may settle at any moment, and make room long before the period ends.
pub(crate) const SETTLEMENT_DELAY_MS: u64 = 2_000;

/// One line about a queued job, from an explanation that its reader may see.
pub(crate) fn summary(why: &Explanation) -> Option<String> {
    if why.state != JobState::Queued {
        return None;
    }
    // The cause already describes a closed rate, a pause or an event's `max`, but never a full pool.
    let is_unnamed = |gate: &&GateStatus| why.cause.is_none() || is_full_pool(gate);
    let closed = why.gates.iter().filter(|gate| !gate.open);
    let mut parts = Vec::from_iter(closed.filter(is_unnamed).map(closed_gate));
    parts.extend(why.cause.iter().map(|cause| cause.message.clone()));
    let ahead = why.position.filter(|position| *position > 0);
    parts.extend(ahead.map(|count| format!("jobs ahead of it: {count}")));
    if parts.is_empty() {
        return Some("other jobs go first".to_owned());
    }
    Some(parts.join("; "))
}

fn is_full_pool(gate: &GateStatus) -> bool {
    let GateDetail::Slot {
        running, amount, ..
    } = gate.what
    else {
        return false;
    };
    gate.event.is_none() && amount.is_some_and(|amount| running >= amount)
}

fn closed_gate(gate: &GateStatus) -> String {
    const HOLDERS_MAX: usize = 3;
    match &gate.what {
        GateDetail::Slot {
            running,
            amount,
            holders,
            ..
        } => {
            let slot = match (&gate.name, &gate.tenant) {
                (Some(name), _) => name.clone(),
                (None, Some(tenant)) => format!("slot of tenant {tenant:?}"),
                (None, None) => "slot".to_owned(),
            };
            let of = amount.map_or_default(|amount| format!(" of {amount}"));
            let held_by = match &holders[..holders.len().min(HOLDERS_MAX)] {
                [] => String::new(),
                first => format!(", held by {}", first.join(", ")),
            };
            format!("no {slot} is free ({running}{of} in use{held_by})")
        }
        GateDetail::Rate { .. } => format!("{} has no room", rate_name(gate)),
        GateDetail::Server { .. } => "no worker has room".to_owned(),
        _ => "a gate is closed".to_owned(),
    }
}

/// The cause has no message if the job may start in time, and waits for no settlement.
pub(crate) fn cause(why: &Explanation, cost_max: &Amounts, at: Instant) -> WaitCause {
    let mut cause = WaitCause::default();
    cause.id.clone_from(&why.id);
    let Some(timeout) = why.times_out_at else {
        return cause;
    };
    let closed = || why.gates.iter().filter(|gate| !gate.open);
    let certain = closed().filter(|gate| !gate.awaits_settlement);
    let last = certain.max_by_key(|gate| gate.opens_at);
    if let Some(gate) = last
        && let Some(opens_at) = gate.opens_at.filter(|opens_at| *opens_at > timeout)
    {
        let obstacle = obstacle(why, gate);
        let mut message = format!("{obstacle} until {opens_at}, which is after the timeout");
        if let Some(worst) = excessive_worst_case(gate, cost_max) {
            message += &format!("; the call's worst case of {worst} exceeds what is left");
            cause.cost_max_too_high = true;
        }
        cause.retry_after_ms = u64::try_from(opens_at.unix_ms() - time(at).unix_ms()).ok();
        (cause.message, cause.times_out) = (Some(message), true);
    } else if let Some(gate) = closed().find(|gate| gate.awaits_settlement) {
        let rate = rate_name(gate);
        cause.message = Some(format!(
            "running calls have reserved the rest of {rate}, and did not end in time"
        ));
        cause.retry_after_ms = Some(SETTLEMENT_DELAY_MS);
    }
    cause
}

fn obstacle(why: &Explanation, gate: &GateStatus) -> String {
    let is_closed_rate = |it: &&GateStatus| !it.open && matches!(it.what, GateDetail::Rate { .. });
    // With several closed rates, the cause may be about one that opens in time.
    match &why.cause {
        Some(cause) if why.gates.iter().filter(is_closed_rate).count() == 1 => {
            format!("{}; the call cannot start", cause.message)
        }
        _ if gate.backoff_until == gate.opens_at => format!("{} backs off", rate_name(gate)),
        _ => format!("{} has no room", rate_name(gate)),
    }
}

/// The job's `cost_max` in words, if that is why a budget with units left blocks it.
fn excessive_worst_case(gate: &GateStatus, cost_max: &Amounts) -> Option<String> {
    let GateDetail::Rate { max, window, .. } = &gate.what else {
        return None;
    };
    let has_rest = window.as_ref().map_or(0, |it| it.count) < *max;
    let unit = gate.unit.as_ref()?;
    let worst = *cost_max.get(unit)?;
    let is_cause = gate.period.is_some() && has_rest && gate.backoff_until.is_none() && worst > 0;
    is_cause.then(|| with_unit(unit, worst))
}

/// Only the rates of quotas have names.
fn rate_name(gate: &GateStatus) -> &str {
    gate.name.as_deref().unwrap_or("the rate")
}
