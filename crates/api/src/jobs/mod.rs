//! Submitting and querying jobs, and the reports that executors send.

mod launch;
mod search;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::costs::reported_costs;
use crate::estimates::CompletionFit;
use crate::params::{Params, ReportedValue};
use crate::problem::{ErrorCode, ProblemDetails, RetryWith};
use crate::query::Consistency;
use crate::quotas::Throttled;
use crate::vendor::{VendorReading, VendorRefusal};
use crate::{bounds, integer, object};

pub use launch::{
    Batch, BatchResponse, BatchResult, Launch, LaunchBody, LaunchQuery, MinimalBatchResponse,
    MinimalBatchResult, MinimalJob, ParsedLaunch,
};
pub use search::JobSearch;

pub use crate::job_view::{
    AbortReason, Executor, Job, JobResult, JobState, LogPlace, MetaLine, Wait, WorkflowNode,
};
pub use crate::priority::Priority;

/// The query of `GET /v1/jobs/{id}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobQuery {
    /// Delays the response until the job reaches this point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The maximum wait in seconds, up to [`crate::bounds::WAIT_S_MAX`]. A timeout returns 202.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { bounds::WAIT_S_MAX }>"
    )]
    pub timeout_s: Option<u64>,
    /// The read consistency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// Part of the query of `GET /v1/jobs`. [`JobSearch`] has all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobsQuery {
    /// Jobs in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<JobState>,
    /// Jobs of this pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Jobs of this event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Jobs whose current attempt is on this worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The page size, 1 to [`crate::bounds::PAGE_ITEMS_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { bounds::PAGE_ITEMS_MAX as u64 }>"
    )]
    pub limit: Option<u32>,
    /// Pagination cursor from the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The read consistency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

impl AbortReason {
    /// Returns the error code for a job that was denied admission, or `None` for one that was
    /// admitted and aborted later.
    #[must_use]
    pub fn refuses_launch(self) -> Option<ErrorCode> {
        match self {
            Self::RateLimited => Some(ErrorCode::RateLimited),
            Self::ConcurrencyLimited => Some(ErrorCode::ConcurrencyLimited),
            Self::QueueFull => Some(ErrorCode::QueueFull),
            Self::NoServer => Some(ErrorCode::NoServer),
            Self::EventMissing => Some(ErrorCode::EventMissing),
            Self::ServerLost
            | Self::StartTimeout
            | Self::LeaseExpired
            | Self::Cancelled
            | Self::TimeLimit => None,
        }
    }
}

impl Job {
    /// Converts the job to the result of its submission.
    ///
    /// # Errors
    /// The job was denied admission. Its id stays in use, so a retry needs a new one (S40).
    pub fn launched(self) -> Result<Self, Box<ProblemDetails>> {
        let Some(code) = self.reason.and_then(AbortReason::refuses_launch) else {
            return Ok(self);
        };
        let cause = match &self.deadlock {
            Some(name) => format!(
                "deadlock: it needs a slot of {}\"{name}\", whose holders all wait for \
                 nested permits; release the enclosing permit before retrying, and nest limits in \
                 the same order everywhere or raise max",
                if name.contains(':') { "" } else { "quota " }
            ),
            None => code.to_string(),
        };
        let mut problem =
            ProblemDetails::new(code, format!("job \"{}\" was aborted: {cause}", self.id));
        problem.retry_with = Some(RetryWith::NewId);
        problem.job = Some(Box::new(self));
        Err(Box::new(problem))
    }
}

/// The executor's confirmation of an attempt: `POST /v1/jobs/{id}/started` (S13, S14).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `attempt`")]
pub struct StartedRequest {
    /// The attempt.
    pub attempt: u32,
}

/// Renews the caller's lease: `POST /v1/jobs/{id}/heartbeat` (S46).
///
/// The lease of an unfinished job is renewed regardless of `attempt`. If that is not the current
/// attempt, the request fails with `stale_attempt` and the sender must stop it. If the job has
/// ended, it fails with `final`. Both errors include the job.
///
/// A worker's job has no lease of its own, but may send this to learn whether it must
/// stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub struct HeartbeatRequest {
    /// The attempt that the caller runs; absent while it waits for its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
}

/// The optional body of `POST /v1/jobs/{id}/cancel`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct CancelOptions {
    /// Ends an active job and frees its slot at once, although its work may still run. Needs the
    /// admin role (S117).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// The optional body of `POST /v1/jobs/{id}/promote` (S187).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct PromoteOptions {
    /// The job's new priority, not below its current one. Defaults to that of the first job of its
    /// queue if that is higher, up to the key's `priority_max`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
}

/// Reports an attempt's result: `POST /v1/jobs/{id}/completed`. Returns the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `attempt` and `code`")]
#[serde(rename = "CompletedRequest")]
#[schema(as = CompletedRequest)]
#[non_exhaustive]
pub struct CompletionReport {
    /// The attempt.
    pub attempt: u32,
    /// The exit code; 0 is success.
    pub code: i32,
    /// A description of the result, at most [`bounds::DESCRIPTION_BYTES_MAX`] bytes, or 16 KiB if `code` is not 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The actual cost of the attempt, by unit or window id (S65).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "reported_costs"
    )]
    pub cost: BTreeMap<String, u64>,
    /// Reports that the attempt was throttled, which requeues the job (S67).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub throttled: Option<Throttled>,
    /// Up to 8 limits from the vendor's response (S134).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vendor: Vec<VendorReading>,
    /// Reports that the vendor refused the call. Unlike `throttled`, it neither pauses nor requeues (S158).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub refused: Option<VendorRefusal>,
    /// Identifies work that goes on at the vendor. Its estimate and `cost_max` stay charged until a charge
    /// with this ID gives its usage (S162).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage_id: Option<String>,
    /// False ends the job with this attempt: it is neither retried nor requeued (S188).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<bool>,
    /// The job's value, which is kept if the attempt succeeds. One that is too large becomes a `value_error` (S239).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Params>)]
    pub value: Option<ReportedValue>,
    /// Why the executor cannot send the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_error: Option<String>,
    /// How many children the attempt has spawned. It fails if the cluster has another number (S240).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub children: Option<u32>,
    /// Drops or shortens an invalid cost, throttle, reading, usage ID or description instead of rejecting the
    /// completion. The response has a warning for each.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lenient: bool,
    /// Has the leader fit `cost` to the job's quota.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub fit: Option<Box<CompletionFit>>,
}

impl CompletionReport {
    /// Reports that `attempt` exited with `code`.
    #[must_use]
    pub fn new(attempt: u32, code: i32) -> Self {
        Self {
            attempt,
            code,
            ..Self::default()
        }
    }
}

/// The description of an attempt that never ran. It does not count as a failure.
pub const WITHDRAWN: &str = "withdrawn";

/// The optional body of `POST /v1/jobs/{id}/withdraw`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct WithdrawRequest {
    /// The submission's quota. If the job is unknown, a cancelled job of this quota then takes its ID, so that a
    /// submission that is still on its way never starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
}

/// The response to `started` and `heartbeat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttemptAnswer {
    /// The job's state.
    pub state: JobState,
    /// Its current attempt.
    pub attempt: u32,
    /// The lease in seconds, counted from when the request was sent (S41). Absent for a job on a
    /// worker, which uses the worker's lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_s: Option<u64>,
    /// Whether the executor must stop and report completion (S48, S50). The job keeps its slot
    /// until then.
    pub cancel: bool,
}
