//! The released forms of a job and of a completion report.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::{
    AbortReason, CompletionReport, Executor, Job, JobState, LogPlace, MetaLine, Priority,
    WorkflowNode,
};
use crate::limits::SourcedLimit;
use crate::params::Params;
use crate::time::Timestamp;

/// A job in a response.
///
/// Superseded by [`Job`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobView {
    /// The id.
    pub id: String,
    /// The event from which it was launched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The state.
    pub state: JobState,
    /// The exit code. An `aborted` job has one if it exited after it was told to stop (S54), so use
    /// [`JobView::has_succeeded`] to test for success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// Why an `aborted` job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// The executor's description of the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The pool (S9): `cap:KEY`, `node:NODE@JOB`, `event:ID` or `job:ID`. Absent until the job's
    /// limits are resolved (S8), because they can select the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The priority.
    pub priority: Priority,
    /// Who executes it.
    pub executor: Executor,
    /// The workflow node from which it was launched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<WorkflowNode>,
    /// The number of the current or last attempt; 0 before the first start.
    pub attempt: u32,
    /// The server of the current or last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// Whether the active job has been asked to stop (S48, S50).
    #[serde(default)]
    pub cancel: bool,
    /// The number of jobs ahead of a `queued` job; 0 for the head. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// When it was launched.
    pub launched_at: Timestamp,
    /// The launch sequence number, which orders jobs of equal priority (S19).
    pub launch_number: u64,
    /// When a `delayed` job becomes due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at: Option<Timestamp>,
    /// The committed start time of the current or last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The log position of that start, usable as a fencing token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_index: Option<LogPlace>,
    /// When the attempt was confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_at: Option<Timestamp>,
    /// When the job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// The caller's lease in seconds, for jobs that a caller executes (S46).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_s: Option<u64>,
    /// Its limits, each with its source (S7).
    #[serde(default)]
    pub limits: Vec<SourcedLimit>,
    /// Its parameters; absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
    /// Its meta log, oldest first; absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub meta: Vec<MetaLine>,
}

impl JobView {
    /// Whether the job completed with code 0.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.state == JobState::Complete && self.code == Some(0)
    }
}

/// Reports an attempt's result: `POST /v1/jobs/{id}/completed`. Returns the [`JobView`].
///
/// Superseded by [`CompletionReport`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `attempt` and `code`")]
pub struct CompletedRequest {
    /// The attempt.
    pub attempt: u32,
    /// The exit code; 0 is success.
    pub code: i32,
    /// A description of the result, at most [`crate::bounds::DESCRIPTION_BYTES_MAX`] bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

convert!(JobView <=> Job {
    id, event, state, code, reason, description, pool, priority, executor, workflow, attempt,
    server, cancel, position, launched_at, launch_number, due_at, started_at, start_index,
    active_at, ended_at, lease_s, limits, params, meta,
});
convert!(CompletedRequest <=> CompletionReport { attempt, code, description });
