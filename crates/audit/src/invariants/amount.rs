//! No pool exceeds its concurrency limit, measured by the workers' clocks.
//!
//! > S2: `amount` is the maximum number of the pool's jobs in `starting` or `active`. S41: A holder
//! > stops its work before the leader may free the slot.
//!
//! An execution holds a slot from its begin to its end, or to its attempt's committed end if the
//! executor did not report (`server_lost`, `lease_expired`). If it runs past that while the pool is
//! full, it is listed as an overlap. An overlap is a violation unless its worker had an injected
//! fault. An execution without an end record ends when its worker was killed, or else never.

use super::executions;
use crate::history::{Attempt, Execution, History};
use crate::record::Lost;
use crate::report::{Invariant, Overlap, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    for (pool, expectation) in &history.expectations {
        if let Some(amount) = expectation.amount {
            check_pool(history, pool, amount, report);
        }
    }
    report
        .overlaps
        .sort_by_key(|overlap| std::cmp::Reverse(overlap.length_us));
}

/// The number of slots in use from `at_us` until the next step.
struct Step {
    at_us: i64,
    in_use: u64,
}

fn check_pool(history: &History, pool: &str, amount: u64, report: &mut Report) {
    let mut changes = Vec::new();
    let mut late = Vec::new();
    for execution in executions(history).filter(|execution| execution.begin.pool == pool) {
        let begin = &execution.begin;
        let worker = (begin.worker.clone(), begin.incarnation);
        let killed_us = history.disturbed.get(&worker).copied().flatten();
        let ended_us = execution.end.as_ref().map(|end| end.at_us);
        let ended_us = ended_us.or(killed_us).unwrap_or(i64::MAX);
        let lost = lost(history, execution);
        let held_until_us = lost.map_or(ended_us, |lost| lost.at_us.min(ended_us));
        if held_until_us > begin.at_us {
            changes.push((begin.at_us, 1, &begin.job));
            changes.push((held_until_us, -1, &begin.job));
        }
        if let Some(lost) = lost.filter(|lost| lost.at_us < ended_us) {
            late.push((execution, lost, lost.at_us.max(begin.at_us), ended_us));
        }
    }
    // Ends sort before begins at the same instant, so back-to-back executions do not overlap.
    changes.sort_unstable();
    let (mut in_use, mut in_use_max, mut steps) = (0_i64, 0, Vec::<Step>::new());
    for (at_us, change, job) in changes {
        in_use += change;
        // Each end follows its begin, so the count is not negative.
        let now = u64::try_from(in_use).unwrap_or(0);
        in_use_max = in_use_max.max(now);
        if change > 0 && now > amount {
            report.violate(
                Invariant::Amount,
                format!(
                    "{pool}: {now} at once when {job} began at {at_us} µs, {amount} are allowed"
                ),
            );
        }
        steps.push(Step { at_us, in_use: now });
    }
    report.pools.entry(pool.to_owned()).or_default().at_once_max = in_use_max;
    for (execution, lost, from_us, to_us) in late {
        let length_us = time_at_capacity(&steps, amount, from_us, to_us);
        if length_us > 0 {
            overlap(history, execution, lost, length_us, report);
        }
    }
}

fn overlap(
    history: &History,
    execution: &Execution,
    lost: &Lost,
    length_us: i64,
    report: &mut Report,
) {
    let begin = &execution.begin;
    let was_disturbed = history
        .disturbed
        .contains_key(&(begin.worker.clone(), begin.incarnation));
    if !was_disturbed {
        report.violate(
            Invariant::Amount,
            format!(
                "{}: {} attempt {} kept running for {length_us} µs after its slot was reassigned, \
                 and worker {} had no injected fault",
                begin.pool, begin.job, begin.attempt, begin.worker
            ),
        );
    }
    report.overlaps.push(Overlap {
        job: begin.job.clone(),
        attempt: begin.attempt,
        pool: begin.pool.clone(),
        reason: lost.reason,
        length_us,
        was_disturbed,
    });
}

/// How long the pool is full within `[from_us, to_us)`.
fn time_at_capacity(steps: &[Step], amount: u64, from_us: i64, to_us: i64) -> i64 {
    let mut length_us = 0;
    for (position, step) in steps.iter().enumerate() {
        if step.in_use < amount {
            continue;
        }
        let until_us = steps.get(position + 1).map_or(i64::MAX, |next| next.at_us);
        let (first_us, last_us) = (step.at_us.max(from_us), until_us.min(to_us));
        length_us += last_us.saturating_sub(first_us).max(0);
    }
    length_us
}

fn lost<'a>(history: &'a History, execution: &Execution) -> Option<&'a Lost> {
    history.lost(&Attempt {
        job: execution.begin.job.clone(),
        number: execution.begin.attempt,
    })
}
