//! Several requests in one: `POST /v1/batch`.
//!
//! Each item is validated, authorized and answered as if it were sent alone, except that it never
//! waits for a quota. Items apply in order, and not atomically.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::bounds;
use crate::children::ChildCounts;
use crate::estimates::Fitted;
use crate::jobs::{AbortReason, Job, JobResult, JobState, LogPlace};
use crate::params::Params;
use crate::time::Timestamp;

/// Maximum items in one `POST /v1/batch`.
pub const REQUESTS_MAX: usize = 1_000;

/// The body of `POST /v1/batch`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `requests`")]
#[non_exhaustive]
pub struct Requests<'a> {
    /// 1 to 1,000 requests.
    #[serde(borrow, deserialize_with = "bounds::list::<_, _, REQUESTS_MAX>")]
    pub requests: Vec<ItemRequest<'a>>,
}

impl<'a> Requests<'a> {
    /// Creates a batch.
    #[must_use]
    pub fn new(requests: Vec<ItemRequest<'a>>) -> Self {
        Self { requests }
    }
}

/// One `POST` in a batch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `path`")]
#[non_exhaustive]
pub struct ItemRequest<'a> {
    /// The percent-encoded path and query of a submission, take, charge, heartbeat, completion,
    /// cancellation or rerun.
    #[serde(borrow)]
    #[schema(value_type = String)]
    pub path: Cow<'a, str>,
    /// The body, which may be absent if the route allows that.
    #[serde(
        borrow,
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "present"
    )]
    #[schema(value_type = Option<Object>)]
    pub body: Option<&'a RawValue>,
    /// The value of the `Idempotency-Key` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
    /// The value of the `traceparent` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

impl<'a> ItemRequest<'a> {
    /// Creates an item without a body.
    #[must_use]
    pub fn new(path: impl Into<Cow<'a, str>>) -> Self {
        Self {
            path: path.into(),
            body: None,
            idempotency_key: None,
            traceparent: None,
        }
    }
}

/// Keeps `null` as a body, which the item's route then rejects.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

/// The response to `POST /v1/batch`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Responses<'a> {
    /// One response for each request, in the same order.
    #[serde(borrow)]
    pub responses: Vec<ItemResponse<'a>>,
}

/// The response to one item of a batch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ItemResponse<'a> {
    /// The HTTP status.
    pub status: u16,
    /// The route's response, or a problem. With `Prefer: return=minimal`, a job is a `JobSummary`,
    /// and the response to a take or charge is `{}`.
    #[serde(borrow)]
    #[schema(value_type = Object)]
    pub body: &'a RawValue,
    /// For a granted or denied take from a quota without a timeout: the rate that would run out
    /// first if the take were repeated. Absent if the quota has no rate.
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<TightestRate<'a>>,
}

/// The state of one rate when a response was built.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TightestRate<'a> {
    /// What the rate counts.
    pub unit: &'a str,
    /// The capacity in effect, including an override; the burst for a token bucket.
    pub limit: u64,
    /// The units that are left; 0 during a backoff.
    pub remaining: u64,
    /// Milliseconds until the whole limit is available again. Absent if there is no such time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resets_in_ms: Option<u64>,
}

/// The fields of a job that its submitter or executor acts on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobSummary {
    /// The id.
    pub id: String,
    /// The state.
    pub state: JobState,
    /// The number of the current or last attempt; 0 before the first start.
    pub attempt: u32,
    /// Whether the request's submission joined this job instead of creating one; absent if not (S101).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deduplicated: bool,
    /// Whether the submission's id or idempotency key was already known, so that it created nothing; absent if not (S40).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// Whether the active job has been asked to stop (S48, S50).
    #[serde(default)]
    pub cancel: bool,
    /// The log position of the current or last start, usable as a fencing token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_index: Option<LogPlace>,
    /// The costs given at submission, by unit or window id (S62).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cost: BTreeMap<String, u64>,
    /// Why an `aborted` job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// How it ended (S98).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// The exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// The executor's description of the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// What it returned, if it succeeded (S239).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Params>,
    /// Why its value was not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_error: Option<String>,
    /// The tenant (S69).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The job that spawned it (S240).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Set if it has children.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_counts: Option<ChildCounts>,
    /// The `error` of the whole job (S127).
    // The TypeScript client of 0.7.0 takes a summary with a field `error` for a rejection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_line: Option<String>,
    /// When the job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// The job that it reruns (S100).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_of: Option<String>,
    /// Its rerun, which may no longer be retained (S100).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried_as: Option<String>,
    /// The job that replaced it (S186).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// In the response to a submission or a lenient completion: what had no effect, such as the params of one that joined this job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// In the response to a submission with `fit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fitted: Option<Box<Fitted>>,
}

impl From<Job> for JobSummary {
    fn from(job: Job) -> Self {
        Self {
            id: job.id,
            state: job.state,
            attempt: job.attempt,
            deduplicated: job.deduplicated,
            repeated: job.repeated,
            cancel: job.cancel,
            start_index: job.start_index,
            cost: job.cost,
            reason: job.reason,
            result: job.result,
            code: job.code,
            value: job.value,
            value_error: job.value_error,
            tenant: job.tenant,
            error_line: job.error,
            parent: job.parent,
            child_counts: job.child_counts,
            description: job.description,
            ended_at: job.ended_at,
            retry_of: job.retry_of,
            retried_as: job.retried_as,
            replaced_by: job.replaced_by,
            warnings: job.warnings,
            fitted: job.fitted,
        }
    }
}
