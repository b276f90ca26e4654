//! The invariants, one file each.

mod amount;
mod linearizable;
mod monotonic_timestamps;
mod one_execution;
mod queue_order;
mod run_once;
mod submissions_exist;
mod window_rate;

use crate::history::{Execution, History};
use crate::report::{PoolCounts, Report};

/// Checks the history against every invariant.
#[must_use]
pub fn check(history: &History) -> Report {
    let mut report = initial_report(history);
    window_rate::check(history, &mut report);
    amount::check(history, &mut report);
    run_once::check(history, &mut report);
    one_execution::check(history, &mut report);
    queue_order::check(history, &mut report);
    submissions_exist::check(history, &mut report);
    monotonic_timestamps::check(history, &mut report);
    linearizable::check(history, &mut report);
    report
}

fn initial_report(history: &History) -> Report {
    let mut report = Report::default();
    let counts = &mut report.counts;
    for request in history.submissions.values() {
        counts.submissions += 1;
        counts.accepted += u64::from(request.answered_us.is_some() && !request.was_aborted);
    }
    for execution in executions(history) {
        counts.begins += 1;
        counts.ends += u64::from(execution.end.is_some());
    }
    counts.lost = history.lost_count();
    counts.torn_lines = history.torn_lines;
    for (pool, expectation) in &history.expectations {
        let starts = executions(history)
            .filter(|execution| execution.begin.pool == *pool)
            .count();
        let pool_counts = PoolCounts {
            starts: starts as u64,
            amount: expectation.amount,
            rate: expectation.rate.as_ref().map(|rate| rate.count),
            ..PoolCounts::default()
        };
        report.pools.insert(pool.clone(), pool_counts);
    }
    report
}

fn executions(history: &History) -> impl Iterator<Item = &Execution> {
    history.executions.values().flatten()
}
