//! Log entries and their commands.
//!
//! The leader batches the commands that arrive during replication into the next [`Entry`]. These
//! types are stored: only append variants. A new field is an [`Attribute`].
//!
//! Commands are untrusted. The HTTP server validates them to fail early, and the state machine
//! validates them again, because only then is the state known.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::access::ApiKey;
use crate::model::attribute::Attribute;
use crate::model::batch::{PermitBatch, TakeBatch};
use crate::model::calendar::ZoneCalendar;
use crate::model::children::{ChildId, Spawn};
use crate::model::declaration::Declaration;
use crate::model::definitions::{Category, Event, Override, Settings, WorkerDefinition};
use crate::model::job::JobNumber;
use crate::model::ledger::{Denials, QuotaCredit};
use crate::model::limits::Limit;
use crate::model::named_quota::{Assignment, Quota, QuotaUse};
use crate::model::quota::{JobOptions, Report, Take};
use crate::model::quota_controls::{QuotaLimits, QuotaOverride, QuotaReset};
use crate::model::rerun::BulkStep;
use crate::model::task::TaskDeclaration;
use crate::model::time::{Instant, Stamp};
use crate::model::time_change::TimeChange;
use crate::model::trace::TraceContext;
use crate::model::triggers::{Firing, Notification};
use crate::model::workflow::StepRequest;

/// The term of the leader that proposed an entry (S39).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Term(pub u64);

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The proposer's term. The entry is ignored unless it matches the state's.
    pub term: Term,
    /// The leader's timestamp.
    pub stamp: Stamp,
    /// The commands, in order. An empty entry only advances time.
    pub commands: Vec<Command>,
}

/// Maximum number of commands per entry. Each item of a batch counts as one.
pub const COMMANDS_PER_ENTRY_MAX: usize = 1_000;

