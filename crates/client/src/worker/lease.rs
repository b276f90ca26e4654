//! The worker's lease and the stages of its expiry (S41, S42).

use std::time::Duration;

use tokio::time::Instant;

/// When a worker's lease expires unless renewed. A watchdog can use it to stop jobs if the worker
/// itself is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseEnd {
    /// When executors are asked to stop immediately.
    pub kills: Instant,
    /// When the cluster may reassign their slots.
    pub ends: Instant,
}

/// The lease from the last successful poll.
#[derive(Clone, Copy)]
pub(super) struct Lease {
    /// When that poll was sent. The lease counts from here (S41).
    pub(super) sent: Instant,
    /// When executors are asked to stop immediately.
    pub(super) kills: Instant,
    pub(super) ends: Instant,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Running,
    /// Executors have been asked to stop immediately.
    Signalled,
    /// The remaining executors have been dropped.
    Dropped,
}

impl Lease {
    pub(super) fn new(sent: Instant, length: Duration, kill_margin: Duration) -> Self {
        let ends = sent + length;
        Self {
            sent,
            kills: ends - kill_margin.min(length / 4),
            ends,
            stage: Stage::Running,
        }
    }

    /// Returns when the next stage begins.
    pub(super) fn next(&self) -> Option<Instant> {
        match self.stage {
            Stage::Running => Some(self.kills),
            Stage::Signalled => Some(self.ends),
            Stage::Dropped => None,
        }
    }
}
