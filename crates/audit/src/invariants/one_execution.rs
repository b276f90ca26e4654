//! At most one execution per committed attempt.
//!
//! > S13: A start gives a job a new `attempt`, a timestamp, a log position and a worker. S39: No
//! > attempt is executed by two executors.
//!
//! No attempt may begin twice, no two attempts may share a log position, and every end needs a
//! begin.

use std::collections::BTreeMap;

use super::executions;
use crate::history::History;
use crate::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    for (attempt, executions) in &history.executions {
        if executions.len() > 1 {
            let workers: Vec<String> = executions
                .iter()
                .map(|run| format!("{}#{}", run.begin.worker, run.begin.incarnation))
                .collect();
            report.violate(
                Invariant::OneExecution,
                format!(
                    "{} attempt {} was executed {} times, by {}",
                    attempt.job,
                    attempt.number,
                    executions.len(),
                    workers.join(", ")
                ),
            );
        }
    }
    let mut places = BTreeMap::new();
    for execution in executions(history) {
        let begin = &execution.begin;
        let attempt = (&begin.job, begin.attempt);
        let first = *places.entry(begin.start_index).or_insert(attempt);
        if first != attempt {
            report.violate(
                Invariant::OneExecution,
                format!(
                    "{} attempt {} and {} attempt {} share the start {:?}",
                    first.0, first.1, attempt.0, attempt.1, begin.start_index
                ),
            );
        }
    }
    for end in &history.unmatched_ends {
        report.violate(
            Invariant::OneExecution,
            format!(
                "{} attempt {} ended on {} without starting",
                end.job, end.attempt, end.worker
            ),
        );
    }
}
