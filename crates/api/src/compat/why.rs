//! The released forms of explanations and dry runs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::pools::WindowView;
use super::problem::Problem;
use super::{boxed, list};
use crate::jobs::{AbortReason, JobState};
use crate::limits::Mode;
use crate::pools::Override;
use crate::time::Timestamp;
use crate::why::{DryRunResponse, Explanation, GateDetail, GateStatus, Prediction, ServerRoom};

/// Explains a job's state, or predicts it in a dry run.
///
/// Superseded by [`Explanation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhyView {
    /// The job's id. A dry run without an id gets a generated one.
    pub id: String,
    /// The current state, or the state right after the launch.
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
    /// The server of that attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The pool (S9). Absent until the job's limits are resolved (S8).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The number of jobs ahead of it in the queue; 0 for the head.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// The head of the queue, if that is another job (S17, S20).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<String>,
    /// The gates in evaluation order (S12). Empty once the job has started or ended.
    #[serde(default)]
    pub gates: Vec<GateView>,
    /// The earliest possible start, taking override expiry into account. Absent if time alone
    /// cannot unblock the job, or if it is or will be aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest_at: Option<Timestamp>,
    /// Whether the job waits only for time, and so starts at `earliest_at`. Absent without that
    /// field.
    ///
    /// Otherwise the time is a lower bound, shared by all jobs behind the same head, and the job
    /// may still be aborted. That is the case if:
    ///
    /// - other jobs are ahead in its queue (`behind`);
    /// - other jobs may take its capacity first (`ahead` lists them for buckets, but not for
    ///   servers or delayed jobs);
    /// - it is delayed while other jobs wait in its pool; or
    /// - its limits are not resolved yet (S8).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest_is_exact: Option<bool>,
    /// When the job is predicted to be aborted with `reason`, because it will hit an exhausted rate
    /// limit in `skip` mode or cannot queue (S16, S20).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborts_at: Option<Timestamp>,
}

/// One admission check of a job.
///
/// Superseded by [`GateStatus`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GateView {
    /// The kind of gate and its current usage.
    #[serde(flatten)]
    pub what: GateKind,
    /// Whether it would let the job through now.
    pub open: bool,
    /// Whether the job is the queue's head and is reconsidered when this gate opens (S20). The job
    /// is blocked by its first closed gate, which may be another one that has closed since.
    pub waited_for: bool,
    /// When the gate is predicted to open, taking override expiry into account. Absent if it is
    /// open or time alone cannot open it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opens_at: Option<Timestamp>,
}

/// The kinds of gates: `gate` in JSON.
///
/// Superseded by [`GateDetail`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "gate", rename_all = "snake_case")]
pub enum GateKind {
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
        /// The pool's id, or `rate:KEY`.
        id: String,
        /// What happens to a blocked job. If absent, the queue limit decides.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mode: Option<Mode>,
        /// Maximum starts in the open window, or in the one that the job would open.
        max: u64,
        /// The open window, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        window: Option<Box<WindowView>>,
        /// The override, if it sets the rate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        r#override: Option<Override>,
        /// For a bucket: the heads of other pools with a queued job that precedes this one or may
        /// use the bucket first, whichever gate they wait for. Listed in queue order.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        ahead: Vec<String>,
    },
    /// A server with free capacity.
    Server {
        /// Units of weight that the job needs.
        weight: u64,
        /// Some of the servers that match the job's targets.
        #[serde(default)]
        servers: Vec<ServerRoom>,
    },
}

/// The response to a batch dry run. Its status is 200 even if items failed.
///
/// Each job sees the capacity that earlier items would use. No time is marked exact if jobs compete
/// or are delayed.
///
/// Superseded by [`DryRunResponse`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DryRunAnswer {
    /// One result per job, in request order.
    pub results: Vec<DryRunResult>,
}

/// The prediction for one batch item. Exactly one of `why` and `problem` is set.
///
/// Superseded by [`Prediction`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DryRunResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The predicted outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<Box<WhyView>>,
    /// The error that the launch would return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<Problem>>,
}

convert!(WhyView <=> Explanation {
    id, state, reason, code, attempt, server, pool, position, behind, gates: list, earliest_at,
    earliest_is_exact, aborts_at,
});
convert!(DryRunAnswer <=> DryRunResponse { results: list });
convert!(DryRunResult <=> Prediction { status, why: boxed, problem: boxed });

impl From<GateView> for GateStatus {
    fn from(from: GateView) -> Self {
        Self {
            open: from.open,
            waited_for: from.waited_for,
            opens_at: from.opens_at,
            ..Self::new(from.what.into())
        }
    }
}

impl From<GateStatus> for GateView {
    fn from(from: GateStatus) -> Self {
        Self {
            what: from.what.into(),
            open: from.open,
            waited_for: from.waited_for,
            opens_at: from.opens_at,
        }
    }
}

impl From<GateKind> for GateDetail {
    fn from(from: GateKind) -> Self {
        match from {
            GateKind::Slot {
                running,
                amount,
                holders,
                r#override,
            } => Self::Slot {
                running,
                amount,
                holders,
                r#override,
            },
            GateKind::Rate {
                id,
                mode,
                max,
                window,
                r#override,
                ahead,
            } => Self::Rate {
                id,
                mode,
                max,
                window: boxed(window),
                r#override,
                ahead,
            },
            GateKind::Server { weight, servers } => Self::Server { weight, servers },
        }
    }
}

impl From<GateDetail> for GateKind {
    fn from(from: GateDetail) -> Self {
        match from {
            GateDetail::Slot {
                running,
                amount,
                holders,
                r#override,
            } => Self::Slot {
                running,
                amount,
                holders,
                r#override,
            },
            GateDetail::Rate {
                id,
                mode,
                max,
                window,
                r#override,
                ahead,
            } => Self::Rate {
                id,
                mode,
                max,
                window: boxed(window),
                r#override,
                ahead,
            },
            GateDetail::Server { weight, servers } => Self::Server { weight, servers },
        }
    }
}