/// A request to change the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Starts a leader's term. The first command of its first entry (S39).
    Takeover,
    /// Submits a job.
    Submit(Box<JobRequest>),
    /// Confirms an attempt. The executor may run it only if this succeeds (S14).
    Started {
        /// The job.
        job: Box<str>,
        /// The attempt that the sender holds.
        attempt: u32,
        /// The sender, if it is a worker.
        from: Option<Holder>,
    },
    /// Reports the result of an attempt (S14).
    Completed {
        /// The job.
        job: Box<str>,
        /// The attempt that ended.
        attempt: u32,
        /// The exit code; 0 means success.
        code: i32,
        /// The executor's message, truncated to [`DESCRIPTION_BYTES_MAX`].
        description: Box<str>,
        /// The sender, if it is a worker.
        from: Option<Holder>,
    },
    /// Cancels a job (S48).
    Cancel {
        /// The job.
        job: Box<str>,
    },
    /// Creates or replaces an event (S8).
    PutEvent {
        /// The definition.
        event: Box<Event>,
        /// The required current revision; 0 means create only.
        if_revision: Option<u64>,
    },
    /// Deletes an event. Its waiting jobs are aborted when next evaluated (S10).
    DeleteEvent {
        /// The event.
        event: Box<str>,
        /// The required current revision.
        if_revision: Option<u64>,
    },
    /// Creates or replaces a category (S7).
    PutCategory {
        /// The definition.
        category: Box<Category>,
        /// The required current revision; 0 means create only.
        if_revision: Option<u64>,
    },
    /// Deletes a category that no event uses.
    DeleteCategory {
        /// The category.
        category: Box<str>,
        /// The required current revision.
        if_revision: Option<u64>,
    },
    /// Replaces the cluster settings (S51).
    PutSettings {
        /// The settings.
        settings: Box<Settings>,
        /// The required current revision; 0 means never set.
        if_revision: Option<u64>,
    },
    /// Creates or replaces a worker.
    PutWorker {
        /// The definition.
        worker: WorkerDefinition,
        /// The required current revision; 0 means create only.
        if_revision: Option<u64>,
    },
    /// Deletes a worker that has no active jobs, and requeues its starting jobs.
    DeleteWorker {
        /// The worker.
        worker: Box<str>,
        /// The required current revision.
        if_revision: Option<u64>,
    },
    /// Marks a worker online. Proposed for a new incarnation, and for the first heartbeat under
    /// each leader (S41, S42).
    WorkerSeen(Holder),
    /// Marks a worker offline after `server_timeout`, and requeues its starting jobs (S42).
    WorkerOffline(Holder),
    /// Aborts the active jobs of a worker whose lease expired (S42).
    WorkerLost(Holder),
    /// Ends an active attempt as `server_lost`, because its worker no longer reports it.
    AttemptMissing {
        /// The job.
        job: Box<str>,
        /// The missing attempt.
        attempt: u32,
        /// The worker.
        from: Holder,
    },
    /// Records a caller's first lease renewal under this leader (S41).
    CallerSeen {
        /// The caller's job.
        job: Box<str>,
    },
    /// Aborts a job whose caller lease expired (S46).
    LeaseExpired {
        /// The caller's job.
        job: Box<str>,
    },
    /// Discards a window and its count (S32).
    Reset {
        /// The pool or bucket.
        scope: Box<str>,
    },
    /// Discards all windows (S32).
    ResetAll,
    /// Overrides the limits of a pool or bucket (S33).
    PutOverride {
        /// The pool or bucket.
        scope: Box<str>,
        /// The override.
        sizes: Override,
    },
    /// Removes an override (S33).
    DeleteOverride {
        /// The pool or bucket.
        scope: Box<str>,
    },
    /// Resets the statistics.
    ResetStats,
    /// Attributes a command to an operator, for the audit log.
    By {
        /// The operator's name, truncated to [`ACTOR_BYTES_MAX`](crate::audit::ACTOR_BYTES_MAX).
        actor: Box<str>,
        /// The command, which must not be another `By`.
        command: Box<Command>,
    },
    /// Adds a Raft membership change to the audit log.
    MembersChanged(MemberChange),
    /// Disables a worker and requeues its starting jobs. It finishes its active jobs and
    /// exits.
    DrainWorker {
        /// The worker.
        worker: Box<str>,
    },
    /// Stops assigning jobs to this worker incarnation, and requeues its starting jobs.
    WorkerDraining(Holder),
    /// Ends an undelivered attempt with [`CODE_NOT_BEGUN`], because a required start action failed.
    StartActionFailed {
        /// The job.
        job: Box<str>,
        /// The attempt.
        attempt: u32,
        /// The error message, truncated to [`DESCRIPTION_BYTES_MAX`].
        description: Box<str>,
    },
    /// Upgrades the state to a format that every node supports. A lower format is ignored.
    RaiseFormat {
        /// The format.
        to: u32,
    },
    /// Records that a worker received the current settings, and so no longer relies on an earlier,
    /// longer lease (S41).
    WorkerTold {
        /// The worker.
        holder: Holder,
        /// The required current revision of the settings.
        settings_revision: u64,
    },
    /// Sets the memory budget (S57). Since format 2.
    SetMemoryBudget {
        /// The budget.
        bytes: u64,
    },
    /// Format 2's submission with [`Attribute::Key`] or [`Attribute::Trace`].
    SubmitWith {
        /// The request.
        request: Box<JobRequest>,
        /// The id of the sender's API key.
        key: Option<Arc<str>>,
        /// The sender's trace context.
        trace: Option<TraceContext>,
    },
    /// Creates an API key (S58). Since format 2.
    CreateKey(Arc<ApiKey>),
    /// Revokes an API key, if it exists (S58). Since format 2.
    RevokeKey {
        /// The key's id.
        key: Box<str>,
    },
    /// Sets whether nodes without a bootstrap key require keys (S58). Since format 2.
    RequireKeys(bool),
    /// Gives a worker to the owner of a key (S59). Since format 2.
    ClaimWorker {
        /// The worker.
        worker: Box<str>,
        /// The key's id.
        key: Arc<str>,
    },
    /// Format 2's submission with other attributes.
    SubmitWithOptions {
        /// The request.
        request: Box<JobRequest>,
        /// Its options.
        options: Box<JobOptions>,
        /// The id of the sender's API key.
        key: Option<Arc<str>>,
        /// The sender's trace context.
        trace: Option<TraceContext>,
    },
    /// Format 2's completion with [`Attribute::Costs`] or [`Attribute::Throttle`].
    CompletedWithReport {
        /// The job.
        job: Box<str>,
        /// The attempt that ended.
        attempt: u32,
        /// The exit code; 0 means success.
        code: i32,
        /// The executor's message, truncated to [`DESCRIPTION_BYTES_MAX`].
        description: Box<str>,
        /// The sender, if it is a worker.
        from: Option<Holder>,
        /// The costs and the throttle.
        report: Box<Report>,
    },
    /// Starts or extends a backoff (S66). Since format 2.
    BackOff {
        /// The pool or bucket.
        scope: Box<str>,
        /// The duration in seconds.
        for_s: u64,
    },
    /// Ends a backoff, if there is one (S66). Since format 2.
    ClearBackoff {
        /// The pool or bucket.
        scope: Box<str>,
    },
    /// Charges a bucket without a job (S72). Since format 2.
    Take(Box<Take>),
    /// Format 2's [`Command::PutEvent`] with [`Attribute::NoInheritedRates`].
    PutEventWith {
        /// The definition.
        event: Box<Event>,
        /// The required current revision; 0 means create only.
        if_revision: Option<u64>,
        /// Whether the event inherits the `rate` limits of its node, category and settings (S7).
        inherit_rates: bool,
    },
    /// Format 2's [`Command::PutOverride`] with [`Attribute::Count`].
    PutLargeOverride {
        /// The pool or bucket.
        scope: Box<str>,
        /// The override. Its own count is ignored.
        sizes: Override,
        /// The count.
        count: u64,
    },
    /// A command with optional fields (S74). Since format 3.
    With {
        /// The command, which must not be a `By` or another `With`.
        command: Box<Command>,
        /// The fields.
        attributes: Vec<Attribute>,
    },
    /// Creates or replaces a quota (S82). Since format 3.
    PutQuota {
        /// The definition.
        quota: Box<Quota>,
        /// The required current revision; 0 means create only.
        if_revision: Option<u64>,
        /// A calendar for each of its periods (S83).
        calendars: Vec<ZoneCalendar>,
    },
    /// Deletes a quota that is not in use (S78). Since format 3.
    DeleteQuota {
        /// The quota.
        quota: Box<str>,
        /// The required current revision.
        if_revision: Option<u64>,
    },
    /// Replaces a calendar, if a quota uses it (S83). Since format 3.
    SetCalendar(ZoneCalendar),
    /// Takes from a quota or charges it (S86). Since format 3.
    UseQuota(Box<QuotaUse>),
    /// Logs a browser session out (S112). Since format 3.
    EndSession {
        /// The id of the session's API key.
        key: Box<str>,
        /// When the session would expire.
        ends_at: Instant,
    },
    /// Sets how long worker jobs that did not succeed are kept (S98). Since format 3.
    SetFailedRetention {
        /// The duration.
        seconds: u64,
    },
    /// Adds a step of a bulk action to the audit log (S100). Since format 3.
    AuditBulk(Box<BulkStep>),
    /// Overrides limits of a quota or of one tenant, all or none (S124). Since format 4.
    OverrideQuota(Box<QuotaOverride>),
    /// Discards what some rates of a quota have counted (S126). Since format 4.
    ResetQuota(Box<QuotaReset>),
    /// Takes a failed job out of the recent failures (S127). Since format 4.
    Dismiss(JobNumber),
    /// Gives a tenant a plan, or ends its assignment (S132). Since format 4.
    AssignPlan(Box<Assignment>),
    /// Sets the cluster's time, forward or back (S139). Since format 5.
    SetTime(Box<TimeChange>),
    /// Clears the overrides of some limits of a quota or of one tenant (S141). Since format 5.
    ClearQuotaOverride(Box<QuotaLimits>),
    /// One step of making a quota with very many waiting tenants quick to edit (S147). Since format 5.
    PrepareEdit {
        /// The quota.
        quota: Box<str>,
    },
    /// Adds to budgets for their current period, or withdraws such credits (S151). Since format 5.
    CreditQuota(Box<QuotaCredit>),
    /// Counts takes that the leader has denied since its last such command (S154). Since format 5.
    CountDenials(Vec<Denials>),
    /// Several takes from a quota, with an outcome for each (S167). Since format 5.
    TakeBatch(Box<TakeBatch>),
    /// Several submissions of permits or completions, with an outcome for each (S168). Since format 5.
    PermitBatch(Box<PermitBatch>),
    /// Starts or extends a pause (S183). Since format 6.
    Pause {
        /// The ID of a pool, `rate` bucket or whole tenant. `event:ID` means all jobs of that event.
        scope: Box<str>,
        /// The duration in seconds. Without one, it lasts until it is resumed.
        for_s: Option<u64>,
        /// The reason.
        note: Box<str>,
    },
    /// Ends a pause, a backoff and an override that allows no jobs (S183). Since format 6.
    Resume {
        /// The same ID as for a pause.
        scope: Box<str>,
    },
    /// Moves a waiting job ahead of its tenant's other jobs in its pool (S187). Since format 6.
    Promote {
        /// The job.
        job: Box<str>,
        /// Its new priority. The default is that of the first of those jobs.
        priority: Option<i8>,
    },
    /// Advances a schedule, and submits the job of its latest due time (S199). Since format 7.
    Fire(Box<Firing>),
    /// Submits a job that reports failures (S203). Since format 7.
    Notify(Box<Notification>),
    /// Submits a step of a run (S207). Since format 7.
    Step(Box<StepRequest>),
    /// Makes a running attempt its job's last, ahead of its completion (S188). Since format 8.
    DeclineRetry {
        /// The job.
        job: Box<str>,
        /// The attempt.
        attempt: u32,
        /// The worker that runs it.
        from: Holder,
    },
    /// Lets workers without an event filter run a dedicated event's jobs again (S218). Since format 8.
    ReleaseEvent {
        /// The event.
        event: Box<str>,
    },
    /// Records the limits of a quota or an event that code has declared (S227). Since format 8.
    Declare(Box<Declaration>),
    /// A worker cannot begin jobs for now, or can again (S232). Since format 8.
    WorkerBusy {
        /// The worker.
        holder: Holder,
        /// Whether it is busy.
        is_busy: bool,
    },
    /// A worker will not begin an active attempt (S238, S253). Since format 8.
    AttemptUnreceived {
        /// The job id.
        job: Box<str>,
        /// The attempt number.
        attempt: u32,
        /// The worker.
        from: Holder,
    },
    /// Adds children to a running attempt (S240). Since format 8.
    Spawn(Box<Spawn>),
    /// Submits the children of an event that are due and have room (S241). Since format 8.
    SubmitChildren {
        /// The children's event.
        event: Arc<str>,
        /// How many at most.
        count: u32,
    },
    /// A worker asks that its attempts be requeued if it is lost (S248). Since format 9.
    RequeueIfLost(Holder),
    /// Cancels a child, whether or not it has been submitted (S241). Since format 9.
    CancelChild(ChildId),
    /// Records a version of a task (S251). Since format 9.
    DeclareTask(Box<TaskDeclaration>),
    /// Lets a worker that has just finished short jobs hold further ones (S253). Since format 9.
    RunAhead(RunAhead),
}

