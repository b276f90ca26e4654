//! Reports the finished jobs that were evicted before their time (S122).

use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

/// The bound that the finished jobs exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EvictionCause {
    /// There were too many.
    FinishedMax,
    /// They were too large.
    MemoryBudget,
}

impl EvictionCause {
    /// Every cause, in the order of its discriminant.
    pub const ALL: [Self; 2] = [Self::FinishedMax, Self::MemoryBudget];

    /// The name of the setting that sets the bound.
    #[must_use]
    pub fn setting(self) -> &'static str {
        match self {
            Self::FinishedMax => "finished_max",
            Self::MemoryBudget => "budget_bytes",
        }
    }
}

/// A job that was evicted to make room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    /// Why room was needed.
    pub cause: EvictionCause,
    /// The quota that the job named.
    pub quota: Option<Arc<str>>,
    /// Its event.
    pub event: Option<Arc<str>>,
    /// The owner of the key that submitted it.
    pub owner: Option<Arc<str>>,
    /// Its tenant.
    pub tenant: Option<Arc<str>>,
}
