//! The limit that aborted a job, as it was at that time (S180).

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::model::calendar::Period;

/// A limit that aborted a job. Stored since format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachedLimit {
    /// The ID of the pool or window.
    pub id: Box<str>,
    /// What it allowed.
    pub allowance: Allowance,
    /// Whether an override had set that.
    pub is_overridden: bool,
}

/// What a limit allowed. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Allowance {
    /// This many running jobs.
    Slots(u64),
    /// This many running jobs of the job's tenant.
    TenantSlots(u64),
    /// This many queued jobs.
    Queue(u64),
    /// This many queued jobs of the job's tenant.
    TenantQueue(u64),
    /// A count per window.
    Rate {
        /// The count.
        count: u64,
        /// What it counts, if it belongs to a quota. Other windows count starts.
        unit: Option<Box<str>>,
        /// The window's length in seconds.
        window_s: u32,
        /// The calendar period, which replaces the length for a budget.
        period: Option<Period>,
    },
    /// Nothing, because of a backoff.
    Backoff,
    /// Less than its rates, because of the vendor's responses.
    Slowdown,
    /// This many running jobs of the job's event.
    EventSlots(u64),
    /// Nothing, because of a pause.
    Pause {
        /// The reason for the pause.
        note: Box<str>,
    },
}
