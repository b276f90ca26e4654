//! Every acknowledged launch exists, and nothing else runs.
//!
//! > S38: An acknowledged write is never lost while a majority of disks survives. S40: A retried
//! > request takes effect once.
//!
//! An accepted launch must have been executed, or read by a client later. Every execution must have
//! a launch.

use crate::history::History;
use crate::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    for (job, launch) in &history.launches {
        let must_exist = launch.answered_us.is_some() && !launch.was_aborted;
        let was_seen = history.ended.contains_key(job)
            || history
                .executions
                .range(first_attempt(job)..)
                .next()
                .is_some_and(|(attempt, _)| attempt.job == *job);
        if must_exist && !was_seen {
            report.violate(
                Invariant::LaunchesExist,
                format!("{job} was acknowledged but does not exist"),
            );
        }
    }
    let mut last = None;
    for attempt in history.executions.keys() {
        if last != Some(&attempt.job) && !history.launches.contains_key(&attempt.job) {
            report.violate(
                Invariant::LaunchesExist,
                format!("{} ran without a recorded launch", attempt.job),
            );
        }
        last = Some(&attempt.job);
    }
}

fn first_attempt(job: &str) -> crate::history::Attempt {
    crate::history::Attempt {
        job: job.to_owned(),
        number: 0,
    }
}
