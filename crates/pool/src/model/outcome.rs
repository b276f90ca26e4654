//! The results of applying an entry.
//!
//! Every command, or each item of a batch, has exactly one outcome. A rejection is a value and changes nothing. Job status
//! changes are also reported as notifications for long polls and streams; a consumer that misses
//! one can query the state.

use crate::model::command::Term;
use crate::model::eviction::Eviction;
use crate::model::limits::{InvalidField, Style};
use crate::model::time::Instant;
use crate::model::trace::TraceContext;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

// Released names.

/// The result of applying one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The entry's index in the log.
    pub index: u64,
    /// The entry's timestamp, or the previous one if that is later (S36).
    pub at: Instant,
    /// One outcome per command or item of a batch, or an error if the entry came from another leader term.
    pub outcomes: Result<Vec<Outcome>, NotLeader>,
    /// All job status changes, in order.
    pub moves: Vec<Move>,
    /// Rate decisions in order, up to [`RATE_CHECKS_PER_ENTRY_MAX`]. Empty unless enabled with
    /// [`ClusterState::record_rate_checks`](crate::ClusterState::record_rate_checks).
    pub checks: Vec<RateCheck>,
    /// The trace context of the job of each check.
    pub traces: Vec<Option<TraceContext>>,
    /// The finished jobs that were evicted before their time, for telemetry (S122).
    pub evictions: Vec<Eviction>,
}

/// Maximum number of rate checks reported per entry. The rest are dropped.
pub const RATE_CHECKS_PER_ENTRY_MAX: usize = 10_000;

/// A rate limit decision, for telemetry (S44).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateCheck {
    /// The pool or bucket.
    pub key: Box<str>,
    /// The effective starts per window.
    pub count: u32,
    /// The effective window, in seconds.
    pub window_s: u32,
    /// The algorithm.
    pub style: Style,
    /// The decision.
    pub outcome: RateOutcome,
}

/// The result of a rate check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RateOutcome {
    /// The job started and was counted.
    Acquired,
    /// The rate was exhausted and the job was aborted.
    Skipped,
    /// The rate was exhausted and the job waits.
    Throttled,
}

impl RateOutcome {
    /// The lowercase name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            RateOutcome::Acquired => "acquired",
            RateOutcome::Skipped => "skipped",
            RateOutcome::Throttled => "throttled",
        }
    }
}

/// The entry came from another leader term and changed nothing (S39).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotLeader {
    /// The current term.
    pub term: Term,
}

/// The result of one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command succeeded.
    Done,
    /// A job command succeeded.
    Job(JobOutcome),
    /// A definition was stored at this revision.
    Stored {
        /// Increases with each update.
        revision: u64,
    },
    /// The command was rejected and changed nothing.
    Refused(Refusal),
}

/// The result of a job command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOutcome {
    /// The job.
    pub job: Arc<str>,
    /// The job's status after scheduling.
    pub status: JobStatus,
    /// Whether the command was a duplicate of an earlier one (S40).
    pub repeated: bool,
}

/// A notification that a job's status changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The job.
    pub job: Arc<str>,
    /// The new status.
    pub status: JobStatus,
    /// The worker that the job left, if an attempt ended.
    pub left: Option<Arc<str>>,
}

/// The status of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobStatus {
    /// Not due yet.
    Delayed,
    /// Waiting in its pool's queue.
    Queued,
    /// Started, but not confirmed.
    Starting {
        /// The attempt number, from 1.
        attempt: u32,
        /// The worker, or `None` if the caller executes the job.
        worker: Option<Arc<str>>,
    },
    /// Confirmed by the executor.
    Active {
        /// The attempt number, from 1.
        attempt: u32,
        /// The worker, or `None` if the caller executes the job.
        worker: Option<Arc<str>>,
    },
    /// Finished with an exit code.
    Complete {
        /// The exit code; 0 means success.
        code: i32,
    },
    /// Ended without an exit code.
    Aborted {
        /// The abort reason.
        reason: Reason,
    },
}

impl JobStatus {
    /// True for `complete` and `aborted`.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self, JobStatus::Complete { .. } | JobStatus::Aborted { .. })
    }
}

/// Why a job was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// A rate was exhausted.
    RateLimited,
    /// The pool was at its concurrency limit.
    ConcurrencyLimited,
    /// The queue was full.
    QueueFull,
    /// No eligible worker had capacity.
    NoWorker,
    /// The worker's lease expired.
    WorkerLost,
    /// Too many starts were not confirmed in time.
    StartTimeout,
    /// The caller's lease expired.
    LeaseExpired,
    /// It was cancelled.
    Cancelled,
    /// Its event was deleted.
    EventMissing,
    /// The job exceeded its time limit.
    TimeLimit,
}

impl Reason {
    /// All reasons, in the order of their counters.
    pub const ALL: [Reason; 10] = [
        Reason::RateLimited,
        Reason::ConcurrencyLimited,
        Reason::QueueFull,
        Reason::NoWorker,
        Reason::WorkerLost,
        Reason::StartTimeout,
        Reason::LeaseExpired,
        Reason::Cancelled,
        Reason::EventMissing,
        Reason::TimeLimit,
    ];

