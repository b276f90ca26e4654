//! Stored audit records (S53).

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::access::Role;
use crate::model::definitions::{Algo, EventKind, Node, ResolveLimits, StartAction};
use crate::model::limits::Limit;
use crate::model::named_quota::{Plan, QuotaRate};
use crate::model::time::Instant;

/// Maximum number of records of each kind: assignments, credits, backoffs, changes to single jobs, admins' other records, and other
/// keys' records. The oldest are dropped first.
pub const AUDIT_RECORDS_MAX: usize = 10_000;

/// Actor names are truncated to this many bytes.
pub const ACTOR_BYTES_MAX: usize = 128;

/// Format 1 descriptions are truncated to this many bytes.
pub const CHANGE_BYTES_MAX: usize = 1_024;

/// Budget for the variable-length values of one record. Fields beyond it are [`Value::Omitted`].
pub const VALUES_BYTES_MAX: usize = 8_192;

/// One administrative change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// The timestamp of the log entry.
    pub at: Instant,
    /// The index of the log entry.
    pub index: u64,
    /// Who made the change; empty if unknown.
    pub actor: Box<str>,
    /// What was done.
    pub action: Action,
    /// The id of the definition, pool, bucket or node; empty for cluster-wide changes.
    pub target: Box<str>,
    /// The definition's new revision, if it has one.
    pub revision: Option<u64>,
    /// The description stored by format 1. Later formats leave it empty and store [`AuditValues`].
    pub change: Box<str>,
}

/// What an operator did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after their commands")]
pub enum Action {
    PutEvent,
    DeleteEvent,
    PutCategory,
    DeleteCategory,
    PutSettings,
    PutWorker,
    DeleteWorker,
    DrainWorker,
    PutOverride,
    DeleteOverride,
    Reset,
    ResetAll,
    ResetStats,
    AddMember,
    RemoveMember,
    Transfer,
    CreateKey,
    RevokeKey,
    ClearBackoff,
    PutQuota,
    DeleteQuota,
    RetryJobs,
    CancelJobs,
    DismissJobs,
    AssignPlan,
    SetTime,
    CreditQuota,
    ClearCredits,
    BackOff,
    Pause,
    Resume,
    PromoteJob,
    ReplaceJob,
}

/// The before and after values of the [`AuditRecord`] with the same number. Since format 2.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditValues {
    /// Whether the target existed before the change.
    pub has_before: bool,
    /// Whether the target exists after the change.
    pub has_after: bool,
    /// The changed fields. An override lists all its fields, because it is replaced as a whole.
    pub fields: Vec<FieldChange>,
}

/// One field before and after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldChange {
    /// The field.
    pub field: Field,
    /// Its old value.
    pub before: Value,
    /// Its new value.
    pub after: Value,
}

/// An audited field. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the fields of the definitions")]
pub enum Field {
    Title,
    Kind,
    Enabled,
    Category,
    Limits,
    Targets,
    Algo,
    Priority,
    Params,
    Nodes,
    ResolveLimits,
    OnStart,
    Groups,
    MaxJobs,
    StartTimeout,
    MaxStartAttempts,
    WorkerTimeout,
    JobTimeout,
    Lease,
    Retention,
    FinishedMax,
    UnfinishedMax,
    MaxClockStep,
    ParamsBytesMax,
    UniversalEventLimits,
    UniversalWorkflowLimits,
    Count,
    Window,
    Amount,
    ExpiresAt,
    Note,
    PeerAddress,
    Leader,
    MemoryBudget,
    Role,
    Owner,
    Events,
    CapacityKeys,
    Worker,
    KeysRequired,
    InheritRates,
    Quota,
    QueueTimeout,
    Max,
    Queue,
    Rates,
    TenantMax,
    TenantQueue,
    TenantRates,
    ReservePercent,
    Read,
    Tenants,
    PriorityMax,
    BackoffMax,
    FailedRetention,
    Filter,
    Jobs,
    Discarded,
    Parents,
    Plans,
    FollowVendor,
    Plan,
    Time,
    Units,
    StartsOn,
    Credits,
    ReplacedBy,
    Schedule,
    TimeZone,
    Notify,
    Tenant,
    Run,
    NodesAfter,
    NodesParams,
    NodePools,
    Dedicated,
    NodesTargets,
    NodesAlways,
}

/// The value of an audited field. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the types that they hold")]
pub enum Value {
    Unset,
    /// Not stored, because the record would exceed [`VALUES_BYTES_MAX`].
    Omitted,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Instant(Instant),
    Text(Box<str>),
    Texts(Vec<Box<str>>),
    Json(#[serde(with = "serde_bytes")] Box<[u8]>),
    Kind(EventKind),
    Algo(Algo),
    ResolveLimits(ResolveLimits),
    Limits(Vec<Limit>),
    Nodes(Vec<Node>),
    /// Header values are empty, because they often hold credentials.
    StartAction(Box<StartAction>),
    Role(Role),
    Rates(Vec<QuotaRate>),
    /// Units by the name of a quota's rate, or else by window ID.
    Amounts(Vec<(Box<str>, u64)>),
    Plans(Vec<Plan>),
}
