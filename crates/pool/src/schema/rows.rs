//! The rows of a snapshot. They are encoded by position, so only append to the list.
//!
//! Each kind of row is in one table, which its part declares in its own `tables.rs`.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::access::{GroupSource, JobOrigin, KeyHash, Restrictions, StoredKey};
use crate::model::attribute::{Attribute, DefinitionId};
use crate::model::audit::{AuditRecord, AuditValues};
use crate::model::calendar::ZoneCalendar;
use crate::model::children::{Child, ChildId, FanOut, FanOutId};
use crate::model::declaration::Declarations;
use crate::model::format::{
    API_KEYS, ATTRIBUTES, AUDIT_VALUES, BATCHES, BOUND_READS, BUSY_WORKERS, CHOSEN_IDS,
    CLUSTER_WORKFLOWS, COMPACT_TENANTS, DECLARED_LIMITS, DEDICATED_EVENTS, EVENT_CONTROLS,
    FAILED_JOBS, FAIR_SCHEDULING, FAN_OUTS, FORMAT_FIRST, INHERITED_PLACES, ISOLATED_WORKERS,
    KEPT_RESULTS, KILLED_DRAINS, LANES, LEDGER, LEDGER_ISOLATION, LIMIT_OVERRIDES, MEMORY_BUDGET,
    NAMED_QUOTAS, PARENT_LIMITS, PAUSES, QUOTA_CONTROLS, QUOTA_OPTIONS, QUOTAS, RECEIPTS,
    REFUND_RECORDS, RUN_AHEAD, SEPARATE_SENDERS, SHARED_CLUSTERS, SHARED_PARAMS, SUSPECTS,
    TASK_VERSIONS, TENANT_MONTHS, TENANT_READS, TIME_CHANGES, TRIGGERS, USAGE_HISTORY,
    VENDOR_CALLS, WORKER_CHURN, WORKER_SAFEGUARDS,
};
use crate::model::job::{
    ClassNumber, EventResults, Job, JobNumber, Params, PastAttempts, Promotion, ResultJobs,
    ScopeNumber, SpecNumber, Suspect, WorkerNumber,
};
use crate::model::job_spec::JobSpec;
use crate::model::ledger::{
    AccountKey, Adoption, AttemptCharge, Book, Cells, Compaction, DeferredUsage, Metadata,
    Migration, MonthStarts, Reset, Segment,
};
use crate::model::named_quota::PlanInheritance;
use crate::model::named_quota::QuotaOptions;
use crate::model::nesting::Nesting;
use crate::model::pace::Pace;
use crate::model::queue::{
    FlowKey, FlowState, HeadGates, LaneMigration, ManagedQueue, QueueKey, Tagged,
};
use crate::model::quota::JobOptions;
use crate::model::receipt::{Grants, Receipt};
use crate::model::refund::{LeaderChange, RefundCause};
use crate::model::rerun::{JobLink, ReplacedKey};
use crate::model::scope::{Gate, Pause, Scope, SplitOverride};
use crate::model::series::{
    Counts, Point, PointKey, Series, SeriesNumber, Step, TrackedTenant, UsageDay,
};
use crate::model::session::EndedSessions;
use crate::model::share::ShareClock;
use crate::model::slowdown::Slowdown;
use crate::model::task::{TaskRecord, WorkerTasks};
use crate::model::tenant::{TenantRow, TenantSet};
use crate::model::time::Instant;
use crate::model::triggers::{NotificationState, RunTotals, ScheduleState};
use crate::model::value::JobValue;
use crate::model::worker::{EventFilters, Worker};
use crate::model::workflow::{Run, StepId, StepOutput};
use crate::schema::header::{Header, StoredCategory, StoredEvent, StoredQuota};

