//! The invariants, one file each.

mod backoff;
mod cost;
mod settlement;
mod tenant_order;
mod throttle;
mod turns;

use super::attempts::Attempts;
use super::history::History;
use super::report::Report;
use super::usage;

/// Checks a history against every invariant.
#[must_use]
pub fn check(history: &History) -> Report {
    let attempts = Attempts::of(history);
    let mut report = Report::default();
    for attempt in &attempts.observed {
        report.counts.starts += 1;
        report.counts.refunds += u64::from(!attempt.start.is_confirmed);
        for (window, actual) in attempt.completion.into_iter().flat_map(|it| &it.costs) {
            let cost = attempt.job.costs.get(window);
            report.counts.surpluses += u64::from(cost.is_some_and(|cost| actual < cost));
            report.counts.overruns += u64::from(cost.is_some_and(|cost| actual > cost));
        }
    }
    report.counts.takes = history.takes.len() as u64;
    for (window, quota) in &history.quotas {
        let charges = usage::charges(history, &attempts, window);
        let reported = cost::check(window, quota, &charges, &mut report);
        settlement::check(window, quota, &charges, &reported, &mut report);
    }
    backoff::check(history, &attempts, &mut report);
    throttle::check(history, &mut report);
    tenant_order::check(&attempts, &mut report);
    turns::check(history, &attempts, &mut report);
    report
}
