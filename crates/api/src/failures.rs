//! Failed jobs grouped by their error, and dismissing them (S127).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::query::Consistency;
use crate::time::Timestamp;

/// The query of `GET /v1/failures`. A job must match all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct FailuresQuery {
    /// The pool's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The event's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The earliest end time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The jobs ended before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The read consistency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The failures that were neither rerun nor dismissed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Failures {
    /// The 100 largest groups, largest first.
    pub groups: Vec<FailureGroup>,
    /// The failures in further groups.
    pub other: u64,
    /// False if only the newest 100,000 failed jobs were read.
    pub complete: bool,
}

/// Failures whose errors differ only in numbers and ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FailureGroup {
    /// The value for the filter `error_group`.
    pub id: String,
    /// The error of the newest job.
    pub error: String,
    /// The id of that job.
    pub example: String,
    /// The number of jobs, including permits.
    pub jobs: u64,
    /// How many of them are permits, which cannot be rerun.
    pub permits: u64,
    /// How many are steps of a workflow that a script drove, and that has ended. They cannot be rerun either.
    #[serde(default)]
    pub script_steps: u64,
    /// The earliest end.
    pub first_at: Timestamp,
    /// The latest end.
    pub last_at: Timestamp,
}

/// One step of `POST /v1/failures/dismiss`. A job must match all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "a job filter: an object")]
pub struct DismissRequest {
    /// The pool's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The event's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The earliest end time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The jobs ended before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The id of a group of `GET /v1/failures`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_group: Option<String>,
    /// Only counts the jobs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The cursor from the previous step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
}

/// The result of one step of a dismissal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct DismissProgress {
    /// The failures that this step dismissed.
    pub dismissed: u64,
    /// The cursor for the next step; absent after the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
}
