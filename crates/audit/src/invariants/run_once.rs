//! Every job runs to completion exactly once.
//!
//! > S38: An acknowledged write is never lost. S39: No attempt is executed by two executors. S49:
//! > Only the last attempt's result is final.
//!
//! An accepted job has exactly one completed execution. Its earlier attempts were lost, or failed
//! with a retry left. The result that clients read must match the worker's record. A job that was
//! later read as aborted need not have run, and one that was aborted at submission must not have.

use std::collections::BTreeMap;

use crate::history::{Attempt, Execution, History};
use crate::record::JobRequest;
use crate::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    let mut by_job: BTreeMap<&str, Vec<(&Attempt, &Execution)>> = BTreeMap::new();
    for (attempt, executions) in &history.executions {
        let list = by_job.entry(&attempt.job).or_default();
        list.extend(executions.iter().map(|execution| (attempt, execution)));
    }
    for (job, request) in &history.submissions {
        let executions = by_job.get(job.as_str()).map_or(&[][..], Vec::as_slice);
        if request.was_aborted {
            if !executions.is_empty() {
                report.violate(
                    Invariant::RunOnce,
                    format!("{job} was reported as aborted but ran"),
                );
            }
            continue;
        }
        let was_read_as_aborted = history
            .ended
            .get(job)
            .is_some_and(|ended| ended.aborted.is_some());
        // A submission without a response may never have been committed.
        let must_run =
            !was_read_as_aborted && (request.answered_us.is_some() || !executions.is_empty());
        check_job(history, request, executions, must_run, report);
    }
}

fn check_job(
    history: &History,
    request: &JobRequest,
    executions: &[(&Attempt, &Execution)],
    must_run: bool,
    report: &mut Report,
) {
    let job = &request.job;
    let last = executions.iter().map(|(attempt, _)| attempt.number).max();
    let (mut ends, mut retries, mut is_open) = (0, 0, false);
    for (attempt, execution) in executions {
        let is_lost = history.lost(attempt).is_some();
        match &execution.end {
            // A lost attempt does not count as a completion, even if it ran on.
            _ if is_lost => {}
            // Attempts are in order, so the earliest ones use up the retries.
            Some(end)
                if end.code != 0 && Some(attempt.number) != last && retries < request.retries =>
            {
                retries += 1;
            }
            Some(end) => {
                ends += 1;
                check_result(history, attempt, end.code, report);
            }
            None if must_run => {
                is_open = true;
                report.violate(
                    Invariant::RunOnce,
                    format!(
                        "{job} attempt {} began on {} and never ended",
                        attempt.number, execution.begin.worker
                    ),
                );
            }
            None => {}
        }
    }
    if ends > 1 {
        report.violate(Invariant::RunOnce, format!("{job} completed {ends} times"));
    }
    if ends == 0 && must_run && !is_open {
        report.violate(
            Invariant::RunOnce,
            format!("{job} was accepted but never completed"),
        );
    }
}

/// The result that clients read is the one that the worker recorded.
fn check_result(history: &History, attempt: &Attempt, code: i32, report: &mut Report) {
    let read = history
        .ended
        .get(&attempt.job)
        .filter(|ended| ended.attempt == attempt.number)
        .and_then(|ended| ended.code);
    if let Some(read) = read.filter(|read| *read != code) {
        report.violate(
            Invariant::RunOnce,
            format!(
                "{} attempt {} ended with {code} and was read as {read}",
                attempt.job, attempt.number
            ),
        );
    }
}
