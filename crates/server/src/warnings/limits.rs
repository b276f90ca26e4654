//! Warnings about single limits, which edits, assignments and overrides share.

use fermata_api::warnings::EditWarning;
use fermata_ids::amount::{MONEY, number, with_unit};
use fermata_pool::ClusterState;
use fermata_pool::condition::{Cause, Measure};
use fermata_pool::ledger::QuotaCredit;
use fermata_pool::named_quota::{QuotaRate, pool_of};
use fermata_pool::outlook::Stall;
use fermata_pool::time::Instant;

use crate::convert::to_api::time;
use crate::convert::{names, reasons};

/// How many overrides, tenants and queued jobs the warnings of an edit name, of each kind.
pub(super) const NAMED_MAX: usize = 10;
/// Ten cents. A smaller budget was probably meant in dollars.
const BUDGET_MICROUSD_MIN: u64 = 100_000;

pub(super) fn tiny_amount(limit: &str, rate: &QuotaRate, count: u64) -> Option<EditWarning> {
    let (_, period) = rate
        .period()
        .filter(|_| *rate.unit == *MONEY && (1..BUDGET_MICROUSD_MIN).contains(&count))?;
    let message = format!(
        "{limit} is only {}; if {count} {MONEY} was meant as dollars, write {count}usd/{}",
        number(MONEY, count),
        period.word()
    );
    Some(EditWarning::new("tiny_amount", message))
}

/// In `5usd/1m,burst=2`, the burst is in millionths of a dollar.
pub(super) fn tiny_burst(limit: &str, rate: &QuotaRate) -> Option<EditWarning> {
    let burst = rate.settings().burst;
    let is_tiny = burst < BUDGET_MICROUSD_MIN && burst <= rate.count / 1_000;
    (is_tiny && *rate.unit == *MONEY && rate.count > 0).then(|| {
        let message = format!(
            "{limit} has a burst of only {}; if {burst} {MONEY} was meant as dollars, write burst={burst}usd",
            number(MONEY, burst)
        );
        EditWarning::new("tiny_amount", message)
    })
}

/// A limit of 0 is a deliberate pause.
pub(super) fn below_usage(
    limit: &str,
    rate: &QuotaRate,
    used: u64,
    count: u64,
) -> Option<EditWarning> {
    rate.period().filter(|_| (1..=used).contains(&count))?;
    let [used, count] = [used, count].map(|amount| with_unit(&rate.unit, amount));
    let message = format!(
        "{limit} allows {count}, but has already used {used}, so work that needs it \
         stops until it resets"
    );
    Some(EditWarning::new("below_usage", message))
}

pub(super) fn max_overridden(state: &ClusterState, id: &str) -> Option<EditWarning> {
    let set = state.override_of_max(id)?;
    let limit = format!("the max of {} is {}", names::owner(state, id), set.amount?);
    Some(overridden(&limit, set.expires_at))
}

pub(crate) fn rate_overridden(state: &ClusterState, id: &str) -> Option<EditWarning> {
    let (set, rate) = state.override_of_rate(id).zip(state.quota_rate_of(id))?;
    let count = number(&rate.unit, state.override_count(id).unwrap_or(rate.count));
    Some(overridden(
        &format!("{} is {count}", names::limit(state, id)),
        set.expires_at,
    ))
}

fn overridden(limit: &str, expires_at: Option<Instant>) -> EditWarning {
    let end = expires_at.map_or("the override is cleared".to_owned(), |at| {
        time(at).to_string()
    });
    EditWarning::new(
        "overridden",
        format!("an override takes precedence: {limit} until {end}"),
    )
}

/// Checks the budgets that a quota or tenant has after an assignment or override.
pub(crate) fn of_budgets(
    state: &ClusterState,
    quota: &str,
    tenant: Option<&str>,
    at: Instant,
) -> Vec<EditWarning> {
    let mut warnings = Vec::new();
    for limit in state.limits(quota, tenant, at) {
        if let Measure::Rate(rate) = limit.measure
            && (&*limit.quota.name, limit.tenant) == (quota, tenant)
        {
            let (name, usage) = (names::limit(state, &limit.usage.window), limit.usage);
            warnings.extend(
                state
                    .override_count(&usage.window)
                    .and_then(|count| tiny_amount(&name, rate, count)),
            );
            warnings.extend(below_usage(&name, rate, usage.used, usage.limit));
        }
    }
    warnings
}

/// A tenant needs no registration, so a credit or override for a misspelt one succeeds.
pub(crate) fn unknown_tenant(
    state: &ClusterState,
    quota: &str,
    tenant: Option<&str>,
) -> Option<EditWarning> {
    let tenant = tenant.filter(|tenant| !state.knows_tenant(quota, tenant))?;
    let message = format!(
        "tenant \"{tenant}\" has not used quota \"{quota}\" and has no plan; check its spelling"
    );
    Some(EditWarning::new("unknown_name", message))
}

/// Says why a credit may not help.
pub(crate) fn of_credit(
    state: &ClusterState,
    credit: &QuotaCredit,
    at: Instant,
) -> Vec<EditWarning> {
    let tiny = credit
        .rates
        .iter()
        .filter_map(|rate| tiny_amount("the credit", rate, rate.count));
    let mut reasons = state.reasons(&pool_of(&credit.quota), credit.tenant.as_deref(), at);
    reasons.retain(|it| {
        matches!(
            it.cause,
            Cause::Spent(..) | Cause::Stalled(Stall::Paused { .. } | Stall::BackingOff { .. })
        )
    });
    let held = reasons.iter().map(|it| {
        EditWarning::new(
            "still_held",
            format!("still held: {}", reasons::message(state, it)),
        )
    });
    tiny.chain(held)
        .chain(unknown_tenant(
            state,
            &credit.quota,
            credit.tenant.as_deref(),
        ))
        .collect()
}
