//! Cluster-wide counters.

use crate::model::format::HEADER_ABORT_REASONS;
use crate::model::time::Instant;

/// Counters since the last reset.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Stats {
    /// When counting began.
    pub since: Instant,
    /// Jobs submitted.
    pub submitted: u64,
    /// Attempts started.
    pub started: u64,
    /// Attempts confirmed.
    pub confirmed: u64,
    /// Jobs that ended with code 0.
    pub succeeded: u64,
    /// Jobs that ended with another code.
    pub failed: u64,
    /// Jobs aborted, by [`Reason::ALL`](crate::outcome::Reason::ALL).
    pub aborted: [u64; HEADER_ABORT_REASONS],
    /// Jobs queued by an exhausted rate.
    pub queued_by_rate: u64,
    /// Attempts requeued.
    pub requeued: u64,
    /// Starts charged to a rate.
    pub acquired: u64,
    /// Jobs aborted by an exhausted rate.
    pub skipped: u64,
    /// Times that a job had to wait for a rate. When a waiter class is blocked, each affected head
    /// counts.
    pub throttled: u64,
}
