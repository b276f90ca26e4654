//! Explanations and dry runs: `GET /v1/jobs/{id}/why` and `POST /v1/jobs?dry_run=true`.
//!
//! Both return an [`Explanation`] with the job's state and each gate in evaluation order (S12). A
//! dry run consumes no capacity and no id.
//!
//! # Caveats
//!
//! - Lists of holders, workers and jobs ahead have at most 16 entries; counts are complete. Other
//!   jobs that wait for the same workers are not listed.
//! - Predicted times assume no other activity. Jobs that submit, end, become due or are requeued
//!   can move them either way.
//! - Future local windows use the responding node's time zone (S24).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::children::ChildCounts;
use crate::condition::Reason;
use crate::jobs::{AbortReason, JobState};
use crate::limits::Mode;
use crate::named_quotas::Period;
use crate::pauses::PauseView;
use crate::pools::{Override, Window};
use crate::problem::{ProblemDetails, split_result};
use crate::time::Timestamp;
use crate::workflows::{Runner, Step};

/// Explains a job's state, or predicts it in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "WhyView")]
#[schema(as = WhyView)]
#[non_exhaustive]
pub struct Explanation {
    /// The job's id. A dry run without an id gets a generated one.
    pub id: String,
    /// The current state, or the state right after the submission.
    pub state: JobState,
    /// Why the job was aborted, would be aborted, or will be at `aborts_at`. `event_missing`
    /// without that time means that the job is aborted when it is next considered (S10).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// The exit code of a `complete` job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// The current or predicted attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
    /// The worker of that attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The pool (S9). Absent until the job's limits are resolved (S8).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The number of jobs that must start before it; 0 for the head of a queue. Jobs with other rate keys
    /// or targets wait in other queues (S169).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// The head of the queue if that is another job, or the pool's first job if that lacks a worker (S17, S170).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<String>,
    /// The earliest possible start, taking override expiry into account. Absent if time alone
    /// cannot unblock the job, or if it is or will be aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest_at: Option<Timestamp>,
    /// Whether the job waits only for time, and so starts at `earliest_at`. Absent without that
    /// field.
    ///
    /// Otherwise the time is a lower bound that counts the costs ahead in the job's queue, and the job
    /// may still be aborted. That is the case if:
    ///
    /// - other jobs are ahead in its queue (`behind`);
    /// - other jobs may take its capacity first (`ahead` lists them for buckets, but not for
    ///   workers or delayed jobs);
    /// - it is delayed while other jobs wait in its pool; or
    /// - its limits are not resolved yet (S8).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest_is_exact: Option<bool>,
    /// The likely start of a queued job, given the other tenants and pools and the pace of recent
    /// starts (S105). Never before `earliest_at`. Absent if there is no basis for an estimate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub estimated_at: Option<Timestamp>,
    /// The head of another queue of the pool, if that goes first (S69, S95).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turn: Option<Turn>,
    /// When the job is predicted to be aborted with `reason`, because it will hit an exhausted rate
    /// limit in `skip` mode or cannot queue (S16, S20).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborts_at: Option<Timestamp>,
    /// The tenant. `position` and `behind` then refer to the tenant's own queue (S69).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The quota that governs its pool (S80).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// When its queue timeout aborts it unless it has started (S88).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub times_out_at: Option<Timestamp>,
    /// The gates in evaluation order (S12). Empty once the job has started or ended.
    #[serde(default)]
    pub gates: Vec<GateStatus>,
    /// Whether the submission of a dry run would join a waiting job, which this then explains (S101).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deduplicated: bool,
    /// The pause, event's `max`, rate, backoff, slowdown, lack of a worker or earlier job that holds a queued job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Reason>,
    /// What a queued job waits for, as one line for a log: its closed gates, the `cause` and its position.
    /// Absent in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Set if it is a workflow's job: who submits its steps (S206).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Runner>,
    /// With `run: cluster`, the first step that waits, or else that runs, or else that did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<Step>,
    /// Set if the job has children. While it is `active`, it waits only for them (S241).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_counts: Option<ChildCounts>,
}

/// The queue whose turn it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Turn {
    /// Its head.
    pub job: String,
    /// Its tenant; absent for the jobs without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// One admission check of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "GateView")]
