//! Every grant fits the quota's limits and its tenant's.
//!
//! > S80: A quota governs every job in its pool. S82: An edit takes effect at once, and each rate
//! > keeps what was used. S84: Per-tenant limits apply inside the quota's own. S85: Work of negative
//! > priority leaves the reserve unused. S86: A take passes the rates like a job.

use super::history::{Definition, Grant, History, Limits, Request};
use crate::quota::history::Span;
use crate::quota::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    for (grant, request) in history.granted() {
        let definitions = history.definitions_during(Span::at(grant.at_us));
        let excesses = definitions.map(|it| excess_under(history, it, grant, request));
        // It is enough to fit one definition that may have been in effect.
        let excesses: Option<Vec<_>> = excesses.collect();
        if let Some((invariant, what)) = excesses.and_then(|mut all| all.pop()) {
            report.violate(
                invariant,
                format!("{} at {} µs {what}", grant.id, grant.at_us),
            );
        }
    }
}

fn excess_under(
    history: &History,
    definition: &Definition,
    grant: &Grant,
    request: &Request,
) -> Option<(Invariant, String)> {
    let mut earlier = Vec::from_iter(history.granted().filter(|(it, _)| it.place < grant.place));
    let percent = if request.priority < 0 {
        definition.reserve_percent
    } else {
        0
    };
    if let Some(what) = excess(&definition.shared, percent, &earlier, grant, request) {
        return Some((Invariant::QuotaLimit, what));
    }
    let tenant = request.tenant.as_ref()?;
    earlier.retain(|(_, it)| it.tenant == request.tenant);
    let what = excess(
        definition
            .planned
            .get(tenant)
            .unwrap_or(&definition.per_tenant),
        0,
        &earlier,
        grant,
        request,
    )?;
    Some((
        Invariant::TenantLimit,
        format!("{what} for tenant {tenant}"),
    ))
}

fn excess(
    limits: &Limits,
    reserve_percent: u64,
    earlier: &[(&Grant, &Request)],
    grant: &Grant,
    request: &Request,
) -> Option<String> {
    let usable = |size: u64| {
        let reserve = size.saturating_mul(reserve_percent).div_ceil(100);
        size - reserve.min(size.saturating_sub(1))
    };
    let runs = |it: &Grant| it.end_index.is_some_and(|end| end > grant.place.index);
    let running = earlier.iter().filter(|(it, its)| !its.is_take && runs(it));
    let running = running.count() as u64;
    if let Some(max) = limits.max.map(usable)
        && !request.is_take
        && running >= max
    {
        return Some(format!(
            "started beside {running} jobs, with a limit of {max}"
        ));
    }
    limits.rates.iter().find_map(|rate| {
        let from_us = rate.counts_from(grant.at_us);
        let counted = earlier.iter().filter(|(it, _)| it.at_us >= from_us);
        let used: u64 = counted.map(|(_, its)| its.cost(rate)).sum();
        let (cost, count) = (request.cost(rate), usable(rate.count));
        (cost > 0 && used + cost > count)
            .then(|| format!("took {cost} {} with {used} of {count} used", rate.unit))
    })
}