/// For how long a worker may hold a job before it begins it, in microseconds (S253).
pub const HOLD_US: i64 = 250_000;

/// The jobs that a worker may hold beyond its places (S253).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunAhead {
    /// The worker.
    pub holder: Holder,
    /// Sorted by event. It gets a job of one while it has fewer than this many beyond its places.
    pub events: Arc<[(Arc<str>, u32)]>,
}

/// A change of membership or leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// A node was added.
    Added {
        /// The node.
        node: u64,
        /// The node's peer address.
        peer: Box<str>,
    },
    /// A node was removed.
    Removed {
        /// The node.
        node: u64,
    },
    /// A leadership transfer was requested.
    HandedOver {
        /// The leader.
        from: u64,
        /// The target, or `None` for the most up-to-date node.
        to: Option<u64>,
    },
}

/// The exit code of an attempt whose command was never run.
pub const CODE_NOT_BEGUN: i32 = 125;

/// Maximum length of a result description, in bytes (S11).
pub const DESCRIPTION_BYTES_MAX: usize = 4_096;
/// The same for a completion whose code is not 0, from [`LIVE_OUTPUT`](crate::format::LIVE_OUTPUT) on.
pub const FAILED_DESCRIPTION_BYTES_MAX: usize = 16_384;

/// Upper bound for the `params_bytes_max` setting (S11).
pub const PARAMS_BYTES_MAX: usize = 65_536;