#[schema(as = GateView)]
#[non_exhaustive]
pub struct GateStatus {
    /// The kind of gate and its current usage.
    #[serde(flatten)]
    pub what: GateDetail,
    /// Whether it would let the job through now.
    pub open: bool,
    /// Whether the job is the queue's head and is reconsidered when this gate opens (S20). The job
    /// is blocked by its first closed gate, which may be another one that has closed since.
    pub waited_for: bool,
    /// When the gate is predicted to open, taking override expiry into account. Absent if it is
    /// open or time alone cannot open it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opens_at: Option<Timestamp>,
    /// The units that the job needs; absent if 1 (S62).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<u64>,
    /// When the backoff of the pool or bucket ends (S66).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// An earlier job that holds the gate. Only jobs that cannot delay it pass (S64, S92).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved_by: Option<String>,
    /// The tenant, if this slot or rate is one of the quota's per-tenant limits (S84).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// What the rate counts, if it belongs to a quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The rate's calendar period (S83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// The slots or units that the job must leave unused because its priority is negative (S85).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserve: Option<u64>,
    /// Whether the cost exceeds the rate's capacity less the reserve, so that waiting cannot help
    /// under the current limits (S62, S81). For the worker gate, whether the weight exceeds the
    /// capacity of every matching worker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub oversized: bool,
    /// When the rate's pace allows the job. A pace spreads starts evenly, to follow a vendor or to share the
    /// rate between tenants, and can close a rate that has units left (S134, S135).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paced_until: Option<Timestamp>,
    /// The gate in words, if it belongs to a quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether the rate may open before `opens_at`, if running jobs cost less than they were charged (S65).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_settlement: bool,
    /// The event, if this slot gate is the event's own: its `max` and its pause (S182). That gate comes first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The pause that closes the gate (S183).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseView>,
}

impl GateStatus {
    /// Describes a closed gate that the job does not wait for.
    #[must_use]
    pub fn new(what: GateDetail) -> Self {
        Self {
            what,
            open: false,
            waited_for: false,
            opens_at: None,
            cost: None,
            backoff_until: None,
            reserved_by: None,
            tenant: None,
            unit: None,
            period: None,
            reserve: None,
            oversized: false,
            paced_until: None,
            name: None,
            awaits_settlement: false,
            event: None,
            pause: None,
        }
    }
}

/// The kinds of gates: `gate` in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "gate", rename_all = "snake_case")]
#[serde(rename = "GateKind")]
#[schema(as = GateKind)]
#[non_exhaustive]
pub enum GateDetail {
    /// The pool's concurrency.
    Slot {
        /// Jobs in `starting` and `active`.
        running: u64,
        /// Maximum concurrent jobs; absent if unlimited.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        amount: Option<u64>,
        /// Some of the jobs that hold the slots, oldest first.
        #[serde(default)]
        holders: Vec<String>,
        /// The override, if it sets the concurrency.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        r#override: Option<Override>,
    },
    /// The pool's rate, or a bucket.
    Rate {
        /// The window's id: the pool's id, `rate:KEY` or `quota:NAME/…`.
        id: String,
        /// What happens to a blocked job. If absent, the queue limit decides.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mode: Option<Mode>,
        /// Maximum starts in the open window, or in the one that the job would open.
        max: u64,
        /// The open window, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        window: Option<Box<Window>>,
        /// The override, if it sets the rate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        r#override: Option<Override>,
        /// For a bucket: the heads of other pools with a queued job that precedes this one or may
        /// use the bucket first, whichever gate they wait for. Listed in queue order.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        ahead: Vec<String>,
    },
    /// A worker with free capacity.
    Server {
        /// Units of weight that the job needs.
        weight: u64,
        /// Some of the workers that match the job's targets.
        #[serde(default)]
        servers: Vec<ServerRoom>,
    },
}

/// A candidate worker and its free capacity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerRoom {
    /// Its id.
    pub id: String,
    /// Whether its worker is polling.
    pub online: bool,
    /// Whether it accepts new jobs.
    pub enabled: bool,
    /// Whether it is finishing its jobs before it exits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// Whether it has said that it cannot begin jobs for now (S232).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub busy: bool,
    /// Free weight units; 0 if it is offline, disabled, draining or busy, and absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<u64>,
    /// Additional weight units that the job would need.
    pub missing: u64,
}

/// The response to a batch dry run. Its status is 200 even if items failed.
///
/// Each job sees the capacity that earlier items would use. No time is marked exact if jobs compete
/// or are delayed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "DryRunAnswer")]
#[schema(as = DryRunAnswer)]
#[non_exhaustive]
pub struct DryRunResponse {
    /// One result per job, in request order.
    pub results: Vec<Prediction>,
}

/// The prediction for one batch item. Exactly one of `why` and `problem` is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "DryRunResult")]
#[schema(as = DryRunResult)]
#[non_exhaustive]
pub struct Prediction {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The predicted outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<Box<Explanation>>,
    /// The error that the submission would return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<ProblemDetails>>,
}

impl FromIterator<Result<Explanation, ProblemDetails>> for DryRunResponse {
    fn from_iter<I: IntoIterator<Item = Result<Explanation, ProblemDetails>>>(items: I) -> Self {
        let results = items.into_iter().map(|item| {
            let (status, why, problem) = split_result(200, item.map(Box::new));
            Prediction {
                status,
                why,
                problem,
            }
        });
        Self {
            results: results.collect(),
        }
    }
}
