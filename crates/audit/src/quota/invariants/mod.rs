//! The invariants, one file each.

mod backoff;
mod cost;
mod settlement;
mod tenant_order;
mod throttle;
mod turns;

use super::attempts::Attempts;
use super::history::{History, Span};
use super::report::Report;
use super::usage;

/// Checks a history of format 2 against every invariant.
#[must_use]
pub fn check(history: &History) -> Report {
    check_with_backfilling(history, i64::MAX)
}

/// Like [`check`], for a cluster that may have been on format 3 from the timestamp `since_us`. A
/// cheaper job may then pass one that waits (S92).
#[must_use]
pub fn check_with_backfilling(history: &History, since_us: i64) -> Report {
    check_with_upgrades(history, since_us, None)
}

/// Like [`check_with_backfilling`], for a cluster that may also have reached format 6 within
/// `lane_migration`. That upgrade discards all turns (S173).
#[doc(hidden)]
#[must_use]
pub fn check_with_upgrades(
    history: &History,
    since_us: i64,
    lane_migration: Option<Span>,
) -> Report {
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
    turns::check(history, &attempts, since_us, lane_migration, &mut report);
    report
}
