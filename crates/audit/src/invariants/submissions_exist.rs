//! Every acknowledged submission exists, and nothing else runs.
//!
//! > S38: An acknowledged write is never lost while a majority of disks survives. S40: A retried
//! > request takes effect once.
//!
//! An accepted submission must have been executed, or read by a client later. Every execution must have
//! a submission.

use crate::history::History;
use crate::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    for (job, request) in &history.submissions {
        let must_exist = request.answered_us.is_some() && !request.was_aborted;
        let was_seen = history.ended.contains_key(job)
            || history
                .executions
                .range(first_attempt(job)..)
                .next()
                .is_some_and(|(attempt, _)| attempt.job == *job);
        if must_exist && !was_seen {
            report.violate(
                Invariant::SubmissionsExist,
                format!("{job} was acknowledged but does not exist"),
            );
        }
    }
    let mut last = None;
    for attempt in history.executions.keys() {
        if last != Some(&attempt.job) && !history.submissions.contains_key(&attempt.job) {
            report.violate(
                Invariant::SubmissionsExist,
                format!("{} ran without a recorded submission", attempt.job),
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
