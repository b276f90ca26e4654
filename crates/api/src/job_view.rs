//! A job as responses show it, re-exported by [`crate::jobs`]. It is separate because a problem
//! contains a job, and the requests in that module fail with problems.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::children::{ChildCounts, ChildFailures};
use crate::estimates::Fitted;
use crate::integer;
use crate::limits::SourcedLimit;
use crate::live::Progress;
use crate::params::Params;
use crate::priority::Priority;
use crate::time::Timestamp;
use crate::workflows::{Runner, Step};

/// A node of a running workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `job` and `node`")]
pub struct WorkflowNode {
    /// The parent: a workflow job that has not ended.
    pub job: String,
    /// The node, by its id in the parent's snapshot of the workflow.
    pub node: String,
}

/// Who executes a job (S13).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Executor {
    /// A worker that the cluster picks.
    #[default]
    Server,
    /// The client that submitted the job. It must renew the job's lease.
    Caller,
}

/// A job's state. `complete` and `aborted` are final.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// Not due yet: submitted with a delay, or before a retry.
    Delayed,
    /// Waiting for a slot, a rate limit or a worker.
    #[default]
    Queued,
    /// Started, and not yet confirmed by its executor.
    Starting,
    /// Confirmed by its executor.
    Active,
    /// Ended by its executor, with a code.
    Complete,
    /// Ended by the cluster, with an [`AbortReason`].
    Aborted,
}

/// The point that a long poll waits for. A final state ends every wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// It has been started: `starting` or later.
    Start,
    /// It has ended.
    End,
}

impl JobState {
    /// Whether the job has ended.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Complete | Self::Aborted)
    }

    /// Whether this state satisfies `wait`.
    #[must_use]
    pub fn has_come(self, wait: Wait) -> bool {
        match wait {
            Wait::Start => !matches!(self, Self::Delayed | Self::Queued),
            Wait::End => self.is_final(),
        }
    }
}

/// Why a job was aborted.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum AbortReason {
    /// A rate limit was exhausted (S16).
    RateLimited,
    /// The pool had no free slot (S16).
    ConcurrencyLimited,
    /// The queue was full (S16).
    QueueFull,
    /// No worker could take it (S16, S18).
    NoServer,
    /// Its worker was silent for the whole lease, or restarted (S42).
    ServerLost,
    /// Its attempts were not confirmed in time (S15).
    StartTimeout,
    /// Its caller did not renew its lease (S46).
    LeaseExpired,
    /// It was cancelled (S48).
    Cancelled,
    /// Its event was deleted while it waited (S10).
    EventMissing,
    /// It exceeded its time limit (S50).
    TimeLimit,
}

impl AbortReason {}

/// How a job ended (S98).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobResult {
    /// It completed with code 0.
    Succeeded,
    /// It completed with another code, or was aborted after it was admitted.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// Admission aborted it, so it never queued or started.
    Rejected,
}

/// A position in the replicated log. Submissions and starts are numbered separately, so a submission and a
/// start in the same entry are not ordered.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
)]
pub struct LogPlace {
    /// Index of the log entry.
    pub index: u64,
    /// The number of the submission or start within the entry, from 0.
    pub ordinal: u32,
}

