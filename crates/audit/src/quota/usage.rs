//! Computes a lower bound on a window's usage at each start or take.

use std::cmp::Reverse;

use super::attempts::{Attempt, Attempts};
use super::history::{History, Quota, Span, Style, seconds_to_us};
use crate::record::LogPlace;

/// Units taken from one window.
#[derive(Clone)]
pub(super) struct Charge {
    pub(super) kind: Kind,
    pub(super) units: u64,
    pub(super) when: Span,
    place: Option<LogPlace>,
    /// Units that may have come back, and when.
    pub(super) returned: Option<(u64, Span)>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Kind {
    /// A start or take, which had to fit. The text names it.
    Admission(String),
    /// An overrun, which is charged unchecked (S65).
    Overrun,
    /// A start that nobody observed. Its refund can still refill a token bucket.
    Unobserved,
}

impl Charge {
    fn new(kind: Kind, units: u64, when: Span) -> Self {
        Self {
            kind,
            units,
            when,
            place: None,
            returned: None,
        }
    }

    fn precedes(&self, other: &Self) -> bool {
        match (self.place, other.place) {
            (Some(own), Some(theirs)) => own < theirs,
            _ => self.when.latest_us < other.when.earliest_us,
        }
    }

    fn returned_by(&self, at_us: i64) -> Option<(u64, Span)> {
        self.returned.filter(|(_, when)| when.earliest_us <= at_us)
    }
}

/// Lists the charges of a window. Takes and overruns with unknown outcomes are left out.
pub(super) fn charges(history: &History, attempts: &Attempts<'_>, window: &str) -> Vec<Charge> {
    let mut charges = Vec::new();
    for attempt in &attempts.observed {
        if let Some(&cost) = attempt.job.costs.get(window) {
            charge_attempt(attempt, window, cost, &mut charges);
        }
    }
    for gap in &attempts.gaps {
        if let Some(&cost) = gap.job.costs.get(window) {
            charges.push(Charge {
                returned: Some((cost, gap.when)),
                ..Charge::new(Kind::Unobserved, cost, Span::at(gap.when.earliest_us))
            });
        }
    }
    for take in history.takes.iter().filter(|take| take.window == window) {
        let name = format!("a take by {} µs", take.when.latest_us);
        charges.push(Charge::new(Kind::Admission(name), take.cost, take.when));
    }
    charges
}

fn charge_attempt(attempt: &Attempt<'_>, window: &str, cost: u64, charges: &mut Vec<Charge>) {
    let start = attempt.start;
    let kind = Kind::Admission(attempt.to_string());
    let mut charge = Charge::new(kind, cost, Span::at(start.at_us));
    charge.place = Some(start.place);
    if !start.is_confirmed {
        charge.returned = Some((cost, Span::new(start.at_us, attempt.over_us)));
    } else if let Some(completion) = attempt.completion
        && let Some(&actual) = completion.costs.get(window)
    {
        let latest_us = completion.when.latest_us.min(attempt.over_us);
        let when = Span::new(completion.when.earliest_us, latest_us);
        if actual < cost {
            charge.returned = Some((cost - actual, when));
        } else if actual > cost && completion.disposition.is_some() {
            charges.push(Charge::new(Kind::Overrun, actual - cost, when));
        }
    }
    charges.push(charge);
}

/// Returns each admission that certainly did not fit, with the number of units too many.
pub(super) fn excesses<'a>(quota: &Quota, charges: &'a [Charge]) -> Vec<(&'a str, i128)> {
    let excess = |charge: &'a Charge| {
        let Kind::Admission(name) = &charge.kind else {
            return None;
        };
        let units = i128::from(charge.units) - room(quota, charge, charges);
        (units > 0).then_some((name.as_str(), units))
    };
    charges.iter().filter_map(excess).collect()
}

/// The most units that the window can have had left for `admission`.
fn room(quota: &Quota, admission: &Charge, charges: &[Charge]) -> i128 {
    let earlier = charges.iter().filter(|it| it.precedes(admission));
    let now_us = admission.when.latest_us;
    let length_us = seconds_to_us(quota.window_s.max(1));
    let from_us = match quota.style {
        Style::Fixed => now_us.saturating_sub(now_us.rem_euclid(length_us)),
        Style::Sliding => now_us.saturating_sub(length_us - 1),
        Style::TokenBucket { burst } => {
            let refill = |from_us: i64| {
                let elapsed_us = i128::from(now_us) - i128::from(from_us);
                elapsed_us.saturating_mul(quota.count.into()) / i128::from(length_us)
            };
            return i128::from(burst) + bucket_change(admission, earlier, refill);
        }
    };
    // Units return only to their own charge, so they never make room in a later window.
    let used = earlier
        .filter(|it| it.when.earliest_us >= from_us)
        .map(|it| it.units - it.returned_by(now_us).map_or(0, |(units, _)| units));
    i128::from(quota.count) - used.map(i128::from).sum::<i128>()
}

/// Returns the lowest net change in tokens from any earlier instant to `admission`. The bucket was
/// at most full at that instant, so this bounds what it holds.
///
/// Returned units count separately from their charge: they can follow a refill, and then
/// legitimately allow more than one burst.
fn bucket_change<'a>(
    admission: &Charge,
    earlier: impl Iterator<Item = &'a Charge>,
    refill: impl Fn(i64) -> i128,
) -> i128 {
    let mut changes = Vec::new();
    for charge in earlier {
        changes.push((charge.when.earliest_us, -i128::from(charge.units)));
        if let Some((units, when)) = charge.returned_by(admission.when.latest_us) {
            changes.push((when.latest_us, i128::from(units)));
        }
    }
    // Newest first. Within an instant, returns come first so that no partial sum is too low.
    changes.sort_unstable_by_key(|change| Reverse(*change));
    let (mut sum, mut lowest) = (0, 0);
    for (at_us, units) in changes {
        sum += units;
        if units < 0 {
            lowest = lowest.min(sum + refill(at_us));
        }
    }
    lowest
}
