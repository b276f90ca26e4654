//! The result of a check.

use std::fmt;

/// An invariant. Each has a file in `quota/invariants` or `quota/named`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// No window admits more units than its rate.
    Cost,
    /// A surplus is not spent before it returns, and an overrun delays later starts.
    Settlement,
    /// Nothing is admitted during a backoff.
    Backoff,
    /// A throttled job is requeued without using a retry.
    Throttle,
    /// A tenant's jobs start in queue order.
    TenantOrder,
    /// Waiting tenants take turns.
    Turns,
    /// A grant fits the named quota's `max` and rates, less their reserve.
    QuotaLimit,
    /// A grant fits its tenant's `max` and rates.
    TenantLimit,
    /// A permit or take is granted at most once.
    GrantedOnce,
    /// A take is denied only for lack of room.
    Denial,
}

/// One failure of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// What happened.
    pub what: String,
}

/// How much was checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Observed starts.
    pub starts: u64,
    /// Observed starts that were not confirmed.
    pub refunds: u64,
    /// Granted takes.
    pub takes: u64,
    /// Reported costs below the charge.
    pub surpluses: u64,
    /// Reported costs above the charge.
    pub overruns: u64,
    /// Acknowledged backoff requests.
    pub backoffs: u64,
    /// Acknowledged throttles.
    pub throttles: u64,
    /// Times that a tenant was due a turn between two starts of another.
    pub turns: u64,
    /// Edits of a named quota.
    pub edits: u64,
    /// Jobs that a named quota started.
    pub permits: u64,
    /// Takes that were granted after waiting.
    pub waits: u64,
    /// Denials whose reason was checked.
    pub denials: u64,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// How much was checked.
    pub counts: Counts,
    /// Every violation.
    pub violations: Vec<Violation>,
}

impl Report {
    pub(super) fn violate(&mut self, invariant: Invariant, what: String) {
        self.violations.push(Violation { invariant, what });
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.invariant, self.what)
    }
}