/// A job in a response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "JobView")]
#[schema(as = JobView)]
#[non_exhaustive]
pub struct Job {
    /// The id.
    pub id: String,
    /// The event from which it was submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The state.
    pub state: JobState,
    /// The exit code. An `aborted` job has one if it exited after it was told to stop (S54), so use
    /// [`Job::has_succeeded`] to test for success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// Why an `aborted` job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// The executor's description of the result. Lists have only its last 4 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// What its running attempt has reported. It is up to a heartbeat old, and absent from stale reads and streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// What it returned, if it succeeded; absent in lists (S239).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Params>,
    /// Why its value was not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_error: Option<String>,
    /// The job that spawned it, or the last rerun of that job (S240).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Set once an attempt that spawned children has succeeded. The job is `active` until they have all ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_counts: Option<ChildCounts>,
    /// The ten commonest errors of its children, commonest first; absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub child_failures: Vec<ChildFailures>,
    /// When its last child is likely to end, at their pace so far; only in `GET /v1/jobs/{id}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_end_at: Option<Timestamp>,
    /// The pool (S9): `cap:KEY`, `node:NODE@JOB`, `event:ID` or `job:ID`. Absent until the job's
    /// limits are resolved (S8), because they can select the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The priority.
    pub priority: Priority,
    /// Who executes it. It is `server` for a workflow with `run: cluster`, because no caller holds that.
    pub executor: Executor,
    /// Set if it is a workflow's job: who submits its steps (S206).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Runner>,
    /// The steps of a workflow with `run: cluster`, each after its predecessors; absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
    /// Why a workflow's job or step that did not succeed cannot be rerun, if so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rerun_error: Option<String>,
    /// The workflow node from which it was submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<WorkflowNode>,
    /// The number of the current or last attempt; 0 before the first start.
    pub attempt: u32,
    /// The worker of the current or last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// Whether the active job has been asked to stop (S48, S50).
    #[serde(default)]
    pub cancel: bool,
    /// The number of jobs ahead of a `queued` job; 0 for the head. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// When it was submitted.
    pub launched_at: Timestamp,
    /// The submission sequence number, which orders jobs of equal priority (S19).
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
    /// The costs given at submission, by unit or window id (S62).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cost: BTreeMap<String, u64>,
    /// The tenant (S69).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The due time, if a schedule submitted this job or the one that it reruns (S199).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
    /// The owner of the API key that submitted it (S59).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// False if the submission dropped inherited `rate` limits; otherwise absent (S73).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherit_rates: Option<bool>,
    /// How often the job was requeued because it was throttled; absent if never (S67).
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub throttles: u32,
    /// The quota that it names, or that governs its pool (S79, S80).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// Whether its starts are confirmed at once; absent if not (S87).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirm: bool,
    /// Its queue timeout in seconds, from the submission or the event (S88).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_timeout_s: Option<u64>,
    /// Whether this is a take from a quota or a charge to it; absent if not (S86).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub take: bool,
    /// How it ended (S98).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// The job that it reruns (S100).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_of: Option<String>,
    /// Its rerun, which may no longer be retained (S100).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried_as: Option<String>,
    /// The key by which later submissions join it while it waits (S101).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup_key: Option<String>,
    /// The enclosing permit or job, whose slots it may use (S142).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub borrows: Option<String>,
    /// The most that an attempt can cost, by unit (S160).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cost_max: BTreeMap<String, u64>,
    /// If it was aborted to end a deadlock of nested permits, the quota whose slot it needed, or else
    /// the ID of that event or pool (S143).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadlock: Option<String>,
    /// Whether the request's submission joined this job instead of creating one; absent if not (S101).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deduplicated: bool,
    /// Whether the submission's id or idempotency key was already known, so that it created nothing; absent if not (S40).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// Why it failed: the last line of its error, or else its exit code or abort reason (S127).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The same for jobs whose errors differ only in numbers and ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_group: Option<String>,
    /// Whether its failure was dismissed; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dismissed: bool,
    /// The job whose submission replaced it (S186).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// In the response to a submission or a lenient completion: what had no effect, such as the params of one that joined this job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// In the response to a submission with `fit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fitted: Option<Box<Fitted>>,
}

impl Job {
    /// Whether the job completed with code 0.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.state == JobState::Complete && self.code == Some(0)
    }

    /// Whether the submission only repeated one whose job failed, was cancelled or was rejected, so that nothing runs.
    #[must_use]
    pub fn is_repeated_failure(&self) -> bool {
        self.repeated && self.state.is_final() && !self.has_succeeded()
    }
}

/// A line of a job's meta log (S11, S35).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MetaLine {
    /// When it was written.
    pub at: Timestamp,
    /// A human-readable message.
    pub text: String,
}