    /// The stable code, such as `rate_limited`.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Reason::RateLimited => "rate_limited",
            Reason::ConcurrencyLimited => "concurrency_limited",
            Reason::QueueFull => "queue_full",
            Reason::NoWorker => "no_server",
            Reason::WorkerLost => "server_lost",
            Reason::StartTimeout => "start_timeout",
            Reason::LeaseExpired => "lease_expired",
            Reason::Cancelled => "cancelled",
            Reason::EventMissing => "event_missing",
            Reason::TimeLimit => "time_limit",
        }
    }
}

/// Why a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Validation failed (S6).
    Invalid(InvalidField),
    /// No such job.
    UnknownJob,
    /// The attempt is not current, so the sender must not run it (S14).
    StaleAttempt,
    /// The attempt was not confirmed yet (S14).
    NotActive,
    /// The job has ended (S14).
    Final,
    /// The id was used for another request (S40).
    IdConflict,
    /// No such event (S10).
    EventMissing {
        /// The event id.
        event: Box<str>,
    },
    /// The event is disabled (S10).
    EventDisabled {
        /// The event id.
        event: Box<str>,
    },
    /// The parent job is unknown or has ended (S9).
    UnknownParent {
        /// The parent's job id.
        job: Box<str>,
    },
    /// The parent job has no such node (S9).
    UnknownNode {
        /// The node's id, as given.
        node: Box<str>,
    },
    /// The limit on the number or size of unfinished jobs was reached (S47, S57).
    ClusterFull,
    /// The limit on objects of this type was reached.
    TooMany {
        /// The limit.
        most: u64,
    },
    /// No such worker.
    UnknownWorker {
        /// The worker id.
        worker: Box<str>,
    },
    /// A newer incarnation replaced this worker (S42).
    Superseded,
    /// No such category.
    UnknownCategory {
        /// The category id.
        category: Box<str>,
    },
    /// The revision precondition failed.
    RevisionConflict {
        /// The current revision, or 0 if the definition does not exist.
        revision: u64,
    },
    /// The category, worker or quota is in use and cannot be deleted.
    InUse {
        /// An event or job that uses it.
        by: Box<str>,
    },
    /// A take was denied (S72, S86).
    RateLimited,
    /// No such quota (S79). Since format 3.
    UnknownQuota {
        /// The quota's name.
        quota: Box<str>,
    },
    /// The owner's unfinished jobs have reached the limit of the key (S106). Since format 3.
    OwnerFull {
        /// The key's owner.
        owner: Box<str>,
        /// The limit.
        most: u64,
    },
    /// Admission would abort the rerun, so none was created (S100). Since format 3.
    NotAdmitted {
        /// The reason for which it would be aborted.
        reason: Reason,
    },
    /// The quota's tenants have reached their share of the memory budget (S121). Since format 4.
    TenantsFull {
        /// The quota's name.
        quota: Box<str>,
    },
    /// A charge names another tenant than the work with its usage ID (S223). Since format 8.
    UsageOfOtherTenant,
}

/// The field that a refusal names if the sender's key was revoked.
const SENDER_FIELD: &str = "authorization";

impl Refusal {
    pub(crate) fn revoked_sender() -> Self {
        Refusal::Invalid(InvalidField::new(
            SENDER_FIELD,
            "a revoked key",
            "a valid key",
        ))
    }

    /// Whether the command was refused because its sender's key had been revoked.
    #[must_use]
    pub fn is_revoked_sender(&self) -> bool {
        matches!(self, Refusal::Invalid(fault) if fault.field == SENDER_FIELD)
    }

    /// For a caller that confirms, renews or completes the job of a workflow with `run: cluster` (S207).
    #[must_use]
    pub fn run_has_no_executor() -> Self {
        let allowed = "a job that a worker or its caller executes; this one ends with its steps, or when it is cancelled";
        Refusal::Invalid(InvalidField::new(
            "id",
            "a workflow with `run: cluster`",
            allowed,
        ))
    }

    pub(crate) fn unknown_worker(worker: &str) -> Self {
        Refusal::UnknownWorker {
            worker: worker.into(),
        }
    }

    /// The stable error code.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Refusal::Invalid(_) => "invalid_request",
            Refusal::UnknownJob => "unknown_job",
            Refusal::StaleAttempt => "stale_attempt",
            Refusal::NotActive => "not_active",
            Refusal::Final => "final",
            Refusal::IdConflict | Refusal::UsageOfOtherTenant => "id_conflict",
            Refusal::EventMissing { .. } => "event_missing",
            Refusal::EventDisabled { .. } => "event_disabled",
            Refusal::UnknownParent { .. } => "unknown_parent",
            Refusal::UnknownNode { .. } => "unknown_node",
            Refusal::ClusterFull => "cluster_full",
            Refusal::TooMany { .. } | Refusal::TenantsFull { .. } => "too_many",
            Refusal::UnknownWorker { .. } => "unknown_server",
            Refusal::Superseded => "superseded",
            Refusal::UnknownCategory { .. } => "unknown_category",
            Refusal::RevisionConflict { .. } => "revision_conflict",
            Refusal::InUse { .. } => "in_use",
            Refusal::NotAdmitted { reason } => reason.code(),
            Refusal::RateLimited => "rate_limited",
            Refusal::OwnerFull { .. } => "queue_full",
            Refusal::UnknownQuota { .. } => "unknown_quota",
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Invalid(error) => error.fmt(f),
            Refusal::TooMany { most } => write!(f, "too_many (at most {most})"),
            Refusal::RevisionConflict { revision } => {
                write!(f, "revision_conflict (current revision is {revision})")
            }
            other => f.write_str(other.code()),
        }
    }
}
