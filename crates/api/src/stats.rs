//! Counters of the cluster: `GET /v1/stats` (S44).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::AbortReason;
use crate::time::Timestamp;

/// Counters since the last reset, and current job counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StatsView {
    /// When the counters were last reset.
    pub since: Timestamp,
    /// Current jobs, by state.
    pub jobs: JobCounts,
    /// Jobs submitted.
    pub launched: u64,
    /// Attempts started.
    pub started: u64,
    /// Jobs that ended with code 0.
    pub succeeded: u64,
    /// Jobs that ended with another code.
    pub failed: u64,
    /// Jobs aborted, by reason.
    pub aborted: BTreeMap<AbortReason, u64>,
    /// Attempts requeued.
    pub put_back: u64,
    /// Jobs that were queued because a rate was exhausted.
    pub queued_by_rate: u64,
    /// Rate limit decisions.
    pub rates: RateOutcomes,
}

/// The full response to `GET /v1/stats`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Statistics {
    /// The job counts and the other counters.
    #[serde(flatten)]
    pub totals: StatsView,
    /// Unconfirmed starts that were returned to a window, by cause: `takeover`, `start_timeout`,
    /// `server_offline`, `server_draining`, `server_busy` or `ended`. More may be added.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub refunded: BTreeMap<String, u64>,
}

impl Statistics {
    /// Combines the parts of the response.
    #[must_use]
    pub fn new(totals: StatsView, refunded: BTreeMap<String, u64>) -> Self {
        Self { totals, refunded }
    }
}

/// Current jobs, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobCounts {
    /// Not due yet.
    pub delayed: u64,
    /// Waiting.
    pub queued: u64,
    /// Started, not confirmed.
    pub starting: u64,
    /// Confirmed by their executors.
    pub active: u64,
    /// Ended and still retained (S47).
    pub finished: u64,
}

/// Rate limit decisions, by outcome (S44).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RateOutcomes {
    /// The start was allowed.
    pub acquired: u64,
    /// The rate was exhausted and the job aborted.
    pub skipped: u64,
    /// The rate was exhausted and the job waits.
    pub throttled: u64,
}
