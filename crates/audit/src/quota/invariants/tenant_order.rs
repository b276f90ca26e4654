//! A tenant's jobs start in queue order.
//!
//! > S69: Each tenant has its own queue in a pool. S17, S19 and S21 apply within each queue.
//!
//! A job is known to wait from its submission to its first start, and from a throttle to its next start
//! unless it may have been retried before.

use std::cmp::Reverse;

use crate::quota::attempts::{Attempt, Attempts};
use crate::quota::report::{Invariant, Report};

pub(super) fn check(attempts: &Attempts<'_>, report: &mut Report) {
    for started in &attempts.observed {
        let mut all = attempts.observed.iter();
        if let Some(overtaken) = all.find(|other| overtook(started, other)) {
            let (pool, waiting) = (&started.job.pool, &overtaken.start.job);
            let what = format!("{pool}: {started} overtook {waiting} of the same tenant");
            report.violate(Invariant::TenantOrder, what);
        }
    }
}

fn overtook(started: &Attempt<'_>, other: &Attempt<'_>) -> bool {
    let (Some(own), Some(theirs)) = (started.job.submitted, other.job.submitted) else {
        return false;
    };
    // Job numbers also order what shares a timestamp.
    let waited_since_submission = other.start.attempt == 1
        && theirs.number < own.number
        && other.start.place > started.start.place;
    started.shares_queue(other)
        && (waited_since_submission || other.waited_during(started))
        && (Reverse(other.job.priority), theirs.number)
            < (Reverse(started.job.priority), own.number)
}