macro_rules! rows {
    ($($(#[$doc:meta])* $variant:ident($($field:ty),+) since $format:ident;)*) => {
        /// One row of a snapshot: the header, then the tables in this order.
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum Row<'a> {
            /// The header and the digest of the whole state. Always the first row.
            Header(Box<Header>, u64),
            $($(#[$doc])* $variant($($field),+),)*
        }

        /// Identifies a table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum RowKind {
            $($variant,)*
        }

        impl RowKind {
            /// In snapshot order.
            pub(crate) const ALL: &[RowKind] = &[$(RowKind::$variant,)*];
        }

        impl Row<'_> {
            /// The format that introduced this kind of row (S52).
            #[must_use]
            pub fn format(&self) -> u32 {
                match self {
                    Row::Header(..) => FORMAT_FIRST,
                    $(Row::$variant(..) => $format,)*
                }
            }

            /// `None` for the header.
            pub(crate) fn kind(&self) -> Option<RowKind> {
                match self {
                    Row::Header(..) => None,
                    $(Row::$variant(..) => Some(RowKind::$variant),)*
                }
            }
        }
    };
}

rows! {
    /// An event.
    Event(Cow<'a, StoredEvent>) since FORMAT_FIRST;
    /// A category.
    Category(Cow<'a, StoredCategory>) since FORMAT_FIRST;
    /// A worker.
    Worker(WorkerNumber, Cow<'a, Worker>) since FORMAT_FIRST;
    /// An interned job spec.
    Spec(SpecNumber, Cow<'a, JobSpec>) since FORMAT_FIRST;
    /// A pool or bucket.
    Scope(ScopeNumber, Cow<'a, Scope>) since FORMAT_FIRST;
    /// A job.
    Job(JobNumber, Cow<'a, Job>) since FORMAT_FIRST;
    /// The parameters of a job.
    Params(JobNumber, Cow<'a, Params>) since FORMAT_FIRST;
    /// Sliding window history: window number, time and units charged.
    Run(u64, Instant, u32) since FORMAT_FIRST;
    /// A waiter class segment: class, order of the first head, and gate.
    ClassSegment(ClassNumber, u64, Gate) since FORMAT_FIRST;
    /// An audit record and its number.
    Audit(u64, Cow<'a, AuditRecord>) since FORMAT_FIRST;
    /// The before and after values of the audit record with this number.
    AuditValues(u64, Cow<'a, AuditValues>) since AUDIT_VALUES;
    /// Inherited parameters, keyed by their hash (S56).
    SharedParams(u64, Cow<'a, Params>) since SHARED_PARAMS;
    /// The key of the parameters that a job inherited. Such a job has no [`Row::Params`].
    ParamsKey(JobNumber, u64) since SHARED_PARAMS;
    /// The memory budget in bytes. Without this row, the default applies (S57).
    MemoryBudget(u64) since MEMORY_BUDGET;
    /// An API key.
    Key(StoredKey) since API_KEYS;
    /// The number of a revocation, from 1, and the hash of the revoked key (S58).
    RevokedKey(u64, KeyHash) since API_KEYS;
    /// Whether nodes without a bootstrap key require keys. Without this row, they do not.
    KeysRequired(bool) since API_KEYS;
    /// The owner of a job, and its trace context if it was submitted on format 2.
    JobOrigin(JobNumber, JobOrigin) since API_KEYS;
    /// The owner of a worker.
    WorkerOwner(WorkerNumber, Arc<str>) since API_KEYS;
    /// The units of a [`Row::Run`] that exceed 32 bits.
    LargeRun(u64, Instant, u64) since QUOTAS;
    /// The 64-bit count that replaces the 32-bit one of a scope's override (S68).
    LargeOverride(ScopeNumber, u64) since QUOTAS;
    /// The end of a backoff. One that has ended may await its sweep (S66).
    Backoff(ScopeNumber, Instant) since QUOTAS;
    /// The costs and tenant of a job.
    JobOptions(JobNumber, Arc<JobOptions>) since QUOTAS;
    /// How often a job was requeued because the vendor refused it (S67).
    Throttles(JobNumber, u32) since QUOTAS;
    /// A queue whose head is managed.
    Queue(QueueKey, Cow<'a, ManagedQueue>) since QUOTAS;
    /// How often a queue has gone to the back after a start, which orders the turns (S69).
    LastTurn(u64) since QUOTAS;
    /// An event that was stored on format 2 and drops inherited rates.
    NoInheritedRates(Box<str>) since QUOTAS;
    /// The attributes of a job (S74).
    JobAttributes(JobNumber, Arc<[Attribute]>) since ATTRIBUTES;
    /// The attributes of a definition (S74).
    DefinitionAttributes(DefinitionId, Arc<[Attribute]>) since ATTRIBUTES;
    /// The earlier attempts of an unfinished job (S75, S76).
    PastAttempts(JobNumber, Cow<'a, PastAttempts>) since WORKER_CHURN;
    /// A worker that no admin configured, and when it expires if it is idle (S77).
    WorkerExpiry(WorkerNumber, Option<Instant>) since WORKER_CHURN;
    /// A quota, by its pool (S78).
    Quota(ScopeNumber, Cow<'a, StoredQuota>) since NAMED_QUOTAS;
    /// A calendar that a quota uses (S83).
    Calendar(Cow<'a, ZoneCalendar>) since NAMED_QUOTAS;
    /// The gates that a managed head has waited out, and those that it keeps from later jobs (S93).
    HeadGates(JobNumber, Cow<'a, HeadGates>) since FAIR_SCHEDULING;
    /// The virtual finish time of a quota's head, and its place among other pools' jobs (S95).
    HeadTag(JobNumber, Tagged) since FAIR_SCHEDULING;
    /// The virtual time of fair queueing in a quota's pool, at one priority (S95).
    ShareClock(ScopeNumber, i8, Cow<'a, ShareClock>) since FAIR_SCHEDULING;
    /// What a tenant was charged in a pool at one priority, in microseconds of virtual time (S95).
    ShareAccount((ScopeNumber, i8, Option<Arc<str>>), u64) since FAIR_SCHEDULING;
    /// The number of an audit record whose sender was not an admin (S110).
    NonAdminAudit(u64) since SEPARATE_SENDERS;
    /// The ended sessions of an API key or the bootstrap key (S112).
    EndedSessions(Box<str>, Cow<'a, EndedSessions>) since SEPARATE_SENDERS;
    /// The restrictions of an API key (S106).
    KeyRestrictions(Arc<str>, Arc<Restrictions>) since SHARED_CLUSTERS;
    /// The API key that set the end of a backoff (S106).
    BackoffKey(ScopeNumber, Arc<str>) since SHARED_CLUSTERS;
    /// Who chose the groups of a worker (S108).
    GroupSource(WorkerNumber, GroupSource) since SHARED_CLUSTERS;
    /// The part of a pool's usage history that still changes (S102).
    Series(SeriesNumber, Cow<'a, Box<Series>>) since USAGE_HISTORY;
    /// A closed minute or hour of a series (S102).
    SeriesPoint(PointKey, Cow<'a, Point>) since USAGE_HISTORY;
    /// A tenant of a series' open minute or hour (S104).
    SeriesTenant((SeriesNumber, Step, Arc<str>), Cow<'a, TrackedTenant>) since USAGE_HISTORY;
    /// How long failed jobs are kept, in seconds. Without this row, the default applies (S98).
    FailedRetention(u64) since FAILED_JOBS;
    /// The receipt of a take or charge (S119).
    Receipt(u64, Receipt) since RECEIPTS;
    /// What the tenant rows of a quota share (S120).
    TenantSet(u64, Cow<'a, TenantSet>) since COMPACT_TENANTS;
    /// The windows of a tenant (S120).
    Tenant(u64, Cow<'a, TenantRow>) since COMPACT_TENANTS;
    /// The newest scope of format 3 that may still have to move into a tenant's row (S120).
    TenantMigration(ScopeNumber) since COMPACT_TENANTS;
    /// Marks an override as that of a quota, and has its author (S125).
    QuotaOverride(ScopeNumber, Arc<str>) since QUOTA_CONTROLS;
    /// A day on which tenants used a quota (S130).
    UsageDay(u64, Cow<'a, UsageDay>) since QUOTA_CONTROLS;
    /// What a tenant used on such a day (S130).
    DailyTotal((u64, Arc<str>), Cow<'a, Counts>) since QUOTA_CONTROLS;
    /// The parents, plans and other options of a quota (S131, S132).
    QuotaOptions(ScopeNumber, Cow<'a, QuotaOptions>) since QUOTA_OPTIONS;
    /// The plan of a tenant in a quota (S132).
    Assignment((ScopeNumber, Arc<str>), Box<str>) since QUOTA_OPTIONS;
    /// The plan whose edits a tenant's row follows (S132).
    RowPlan(u64, Box<str>) since QUOTA_OPTIONS;
    /// The pace of a quota's rate (S134, S135).
    Pace(ScopeNumber, Pace) since QUOTA_OPTIONS;
    /// Until when a quota's rates count as scarcer than its slots (S136).
    ScarceRates(ScopeNumber, Instant) since QUOTA_OPTIONS;
    /// How often the cluster's time was set (S139).
    TimeChanges(u64) since TIME_CHANGES;
    /// What a nested permit borrows (S142).
    Nesting(JobNumber, Cow<'a, Nesting>) since PARENT_LIMITS;
    /// The separate overrides of a quota's `max` and first rate (S141).
    SplitOverride(ScopeNumber, Cow<'a, SplitOverride>) since LIMIT_OVERRIDES;
    /// The fair queueing account in an ancestor from which a queued job's finish tag was computed
    /// (S144).
    HeadAccount(JobNumber, (ScopeNumber, i8, Option<Arc<str>>)) since PARENT_LIMITS;
    /// A rate that is paced only for negative priorities (S146).
    BatchPace(ScopeNumber) since PARENT_LIMITS;
    /// A queue whose head is not evaluated until an edit is over (S147).
    DormantQueue(QueueKey) since PARENT_LIMITS;
    /// When the dormant queues of a pool begin to wake (S147).
    DormantUntil(ScopeNumber, Instant) since PARENT_LIMITS;
    /// What a quota has spent itself (S148).
    Book(u32, Cow<'a, Book>) since LEDGER;
    /// A day of a book, or part of one, by the book and its sequence number (S148).
    Segment((u32, u64), Cow<'a, Segment>) since LEDGER;
    /// The sums of a tenant or total in each segment (S148).
    Account(AccountKey, Cow<'a, Cells>) since LEDGER;
    /// The resets that cover an account (S150).
    Resets(AccountKey, Vec<Reset>) since LEDGER;
    /// What a running attempt was charged (S149).
    AttemptCharge(JobNumber, Cow<'a, AttemptCharge>) since LEDGER;
    /// The credits, former calendars and gaps of a quota, or of one of its tenants (S151, S153).
    Metadata((Arc<str>, Arc<str>), Cow<'a, Metadata>) since LEDGER;
    /// The progress of the ledger's daily compaction (S148).
    Compaction(Compaction) since LEDGER;
    /// The ledger's migration, while it lasts (S155).
    LedgerMigration(Migration) since LEDGER;
    /// What credits add to a budget's window, and until when (S151).
    WindowCredit(ScopeNumber, (u64, Instant)) since LEDGER;
    /// The units that a quota declares, and the former ones that it still accepts (S149).
    QuotaUnits(ScopeNumber, [Vec<Box<str>>; 2]) since LEDGER;
    /// The billing day of a tenant in a quota (S152).
    BillingDay((ScopeNumber, Arc<str>), u8) since LEDGER;
    /// What a quota has learned from its vendor's responses, by its pool (S157).
    Slowdown(ScopeNumber, Cow<'a, Slowdown>) since VENDOR_CALLS;
    /// What was charged under a usage ID, by the ID's hashes (S162).
    DeferredUsage((u64, u64), Cow<'a, DeferredUsage>) since VENDOR_CALLS;
    /// Which takes of a batch passed, by the number of its receipt, unless all did (S167).
    BatchGrants(u64, Cow<'a, Grants>) since BATCHES;
    /// The move of queued jobs into lanes, while it lasts (S173).
    LaneMigration(LaneMigration) since LANES;
    /// The last start and the position of a flow that has several lanes (S171).
    Flow(FlowKey, FlowState) since LANES;
    /// The ticket of a head whose rank follows its flow's position (S171).
    Follower(FlowKey, JobNumber) since LANES;
    /// How many starts were refunded for this cause since the counters were reset (S178).
    Refunds(RefundCause, u64) since REFUND_RECORDS;
    /// A recent change of leader, by the new leader's term (S179).
    LeaderChange(u64, LeaderChange) since REFUND_RECORDS;
    /// The pause of a pool, bucket, tenant or event (S183).
    Pause(ScopeNumber, Cow<'a, Pause>) since PAUSES;
    /// The only events whose jobs a worker runs (S184).
    WorkerEvents(WorkerNumber, Arc<[Box<str>]>) since EVENT_CONTROLS;
    /// The last results of an event (S185).
    EventResults(Arc<str>, Cow<'a, EventResults>) since EVENT_CONTROLS;
    /// The place of an unfinished job that was promoted (S187).
    Promotion(JobNumber, Promotion) since EVENT_CONTROLS;
    /// The ancestors that gained a segment of the ledger after it was written (S150).
    Adoptions((u32, u64), Vec<Adoption>) since LEDGER_ISOLATION;
    /// The ticket that an unfinished job has inherited from one that it replaced (S189).
    Ticket(JobNumber, JobNumber) since INHERITED_PLACES;
    /// The last replacement with a key, while jobs with that key that did not succeed are retained (S192).
    LastReplacement(ReplacedKey, JobLink) since INHERITED_PLACES;
    /// The progress of an event's schedule (S199).
    Schedule(Arc<str>, Cow<'a, ScheduleState>) since TRIGGERS;
    /// The cases that an event's jobs have yet to report (S202).
    Notifications(Arc<str>, Cow<'a, NotificationState>) since TRIGGERS;
    /// What became of all due times since the counters were reset (S199).
    ScheduledRuns(RunTotals) since TRIGGERS;
    /// Until when the next attempt of an unfinished job may wait for another worker (S204, S231).
    WorkerWait(JobNumber, Instant) since WORKER_SAFEGUARDS;
    /// The two lists from which a worker's event filter follows (S205).
    EventFilters(WorkerNumber, Cow<'a, EventFilters>) since WORKER_SAFEGUARDS;
    /// The steps of a job of a workflow that the cluster runs (S207).
    WorkflowRun(JobNumber, Cow<'a, Run>) since CLUSTER_WORKFLOWS;
    /// The jobs of an event's last results (S212).
    ResultJobs(Arc<str>, Cow<'a, ResultJobs>) since KEPT_RESULTS;
    /// The number of references that keep a finished job as long as a failure (S212).
    KeptJob(JobNumber, u32) since KEPT_RESULTS;
    /// When the months began that a reset of all tenants covers, by its book and sequence number (S150).
    ResetMonths((u32, u64), MonthStarts) since TENANT_MONTHS;
    /// A draining worker whose active jobs are requeued if it is lost (S217).
    RequeueIfLost(WorkerNumber) since KILLED_DRAINS;
    /// An event whose jobs go to workers without an event filter only through targets (S218).
    DedicatedEvent(Arc<str>) since DEDICATED_EVENTS;
    /// The receipt of a charge whose sender chose its ID (S220).
    ChosenReceipt(u64, Receipt) since CHOSEN_IDS;
    /// How the plans of a quota were written, unless each has only its own limits (S226).
    PlanInheritance(ScopeNumber, Vec<PlanInheritance>) since DECLARED_LIMITS;
    /// What code has declared of a quota (S227).
    Declarations(ScopeNumber, Declarations) since DECLARED_LIMITS;
    /// An isolated worker, with its owner (S229).
    IsolatedWorker(WorkerNumber, Arc<str>) since ISOLATED_WORKERS;
    /// A key that reads only its bindings and its owner's jobs (S230).
    BoundReader(Arc<str>) since BOUND_READS;
    /// An unfinished job whose last attempt was lost with its worker (S231).
    Suspect(JobNumber, Suspect) since SUSPECTS;
    /// A worker that cannot begin jobs for now (S232).
    BusyWorker(WorkerNumber) since BUSY_WORKERS;
    /// The value of a job whose attempt has succeeded (S239).
    Value(JobNumber, JobValue) since FAN_OUTS;
    /// What the children of one attempt have in common (S240).
    FanOut(FanOutId, Cow<'a, FanOut>) since FAN_OUTS;
    /// The record of a child (S241).
    Child(ChildId, Cow<'a, Child>) since FAN_OUTS;
    /// The value and the children of a run's step (S245).
    StepOutput(StepId, StepOutput) since FAN_OUTS;
    /// What code has declared of an event (S227).
    EventDeclarations(Box<str>, Declarations) since DECLARED_LIMITS;
    /// A key that sees and owns only the jobs of its tenants (S230).
    TenantReader(Arc<str>) since TENANT_READS;
    /// The versions of a task (S251).
    Task(Box<str>, Cow<'a, TaskRecord>) since TASK_VERSIONS;
    /// The versions of tasks that a worker runs (S251).
    WorkerTasks(WorkerNumber, WorkerTasks) since TASK_VERSIONS;
    /// Until when the jobs that start on a worker are held ahead, if they may be (S253).
    ReadyWorker(WorkerNumber, Instant) since RUN_AHEAD;
}
