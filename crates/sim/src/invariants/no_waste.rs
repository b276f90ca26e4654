//! No quota goes unused while the request at the head of a queue could use it.
//!
//! > S97: After each command, a head whose gates are all open waits only if its start would use what
//! > an earlier waiting head needs: its last slot, or units without which one of its rates would open
//! > later.
//!
//! The scheduler's order among tenants is not visible, so any head of the same priority may be the
//! earlier one. Each state is checked against its own limits, also during edits and failovers.

use super::Observations;
use crate::coverage::Counter;
use crate::quotas::fair::{Head, QuotaState, Timeline, WINDOW_US};
use fermata_pool::limits::Style;
use std::collections::BTreeSet;

pub(super) fn check(observed: &mut Observations, timeline: &Timeline) {
    let (mut yielded, mut reported) = (BTreeSet::new(), BTreeSet::new());
    for state in timeline.states.iter().filter(|it| !it.has_backoff) {
        for head in state.heads.iter().filter(|it| is_open(timeline, state, it)) {
            let mut earlier = state.heads.iter().filter(|other| {
                other.tenant != head.tenant && other.tenant.priority >= head.tenant.priority
            });
            if earlier.any(|other| may_delay(timeline, state, head, other)) {
                if yielded.insert(&head.id) {
                    observed.coverage.count(Counter::Yields);
                }
            } else if reported.insert(&head.id) {
                observed.violate(format!(
                    "waste: {} of cost {} waits at entry {} with {} of {} used, and would delay nobody",
                    head.id, head.cost, state.index, state.used, state.count
                ));
            }
        }
    }
    count_passes(observed, timeline);
}

fn is_open(timeline: &Timeline, state: &QuotaState, head: &Head) -> bool {
    state.fits(head.cost) && !(head.tenant.needs_slot && timeline.free_slots(state) == Some(0))
}

fn may_delay(timeline: &Timeline, state: &QuotaState, head: &Head, other: &Head) -> bool {
    let takes_last_slot =
        head.tenant.needs_slot && other.tenant.needs_slot && timeline.free_slots(state) == Some(1);
    takes_last_slot || head.cost > 0 && may_delay_rate(timeline, state, head.cost, other.cost)
}

/// Whether a charge of `cost` now may make the rate open later for `needed` units.
fn may_delay_rate(timeline: &Timeline, state: &QuotaState, cost: u64, needed: u64) -> bool {
    let leaves_us = |at_us: i64| match timeline.style {
        Style::Fixed => at_us - at_us.rem_euclid(WINDOW_US) + WINDOW_US,
        Style::Sliding | Style::TokenBucket => at_us + WINDOW_US,
    };
    let grants = timeline.grants[..state.grants].iter();
    let mut charges = Vec::from_iter(grants.map(|it| (leaves_us(it.at_us), it.cost)));
    charges.retain(|(leaves_us, _)| *leaves_us > state.at_us);
    charges.sort_unstable();
    // A bucket refills at a constant rate. The same bound is safe if a grant went unobserved.
    if timeline.style == Style::TokenBucket || used_at(&charges, state.at_us) != state.used {
        return !state.fits(cost + needed);
    }
    let mut instants = std::iter::once(state.at_us).chain(charges.iter().map(|(at_us, _)| *at_us));
    let opens_us = instants.find(|at_us| used_at(&charges, *at_us) + needed <= state.count);
    charges.push((leaves_us(state.at_us), cost));
    opens_us.is_some_and(|at_us| used_at(&charges, at_us) + needed > state.count)
}

/// Sums the charges, each with the instant at which it leaves the window, that count at `at_us`.
fn used_at(charges: &[(i64, u64)], at_us: i64) -> u64 {
    let counted = charges.iter().filter(|(leaves_us, _)| *leaves_us > at_us);
    counted.map(|(_, cost)| cost).sum()
}

/// Counts the grants that used the rate while a head stayed blocked at it.
fn count_passes(observed: &mut Observations, timeline: &Timeline) {
    for (before, after) in timeline.states.iter().zip(timeline.states.iter().skip(1)) {
        let stays_blocked = |head: &Head| !before.fits(head.cost) && after.has_head(&head.id);
        let grants = &timeline.grants[before.grants..after.grants];
        let passes = |cost| cost > 0 && before.fits(cost) && before.heads.iter().any(stays_blocked);
        for _ in grants.iter().filter(|grant| passes(grant.cost)) {
            observed.coverage.count(Counter::Passes);
        }
    }
}
