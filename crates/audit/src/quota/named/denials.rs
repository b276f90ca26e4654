//! A take is denied only if a rate lacks room, so a new period gives its allowance back.
//!
//! > S83: A period ends at the start of the next day, week or month in its time zone. S86: A take
//! > that cannot pass is denied.
//!
//! Work that waits can hold a gate that has room (S64), so this applies only to a quota whose
//! requests are all takes that never waited and have no tenant or negative priority.

use super::history::{History, Rate, Request};
use crate::quota::history::Span;
use crate::quota::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    let is_plain =
        |it: &Request| it.is_take && !it.has_waited && it.tenant.is_none() && it.priority >= 0;
    if !history.requests.values().all(is_plain) {
        return;
    }
    for (id, request) in &history.requests {
        let Some(when) = request.denied else {
            continue;
        };
        report.counts.denials += 1;
        let mut rates = history
            .definitions_during(when)
            .flat_map(|it| &it.shared.rates);
        if rates.all(|rate| used_at_most(history, rate, when) + request.cost(rate) <= rate.count) {
            let what = format!("{id} was denied by {} µs, with room left", when.latest_us);
            report.violate(Invariant::Denial, what);
        }
    }
}

fn used_at_most(history: &History, rate: &Rate, when: Span) -> u64 {
    let counted = rate.counts_from(when.earliest_us)..=when.latest_us;
    let grants = history
        .granted()
        .filter(|(it, _)| counted.contains(&it.at_us));
    grants.map(|(_, request)| request.cost(rate)).sum()
}