/// Identifies a worker process. Each restart is a new incarnation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holder {
    /// The worker's id.
    pub worker: Box<str>,
    /// An id that the worker chooses at startup.
    pub incarnation: Box<str>,
}

/// Who executes a job (S13).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Executor {
    /// A worker.
    #[default]
    Worker,
    /// The client that submitted the job.
    Caller,
    /// The cluster, which submits the steps of a workflow (S207). No submission may name it. Since format 7.
    Cluster,
}

/// The node of a workflow job that a job is submitted from (S9).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Parent {
    /// The workflow job.
    pub job: Box<str>,
    /// Its node.
    pub node: Box<str>,
}

/// A submission request before defaults are applied. Requests that reuse an id are compared in this
/// form (S40).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRequest {
    /// The job's id.
    pub id: Box<str>,
    /// The event, if any.
    pub event: Option<Box<str>>,
    /// Replaces the event's priority; −100 to 100.
    pub priority: Option<i8>,
    /// Replaces the event's parameters. Raw JSON.
    #[serde(with = "serde_bytes")]
    pub params: Option<Box<[u8]>>,
    /// A fingerprint of the parsed request, independent of its formatting. If present, it alone
    /// decides whether two requests are equal (S40).
    pub request_hash: Option<u64>,
    /// First in precedence (S7).
    pub limits: Vec<Limit>,
    /// Replaces the event's targets, unless empty.
    pub targets: Option<Vec<Box<str>>>,
    /// Seconds to wait before admission.
    pub delay_s: Option<u64>,
    /// The workflow node that it is submitted from.
    pub parent: Option<Parent>,
    /// Defaults to [`Executor::Worker`].
    pub executor: Option<Executor>,
    /// The caller lease in seconds. Defaults to the cluster setting (S46).
    pub lease_s: Option<u64>,
}
