//! The records of refunded starts, and of the changes of leader that cause most of them (S178, S179).

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::model::job::RequeueCause;
use crate::model::time::Instant;

/// How many changes of leader the state keeps.
pub const LEADER_CHANGES_MAX: usize = 20;

/// What one window got back from a start that was never confirmed. Stored since format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refund {
    /// The window's ID.
    pub window: Box<str>,
    /// What it counts, if it belongs to a quota. Other windows count starts.
    pub unit: Option<Box<str>>,
    /// How much its count fell.
    pub units: u64,
    /// Its count after the refund.
    pub used: u64,
}

/// Why an attempt ended before its start was confirmed. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RefundCause {
    /// A new leader took over.
    Takeover,
    /// It was not confirmed in time.
    StartTimeout,
    /// Its worker went offline.
    WorkerOffline,
    /// Its worker is draining.
    WorkerDraining,
    /// The attempt was ended, for example because the job was cancelled or its lease expired.
    Ended,
    /// Its worker could not begin it. Since format 8.
    WorkerBusy,
}

impl RefundCause {
    /// Every cause.
    pub const ALL: &[RefundCause] = &[
        Self::Takeover,
        Self::StartTimeout,
        Self::WorkerOffline,
        Self::WorkerDraining,
        Self::Ended,
        Self::WorkerBusy,
    ];

    /// The name in the API and the metrics.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Takeover => "takeover",
            Self::StartTimeout => "start_timeout",
            Self::WorkerOffline => "server_offline",
            Self::WorkerDraining => "server_draining",
            Self::Ended => "ended",
            Self::WorkerBusy => "server_busy",
        }
    }
}

impl From<RequeueCause> for RefundCause {
    fn from(cause: RequeueCause) -> Self {
        match cause {
            RequeueCause::Takeover => Self::Takeover,
            RequeueCause::StartTimeout => Self::StartTimeout,
            RequeueCause::WorkerOffline => Self::WorkerOffline,
            RequeueCause::WorkerDraining => Self::WorkerDraining,
            RequeueCause::WorkerBusy | RequeueCause::Unsupported | RequeueCause::NotBegun => {
                Self::WorkerBusy
            }
            RequeueCause::Throttled | RequeueCause::Interrupted | RequeueCause::WorkerLost => {
                Self::Ended
            }
        }
    }
}

/// One takeover. Stored since format 6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChange {
    /// The timestamp of the new leader's first entry.
    pub at: Instant,
    /// The new leader's node ID, if that entry has it.
    pub leader: Option<u64>,
    /// The jobs that were starting, and went back to their queues.
    pub requeued: u64,
    /// How many of their starts a window got back.
    pub refunded: u64,
}
