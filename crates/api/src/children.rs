//! The children that a job spawns, and the earlier steps that a step reads (S240–S245).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, BATCH_JOBS_MAX};
use crate::costs::costs;
use crate::integer;
use crate::params::Params;
use crate::priority::Priority;
use crate::query::Consistency;
use crate::workflows::StepState;

/// A job that starts once its parent's attempt has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a child: an object with `event`")]
#[non_exhaustive]
pub struct Child {
    /// The event.
    pub event: String,
    /// The parameters. Default to the event's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
    /// The tenant. Defaults to the event's, or else the parent's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The cost of a start, by unit or window id; 1 by default (S62).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 1>"
    )]
    pub cost: BTreeMap<String, u64>,
    /// The priority. Defaults to the event's, or to the parent's if the event's is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// Seconds from the end of the parent's attempt until the child is submitted.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::DURATION_S_MAX }>"
    )]
    pub delay_s: Option<u64>,
}

impl Child {
    /// Creates a child that inherits all that it can.
    #[must_use]
    pub fn new(event: impl Into<String>) -> Self {
        Self {
            event: event.into(),
            ..Self::default()
        }
    }
}

/// Adds children to a running attempt: `POST /v1/jobs/{id}/children`. It is safe to repeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `attempt`, `offset` and `children`"
)]
#[non_exhaustive]
pub struct SpawnRequest {
    /// The attempt.
    pub attempt: u32,
    /// How many children the attempt's earlier requests had.
    pub offset: u32,
    /// At most [`BATCH_JOBS_MAX`] children.
    #[serde(deserialize_with = "bounds::list::<_, _, BATCH_JOBS_MAX>")]
    pub children: Vec<Child>,
}

impl SpawnRequest {
    /// Creates the request for one part of an attempt's children.
    #[must_use]
    pub fn new(attempt: u32, offset: u32, children: Vec<Child>) -> Self {
        Self {
            attempt,
            offset,
            children,
        }
    }
}

/// The query of `GET /v1/jobs/{id}/children`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ChildrenQuery {
    /// Lists the children of this node's step instead. The job must be its run, or a later step of that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The page size, 1 to [`bounds::PAGE_ITEMS_MAX`]. A page with large values is shorter.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { bounds::PAGE_ITEMS_MAX as u64 }>"
    )]
    pub limit: Option<u32>,
    /// Pagination cursor from the previous page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The read consistency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// How many children a job has, and how many of them have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ChildCounts {
    /// All its children.
    pub total: u32,
    /// Those that succeeded, also before a rerun.
    pub succeeded: u32,
    /// Those that failed for good, were cancelled or were aborted.
    pub failed: u32,
}

/// Children whose errors differ only in numbers and ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ChildFailures {
    /// The error of the first of them.
    pub error: String,
    /// The id of that child.
    pub example: String,
    /// Their number.
    pub jobs: u64,
}

/// The response to `GET /v1/jobs/{id}/steps`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StepResults {
    /// By node id: all steps of a run, or those that a step comes after, directly or not.
    pub steps: BTreeMap<String, StepResult>,
}

/// What a step has produced, also if a rerun reused it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StepResult {
    /// For an earlier step, `succeeded`, `failed`, `cancelled` or `skipped`.
    pub result: StepState,
    /// The id of its job, which may no longer be retained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Its value, if it succeeded and has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Params>,
    /// Why its value was not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_error: Option<String>,
    /// Set if it has spawned children.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_counts: Option<ChildCounts>,
}
