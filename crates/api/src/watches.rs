//! `POST /v1/watches/{id}`: one long poll for many jobs.
//!
//! The client picks a random id. The leader keeps the watch in memory, for the API key that created
//! it. A request removes and adds jobs, and then waits until some have reached their state. Each
//! job is reported once, and thereby removed.
//!
//! - A request ends the previous one of its watch, if that still waits. So a client adds jobs by
//!   sending a second request, and closes no connection.
//! - After any failed request, a report may have been lost. The client then picks a new id and
//!   sends its whole list with `new`.
//! - A watch renews no lease.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::batch::JobSummary;
use crate::jobs::Job;
use crate::{bounds, integer};

/// Maximum ids in all lists of one request.
pub const REQUEST_IDS_MAX: usize = 20_000;
/// Maximum jobs in one watch.
pub const JOBS_MAX: usize = 100_000;
/// Maximum jobs and unknown ids in one response. The rest follow in the next.
pub const REPORTS_MAX: usize = 1_000;
/// Maximum `wait_ms`.
pub const WAIT_MS_MAX: u64 = bounds::POLL_WAIT_MS_MAX;
/// The leader drops a watch that has had no request for this long.
pub const IDLE_MS_MAX: u64 = 60_000;

/// Changes a watch and waits for its jobs. The lists may have 20,000 ids in all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a watch request: an object")]
#[non_exhaustive]
pub struct WatchRequest {
    /// Creates the watch if the leader does not know it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new: bool,
    /// A sequence number, for a client with concurrent requests. A request that arrives after one
    /// with a higher number removes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Jobs to report once they have started or ended.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, REQUEST_IDS_MAX>"
    )]
    pub start: Vec<String>,
    /// Like `start`. While these jobs wait, `waits` also says what their queue timeouts will come to.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, REQUEST_IDS_MAX>"
    )]
    pub explain: Vec<String>,
    /// Jobs to report once they have ended. One that is also watched for its start is reported then.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, REQUEST_IDS_MAX>"
    )]
    pub end: Vec<String>,
    /// Jobs to remove, before the others are added.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, REQUEST_IDS_MAX>"
    )]
    pub remove: Vec<String>,
    /// The maximum wait for a report in milliseconds, up to 30,000. The default is 0.
    #[serde(default, deserialize_with = "integer::number::<_, _, 0, WAIT_MS_MAX>")]
    pub wait_ms: u64,
    /// Asks for whole jobs in `full_jobs` instead of summaries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub full: bool,
}

/// What a watch reports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct WatchResponse {
    /// The jobs that have reached their state, each under the id by which it was watched.
    pub jobs: Vec<JobSummary>,
    /// With `full`, they are here instead, unless they are no longer retained.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub full_jobs: Vec<Job>,
    /// The ids of jobs that do not exist, or that the sender may not see.
    pub unknown: Vec<String>,
    /// For reported jobs that a limit aborted, by id: the milliseconds until the same job with a new
    /// id would not be. Absent where a submission's error would have no `retry_after_ms`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retry_after_ms: BTreeMap<String, u64>,
    /// News about the jobs under `explain`, which stay in the watch. Each entry replaces the job's last one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<WaitCause>,
    /// Whether the leader does not know the watch, and so changed nothing; absent if it does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
}

/// Why a waiting job may not start before its queue timeout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct WaitCause {
    /// The job.
    pub id: String,
    /// The text of a timeout error. Absent if the last one no longer applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When to try again after that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// Whether a rate or a backoff outlasts the timeout, so that the caller need not wait for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub times_out: bool,
    /// Whether the budget has units left, but fewer than the job's `cost_max`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cost_max_too_high: bool,
}
