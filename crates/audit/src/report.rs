//! The result of an audit, and its text form.

use std::collections::BTreeMap;
use std::fmt;

use crate::record::LostReason;

/// Maximum violations kept with their description. All are counted.
pub(crate) const VIOLATIONS_KEPT_MAX: usize = 100;

/// An invariant that a history is checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Invariant {
    /// See `invariants/window_rate.rs`.
    WindowRate,
    /// See `invariants/amount.rs`.
    Amount,
    /// See `invariants/run_once.rs`.
    RunOnce,
    /// See `invariants/one_execution.rs`.
    OneExecution,
    /// See `invariants/queue_order.rs`.
    QueueOrder,
    /// See `invariants/submissions_exist.rs`.
    SubmissionsExist,
    /// See `invariants/monotonic_timestamps.rs`.
    StampsRise,
    /// See `invariants/linearizable.rs`.
    Linearizable,
}

/// One violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// What happened.
    pub what: String,
}

/// An execution that continued after its attempt's committed end, while another job held its slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The pool.
    pub pool: String,
    /// Why the attempt had ended.
    pub reason: LostReason,
    /// How long it kept the pool above its concurrency limit, in microseconds.
    pub length_us: i64,
    /// Whether its worker had an injected fault. If not, the overlap is also a violation.
    pub was_disturbed: bool,
}

/// How much was checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Submissions that were recorded.
    pub submissions: u64,
    /// Submissions that were acknowledged and not aborted immediately.
    pub accepted: u64,
    /// Executions that began.
    pub begins: u64,
    /// Executions that ended.
    pub ends: u64,
    /// Attempts that ended without their executor.
    pub lost: u64,
    /// Jobs whose queue order was checked.
    pub ordered: u64,
    /// Operations checked for linearizability.
    pub operations: u64,
    /// Pools whose linearizability search reached its limit.
    pub undecided: u64,
    /// Lines that were truncated when their writer was killed.
    pub torn_lines: u64,
}

/// The observed usage of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolCounts {
    /// Committed starts that were executed.
    pub starts: u64,
    /// Peak concurrency.
    pub at_once_max: u64,
    /// The concurrency limit.
    pub amount: Option<u64>,
    /// Windows with at least one start.
    pub windows: u64,
    /// The highest number of starts in one window.
    pub in_window_max: u64,
    /// The rate limit.
    pub rate: Option<u64>,
}

/// The result of an audit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// How much was checked.
    pub counts: Counts,
    /// The usage of each pool that has an expectation.
    pub pools: BTreeMap<String, PoolCounts>,
    /// Executions after their committed end, longest first.
    pub overlaps: Vec<Overlap>,
    /// The number of violations of each invariant. Invariants that held are absent.
    pub violations_by_invariant: BTreeMap<Invariant, u64>,
    /// The first violations.
    pub violations: Vec<Violation>,
}

impl Invariant {
    /// Every invariant.
    pub const ALL: [Self; 8] = [
        Self::WindowRate,
        Self::Amount,
        Self::RunOnce,
        Self::OneExecution,
        Self::QueueOrder,
        Self::SubmissionsExist,
        Self::StampsRise,
        Self::Linearizable,
    ];
}

impl Report {
    /// Whether every invariant held.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.violations_by_invariant.is_empty()
    }

    pub(crate) fn violate(&mut self, invariant: Invariant, what: String) {
        *self.violations_by_invariant.entry(invariant).or_default() += 1;
        if self.violations.len() < VIOLATIONS_KEPT_MAX {
            self.violations.push(Violation { invariant, what });
        }
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::WindowRate => "no window over its rate",
            Self::Amount => "no pool over its concurrency limit",
            Self::RunOnce => "every job completed exactly once",
            Self::OneExecution => "at most one execution per attempt",
            Self::QueueOrder => "jobs started in queue order",
            Self::SubmissionsExist => "every acknowledged job exists",
            Self::StampsRise => "timestamps increase with the log",
            Self::Linearizable => "responses are linearizable",
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = &self.counts;
        writeln!(
            formatter,
            "checked {} submissions ({} accepted), {} starts, {} completions, {} queue positions",
            counts.submissions, counts.accepted, counts.begins, counts.ends, counts.ordered
        )?;
        if counts.lost + counts.torn_lines > 0 {
            writeln!(
                formatter,
                "        {} attempts ended without their executor, {} truncated lines",
                counts.lost, counts.torn_lines
            )?;
        }
        if counts.operations > 0 {
            writeln!(
                formatter,
                "        {} operations linearized, {} pools undecided",
                counts.operations, counts.undecided
            )?;
        }
        for (pool, counts) in &self.pools {
            write!(formatter, "pool    {pool}: {} starts", counts.starts)?;
            if let Some(amount) = counts.amount {
                write!(
                    formatter,
                    ", peak concurrency {} of {amount}",
                    counts.at_once_max
                )?;
            }
            if let Some(rate) = counts.rate {
                write!(
                    formatter,
                    ", busiest of {} windows {} of {rate}",
                    counts.windows, counts.in_window_max
                )?;
            }
            writeln!(formatter)?;
        }
        for invariant in Invariant::ALL {
            match self.violations_by_invariant.get(&invariant) {
                None => writeln!(formatter, "ok      {invariant}")?,
                Some(count) => writeln!(formatter, "FAILED  {invariant}: {count} times")?,
            }
        }
        for overlap in &self.overlaps {
            let cause = if overlap.was_disturbed {
                "its worker was paused or partitioned"
            } else {
                "its worker had no injected fault"
            };
            writeln!(
                formatter,
                "overlap {} attempt {} kept running in {} for {} ms; {cause}",
                overlap.job,
                overlap.attempt,
                overlap.pool,
                overlap.length_us / 1_000
            )?;
        }
        for violation in &self.violations {
            writeln!(
                formatter,
                "        {}: {}",
                violation.invariant, violation.what
            )?;
        }
        let violations: u64 = self.violations_by_invariant.values().sum();
        match violations {
            0 => formatter.write_str("the audit passed"),
            _ => write!(formatter, "the audit FAILED: {violations} violations"),
        }
    }
}
