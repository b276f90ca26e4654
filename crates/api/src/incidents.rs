//! Requests for incidents: what a change to a pool affects, and cancelling many jobs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::JobState;

/// What an override or reset of a pool or bucket would affect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ImpactView {
    /// The unfinished jobs that are subject to it. A lower bound for a bucket in a cluster with
    /// over 100,000 pools.
    pub jobs: u64,
    /// How many of them are starting or active. Absent for a bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u64>,
    /// The units counted by the open window, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// Whether a job, an open window, an event or a quota uses it.
    pub in_use: bool,
    /// Whether any of those has a rate in it.
    pub has_rate: bool,
    /// The pool or bucket that was probably meant: the event's real pool, or a similar name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<String>,
    /// The quota to which it belongs. Resetting a quota's pool resets all its windows (S78).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// What `used` counts, if it belongs to a quota. Otherwise that is starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

/// One step of a bulk cancellation. It needs `pool` or `event`, and a job must match all fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields, expecting = "a job filter: an object")]
#[non_exhaustive]
pub struct CancelRequest {
    /// The pool's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The event's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// An unfinished state. The default selects both `queued` and `delayed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<JobState>,
    /// The cursor from the previous step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
}

/// The result of one step of a bulk cancellation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CancelProgress {
    /// The jobs that this step aborted or asked to stop.
    pub cancelled: u64,
    /// The cursor for the next step; absent after the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
}
