//! Workflows whose steps the cluster submits (S206–S211).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::children::ChildCounts;
use crate::time::Timestamp;

/// Who submits the steps of a workflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Runner {
    /// The client that holds the workflow's job.
    #[default]
    Caller,
    /// The cluster submits one step for each node, once those in its `after` have succeeded.
    Cluster,
}

/// The state of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StepState {
    /// It has no job yet.
    #[default]
    Pending,
    /// Its job is delayed or queued.
    Waiting,
    /// Its job is starting or active.
    Running,
    /// Its job completed with code 0.
    Succeeded,
    /// Its job failed or was aborted, or could not be submitted.
    Failed,
    /// Its job was cancelled.
    Cancelled,
    /// It will not run, because an earlier step did not succeed or the workflow was stopped.
    Skipped,
}

/// A step of a workflow's job. It is kept as long as that job, even if its own has expired.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Step {
    /// The id of its node.
    pub node: String,
    /// The node's display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The event that it runs.
    pub event: String,
    /// The nodes whose steps must succeed first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// Whether it also runs if those did not succeed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub always: bool,
    /// Set if its job has children.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_counts: Option<ChildCounts>,
    /// The state.
    pub state: StepState,
    /// Its job, while that is retained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// Whether it succeeded in a job that this one reruns, and was therefore not repeated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reused: bool,
    /// When its current or last attempt began to run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// When it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// Why it failed: the last line of its error, its exit code, its abort reason, or why it was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For humans: why a step has not run. The wording may change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}
