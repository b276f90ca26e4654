//! The optional fields of commands, jobs and definitions (S74).
//!
//! Stored structs cannot gain fields, so a new field is a new [`Attribute`]. A command carries its
//! attributes in [`Command::With`], and the job or definition that it creates keeps them.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::discriminant;

use serde::{Deserialize, Serialize};

use crate::model::calendar::ZoneCalendar;
use crate::model::children::{ChildCounts, ChildId, FanOutId};
use crate::model::command::Command;
use crate::model::definitions::NODES_MAX;
use crate::model::format::{
    ABANDONED_WORK, ATTRIBUTES, BORROWED_SLOTS, BOUND_READS, CHOSEN_IDS, CLUSTER_WORKFLOWS,
    DECLARED_LIMITS, EVENT_CONTROLS, FAILED_JOBS, FAN_OUTS, FINISHED_WORK, IMMEDIATE_CONFIRMATIONS,
    INHERITED_PLACES, KEPT_BUDGETS, KEPT_RESULTS, KILLED_DRAINS, LEDGER, LOST_JOBS, NAMED_QUOTAS,
    NESTED_WORK, NEXT_JOBS, NODE_TARGETS, PARENT_LIMITS, QUOTA_CONTROLS, QUOTA_OPTIONS,
    REFUND_RECORDS, RUN_AHEAD, SEPARATE_SENDERS, SHARED_CLUSTERS, STEPS_IN_EVENT_POOLS,
    TASK_VERSIONS, TASKS, TENANT_READS, TRIGGER_SAFEGUARDS, TRIGGERS, VENDOR_CALLS, WORKER_CHURN,
    WORKER_SAFEGUARDS,
};
use crate::model::id::check_key;
use crate::model::job::JobNumber;
use crate::model::limits::{AMOUNT_MAX, DURATION_S_MAX, InvalidField, within};
use crate::model::named_quota::{PlanInheritance, Quota, QuotaOptions};
use crate::model::quota::{Cost, Report, Throttle};
use crate::model::rerun::JobLink;
use crate::model::restrictions::Restrictions;
use crate::model::slowdown::VendorRefusal;
use crate::model::task::{ProgramId, TaskSettings, WorkerTasks};
use crate::model::time::Instant;
use crate::model::trace::TraceContext;
use crate::model::value::{JobValue, VALUE_BYTES_MAX};
use crate::model::vendor::{VendorReading, WINDOW_UNKNOWN};
use crate::model::worker::{EventFilters, SHORT_EVENT_FILTER_MAX, check_event_filter};
use crate::model::workflow::{Graph, StepId};

/// An optional field. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attribute {
    /// The id of the API key that sent a command (S59).
    Key(Arc<str>),
    /// The trace context of a submission (S61).
    Trace(TraceContext),
    /// The estimated costs of a submission (S62), or the actual costs of a completion (S65).
    Costs(Vec<Cost>),
    /// The tenant of a submission (S69).
    Tenant(Arc<str>),
    /// A submission or event drops the `rate` limits that it would inherit (S7, S73).
    NoInheritedRates,
    /// A completed attempt was throttled (S67).
    Throttle(Throttle),
    /// The count of an override, up to 10^12. It replaces the override's own count (S68).
    Count(u64),
    /// The executor stopped a completed attempt for its own reasons, and asks to requeue it (S75).
    Interrupted,
    /// A worker registers itself, and may therefore expire (S77).
    SelfRegistered,
    /// Each start of a caller's job is confirmed at once (S87).
    Confirm,
    /// How many seconds the job of a submission or event may wait (S88).
    QueueTimeout(u64),
    /// When a job's queue timeout ends. Only stored jobs have it.
    QueueDeadline(Instant),
    /// The id of a submission or take comes from an idempotency key (S111).
    DerivedId,
    /// The restrictions of a new API key (S106).
    Restrictions(Arc<Restrictions>),
    /// The longest backoff that a throttle of the submitted job can cause, in seconds (S106).
    BackoffMax(u64),
    /// A submission joins a waiting job of its event and owner that has this key (S101).
    DedupKey(Arc<str>),
    /// The job that a submission joined. Only the row that such a submission leaves has it.
    DuplicateOf(JobNumber),
    /// The job that a submission reruns (S100).
    RetryOf(JobLink),
    /// The rerun of a job. Only stored jobs have it.
    RetriedAs(JobLink),
    /// How many identical takes a take stands for. Its stored job has the number granted (S114).
    Takes(u32),
    /// The id of the active permit, job or run whose slots a submission uses (S115, S209).
    Borrows(Arc<str>),
    /// The lease of a take while it waits, in seconds (S116).
    Lease(u32),
    /// A cancellation ends an active job without waiting for its executor (S117).
    Force,
    /// An operator has dealt with a failure. Only stored jobs have it (S127).
    Dismissed,
    /// When the current period began, for each of a stored quota's periods (S129).
    PeriodStarts(Vec<Instant>),
    /// The parents, plans and other options of a stored quota.
    QuotaOptions(Box<QuotaOptions>),
    /// What the vendor's response to a completed attempt said about its limits (S134).
    Vendor(Vec<VendorReading>),
    /// A throttle concerns only the job's tenant (S128).
    TenantOnly,
    /// `Borrows` names the holder of the slot instead of the innermost permit, as clients of 0.4.0 do (S142).
    NamesHolder,
    /// The units that a stored quota declares (S149).
    Units(Vec<Box<str>>),
    /// The billing day that an assignment gives its tenant (S152).
    BillingDay(u8),
    /// An assignment removes the plan or billing day that it does not give (S152).
    Replaces,
    /// The vendor refused the call of a completed attempt (S158).
    Refused(VendorRefusal),
    /// The most that a submission's attempt can cost, by unit (S160, S161).
    CostsMax(Arc<[Cost]>),
    /// The ID under which the usage of a completion or charge counts once (S162).
    UsageId(Box<str>),
    /// A charge is ignored unless its usage ID is known (S162).
    IfKnown,
    /// The node ID of the leader that takes over (S179).
    Leader(u64),
    /// A reset of all windows keeps the quotas' rates of a day or longer (S181).
    KeepBudgets,
    /// How many jobs of an event may run at once, in all pools (S182).
    Max(u32),
    /// The only events whose jobs a worker runs (S184).
    Events(Vec<Box<str>>),
    /// A submission replaces the jobs that have its `dedup_key`, instead of joining one (S186).
    Replace,
    /// The job that replaced this one. Only stored jobs have it.
    ReplacedBy(JobLink),
    /// A completed attempt must be the job's last. The job then keeps this (S188).
    NoRetry,
    /// A replacement is due at most this many seconds after the first submission that it replaces (S190).
    DelayMax(u64),
    /// When the first of the waiting jobs that this one succeeds was submitted. Only stored jobs have it.
    WaitingSince(Instant),
    /// A rerun is rejected if a replacement has superseded its job (S192).
    UnlessSuperseded,
    /// The running attempt of the job in `Borrows` (S196).
    BorrowsAttempt(u32),
    /// The cron expressions of an event. An edit that omits this or one of the next four keeps the stored
    /// value, and an empty one removes it (S198).
    Schedule(Vec<Box<str>>),
    /// The time zone of an event's schedule.
    TimeZone(Option<Box<str>>),
    /// The event whose jobs report an event's failures.
    Notify(Option<Box<str>>),
    /// The owner of the jobs of an event that the cluster submits.
    Owner(Option<Box<str>>),
    /// The tenant of those jobs.
    EventTenant(Option<Box<str>>),
    /// The due time of a scheduled job, or of the one that a submission reruns (S199).
    ScheduledAt(Instant),
    /// A job reports the failures of other events, or reruns one that does (S203).
    Notification,
    /// Takes the place of `Events`, with the lists of an admin and of the worker (S205).
    EventFilters(Box<EventFilters>),
    /// The cluster submits a workflow's steps in this order. Each run keeps a copy (S206).
    Graph(Arc<Graph>),
    /// The step of a run that a job is. Only stored jobs have it (S207).
    Step(StepId),
    /// A job's targets are its event's, so a rerun inherits the current ones. Only stored jobs have it (S100).
    InheritedTargets,
    /// A draining worker asks that its attempts be requeued if it is lost (S217).
    RequeueIfLost,
    /// A workflow's steps are in their nodes' pools, whatever their events' limits. Each run keeps a copy (S219).
    NodePools,
    /// A step is in its event's pool. Only stored jobs have it (S219).
    EventPool,
    /// The sender chose the ID of a submission or charge. A waiting job that such a submission joins gets this too (S220).
    ChosenId,
    /// Limits `Confirm` to a start in the submission's own entry (S221).
    OnlyImmediate,
    /// What the plans of a quota take from its per-tenant limits (S226).
    Inheritance(Vec<PlanInheritance>),
    /// A new key reads only its bindings and its owner's jobs (S230).
    ReadsBound,
    /// A scheduled job's event was changed after its submission. Only stored jobs have it (S233).
    Outdated,
    /// A run's failure is that of a step, which counts for both. Only stored jobs have it (S235).
    FailedInStep,
    /// The targets of each node of a workflow, in their order. Each of its jobs keeps a copy (S237).
    NodeTargets(Arc<[Vec<Box<str>>]>),
    /// A completion confirms the next job that it lets start on its worker (S238).
    TakeNext,
    /// The value of a completed attempt (S239).
    Value(JobValue),
    /// How many children a completed attempt has spawned (S240).
    Children(u32),
    /// The child that a job is. Only stored jobs have it (S241).
    Child(ChildId),
    /// The children that a job has taken over from the one that it reruns. Only stored jobs have it (S243).
    FanOut(FanOutId),
    /// The counts of a parent whose children a rerun has taken over. Only stored jobs have it (S243).
    ChildCounts(ChildCounts),
    /// The positions of a workflow's nodes that also run after failures. Each run keeps a copy (S244).
    Always(Arc<[u16]>),
    /// The ID of a run, or of the first run that it repeats. Only stored jobs have it (S245).
    FirstRun(Arc<str>),
    /// The bound or restricted key that submitted a job, or its run or parent. Only stored jobs have it (S246).
    SubmittedBy(Arc<str>),
    /// The handler of a completed attempt returned without having noticed a stop (S249).
    Finished,
    /// How often a job was requeued because its worker was lost. Only stored jobs have it (S248).
    Losses(u32),
    /// Of its owner's jobs, a new key sees and owns only those of its tenants (S230).
    ReadsTenants,
    /// The version of its task that an event follows. An edit that omits this keeps the stored value (S251).
    Declared(Box<TaskSettings>),
    /// The versions of tasks that a registering worker runs (S251).
    Tasks(WorkerTasks),
    /// The worker's code cannot run a completed attempt, and has not begun it (S252).
    Unsupported,
    /// The program of each worker that has returned a job as unsupported. Only stored jobs have it (S252).
    UnsupportedBy(Arc<[ProgramId]>),
    /// A cancellation stops no active job, and ends a held one only if its worker does not begin it (S253).
    UnlessBegun,
}

/// A definition that can have attributes. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DefinitionId {
    /// An event.
    Event(Box<str>),
}

/// The commands that take attributes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Submit,
    Completion,
    Event,
    Override,
    Worker,
    QuotaUse,
    TakeBatch,
    Backoff,
    NewKey,
    Cancel,
    Quota,
    Assignment,
    Takeover,
    ResetAll,
    Promotion,
    Drain,
}

impl Attribute {
    /// The field's name, the format that introduced it, and the commands that take it.
    fn declaration(&self) -> (&'static str, u32, &'static [Target]) {
        use Target::*;
        const WITH_SENDER: &[Target] = &[
            Submit, QuotaUse, TakeBatch, Completion, Worker, Backoff, Promotion,
        ];
        let has_unknown_window = |it: &VendorReading| it.per_seconds == Some(WINDOW_UNKNOWN);
        match self {
            Self::Key(_) => ("key", ATTRIBUTES, WITH_SENDER),
            Self::Trace(_) => ("trace", ATTRIBUTES, &[Submit]),
            Self::Costs(_) => ("cost", ATTRIBUTES, &[Submit, Completion]),
            Self::Tenant(_) => ("tenant", ATTRIBUTES, &[Submit]),
            Self::NoInheritedRates => ("inherit_rates", ATTRIBUTES, &[Submit, Event]),
            Self::Throttle(_) => ("throttled", ATTRIBUTES, &[Completion]),
            Self::Count(_) => ("count", ATTRIBUTES, &[Override]),
            Self::Interrupted => ("requeue", WORKER_CHURN, &[Completion]),
            Self::SelfRegistered => ("registration", WORKER_CHURN, &[Worker]),
            Self::Confirm => ("confirm", NAMED_QUOTAS, &[Submit]),
            Self::QueueTimeout(_) => ("queue_timeout_s", NAMED_QUOTAS, &[Submit, Event]),
            Self::DerivedId => (
                "idempotency key",
                SEPARATE_SENDERS,
                &[Submit, QuotaUse, TakeBatch],
            ),
            Self::Restrictions(_) => ("restrictions", SHARED_CLUSTERS, &[NewKey]),
            Self::BackoffMax(_) => ("backoff_max_s", SHARED_CLUSTERS, &[Submit]),
            Self::DedupKey(_) => ("dedup_key", FAILED_JOBS, &[Submit]),
            Self::DuplicateOf(_) => ("duplicate", FAILED_JOBS, &[]),
            Self::RetryOf(_) => ("retry_of", FAILED_JOBS, &[Submit]),
            Self::RetriedAs(_) => ("retried_as", FAILED_JOBS, &[]),
            Self::Takes(_) => ("count", NAMED_QUOTAS, &[QuotaUse]),
            Self::QueueDeadline(_) => ("queue deadline", NAMED_QUOTAS, &[]),
            Self::Borrows(_) => ("borrows", BORROWED_SLOTS, &[Submit]),
            Self::Lease(_) => ("lease of a take", ABANDONED_WORK, &[QuotaUse]),
            Self::Dismissed => ("dismissed", QUOTA_CONTROLS, &[]),
            Self::PeriodStarts(_) => ("period starts", QUOTA_CONTROLS, &[Quota, Assignment]),
            Self::QuotaOptions(_) => ("parents, plans or follow_vendor", QUOTA_OPTIONS, &[Quota]),
            Self::Vendor(readings) if readings.iter().any(has_unknown_window) => {
                ("vendor", VENDOR_CALLS, &[Completion])
            }
            Self::Vendor(_) => ("vendor", QUOTA_OPTIONS, &[Completion]),
            Self::TenantOnly => ("throttled.tenant", QUOTA_OPTIONS, &[Completion]),
            Self::NamesHolder => ("borrows from the holder", PARENT_LIMITS, &[Submit]),
            Self::Units(_) => ("units", LEDGER, &[Quota]),
            Self::BillingDay(_) => ("starts_on", LEDGER, &[Assignment]),
            Self::Replaces => ("replace", LEDGER, &[Assignment]),
            Self::Refused(_) => ("refused", VENDOR_CALLS, &[Completion]),
            Self::CostsMax(_) => ("cost_max", VENDOR_CALLS, &[Submit]),
            Self::UsageId(_) => ("usage_id", VENDOR_CALLS, &[Completion, QuotaUse]),
            Self::IfKnown => ("if_known", VENDOR_CALLS, &[QuotaUse]),
            Self::Force => ("force", ABANDONED_WORK, &[Cancel]),
            Self::Leader(_) => ("leader", REFUND_RECORDS, &[Takeover]),
            Self::KeepBudgets => ("keep_budgets", KEPT_BUDGETS, &[ResetAll]),
            Self::Max(_) => ("max", EVENT_CONTROLS, &[Event]),
            Self::Events(_) => ("events", EVENT_CONTROLS, &[Worker]),
            Self::Replace => ("replace", EVENT_CONTROLS, &[Submit]),
            Self::ReplacedBy(_) => ("replaced_by", EVENT_CONTROLS, &[]),
            Self::NoRetry => ("retry", EVENT_CONTROLS, &[Completion]),
            Self::DelayMax(_) => ("delay_max_s", INHERITED_PLACES, &[Submit]),
            Self::WaitingSince(_) => ("waiting since", INHERITED_PLACES, &[]),
            Self::UnlessSuperseded => ("unless superseded", INHERITED_PLACES, &[Submit]),
            Self::BorrowsAttempt(_) => ("borrows_attempt", NESTED_WORK, &[Submit]),
            Self::Schedule(_) => ("schedule", TRIGGERS, &[Event]),
            Self::TimeZone(_) => ("time_zone", TRIGGERS, &[Event]),
            Self::Notify(_) => ("notify", TRIGGERS, &[Event]),
            Self::Owner(_) => ("owner", TRIGGERS, &[Event]),
            Self::EventTenant(_) => ("tenant", TRIGGERS, &[Event]),
            Self::ScheduledAt(_) => ("scheduled_at", TRIGGERS, &[Submit]),
            Self::Notification => ("notification", TRIGGERS, &[Submit]),
            Self::EventFilters(_) => ("event filters", WORKER_SAFEGUARDS, &[Worker]),
            Self::Graph(_) => ("run", CLUSTER_WORKFLOWS, &[Event]),
            Self::Step(_) => ("step", CLUSTER_WORKFLOWS, &[]),
            Self::InheritedTargets => ("inherited targets", KEPT_RESULTS, &[]),
            Self::RequeueIfLost => ("requeue", KILLED_DRAINS, &[Drain]),
            Self::NodePools => ("node_pools", STEPS_IN_EVENT_POOLS, &[Event]),
            Self::EventPool => ("event pool", STEPS_IN_EVENT_POOLS, &[]),
            Self::ChosenId => ("chosen id", CHOSEN_IDS, &[Submit, QuotaUse]),
            Self::OnlyImmediate => ("confirm_immediate", IMMEDIATE_CONFIRMATIONS, &[Submit]),
            Self::Inheritance(_) => ("plans", DECLARED_LIMITS, &[Quota]),
            Self::ReadsBound => ("read", BOUND_READS, &[NewKey]),
            Self::Outdated => ("outdated", TRIGGER_SAFEGUARDS, &[]),
            Self::FailedInStep => ("failed in a step", TRIGGER_SAFEGUARDS, &[]),
            Self::NodeTargets(_) => ("targets of a node", NODE_TARGETS, &[Event]),
            Self::TakeNext => ("take_next", NEXT_JOBS, &[Completion]),
            Self::Value(_) => ("value", FAN_OUTS, &[Completion]),
            Self::Children(_) => ("children", FAN_OUTS, &[Completion]),
            Self::Child(_) | Self::FanOut(_) | Self::ChildCounts(_) => ("fan-out", FAN_OUTS, &[]),
            Self::Always(_) => ("always", FAN_OUTS, &[Event]),
            Self::FirstRun(_) | Self::SubmittedBy(_) => ("origin", FAN_OUTS, &[]),
            Self::Finished => ("finished", FINISHED_WORK, &[Completion]),
            Self::Losses(_) => ("losses", LOST_JOBS, &[]),
            Self::ReadsTenants => ("read", TENANT_READS, &[NewKey]),
            Self::Declared(_) => ("declared settings", TASK_VERSIONS, &[Event]),
            Self::Tasks(_) => ("task_versions", TASK_VERSIONS, &[Worker]),
            Self::Unsupported => ("unsupported", TASK_VERSIONS, &[Completion]),
            Self::UnsupportedBy(_) => ("unsupported by", TASK_VERSIONS, &[]),
            Self::UnlessBegun => ("unless begun", RUN_AHEAD, &[Cancel]),
        }
    }

    pub(crate) fn format(&self) -> u32 {
        let events = match self {
            Self::Events(events) => events.len(),
            Self::EventFilters(filters) => filters.admin.len().max(filters.worker.len()),
            _ => 0,
        };
        if events > SHORT_EVENT_FILTER_MAX {
            return TASKS;
        }
        self.declaration().1
    }

    /// Whether a job keeps this in its attribute list. The others have rows of their own.
    pub(crate) fn is_listed_on_job(&self) -> bool {
        !matches!(
            self,
            Self::Key(_)
                | Self::DerivedId
                | Self::NamesHolder
                | Self::BorrowsAttempt(_)
                | Self::Costs(_)
                | Self::Tenant(_)
                | Self::NoInheritedRates
                | Self::Replace
                | Self::DelayMax(_)
                | Self::UnlessSuperseded
        )
    }

    /// Whether a job passes this on to its steps and children.
    pub(crate) fn is_inherited(&self) -> bool {
        matches!(
            self,
            Self::ScheduledAt(_)
                | Self::Notification
                | Self::BackoffMax(_)
                | Self::Trace(_)
                | Self::SubmittedBy(_)
        )
    }

    /// Whether this is listed and counts toward the job's fingerprint (S40) and size (S57).
    pub(crate) fn is_job_data(&self) -> bool {
        // The request's hash covers maximum costs, which a key's restrictions may change between repeats.
        let is_exempt = matches!(
            self,
            Self::Trace(_) | Self::CostsMax(_) | Self::SubmittedBy(_)
        );
        self.is_listed_on_job() && !is_exempt
    }
}

/// Returns the value of one variant in a list of attributes.
///
/// ```
/// use fermata_pool::attribute::{Attribute, find_attribute};
///
/// let attributes = [Attribute::Count(7)];
/// assert_eq!(find_attribute!(attributes, Count), Some(&7));
/// ```
#[macro_export]
macro_rules! find_attribute {
    ($attributes:expr, $variant:ident) => {
        $attributes.iter().find_map(|attribute| match attribute {
            $crate::attribute::Attribute::$variant(value) => Some(value),
            _ => None,
        })
    };
}

pub use find_attribute;

/// Checks that the command takes each attribute, and that none is repeated or out of range.
pub(crate) fn check_attributes(
    command: &Command,
    attributes: &[Attribute],
) -> Result<(), InvalidField> {
    let target = match command {
        Command::Submit(_) => Some(Target::Submit),
        Command::Completed { .. } => Some(Target::Completion),
        Command::PutEvent { .. } => Some(Target::Event),
        Command::PutOverride { .. } => Some(Target::Override),
        Command::PutWorker { .. } => Some(Target::Worker),
        Command::UseQuota(_) => Some(Target::QuotaUse),
        Command::TakeBatch(_) => Some(Target::TakeBatch),
        Command::BackOff { .. } => Some(Target::Backoff),
        Command::CreateKey(_) => Some(Target::NewKey),
        Command::PutQuota { .. } => Some(Target::Quota),
        Command::AssignPlan(_) => Some(Target::Assignment),
        Command::Cancel { .. } => Some(Target::Cancel),
        Command::Takeover => Some(Target::Takeover),
        Command::ResetAll => Some(Target::ResetAll),
        Command::Promote { .. } => Some(Target::Promotion),
        Command::WorkerDraining(_) => Some(Target::Drain),
        _ => None,
    };
    for (position, attribute) in attributes.iter().enumerate() {
        let (name, _, targets) = attribute.declaration();
        if !target.is_some_and(|target| targets.contains(&target)) {
            let allowed = "attributes that the command takes";
            return Err(InvalidField::new("attributes", name, allowed));
        }
        let is_same = |other: &Attribute| discriminant(other) == discriminant(attribute);
        if attributes[..position].iter().any(is_same) {
            let given = format!("{name} twice");
            return Err(InvalidField::new("attributes", given, "each at most once"));
        }
        match attribute {
            Attribute::Vendor(readings) => VendorReading::check_all(readings)?,
            Attribute::QueueTimeout(seconds) => within(name, *seconds, 0, DURATION_S_MAX)?,
            Attribute::Lease(seconds) => within(name, u64::from(*seconds), 1, DURATION_S_MAX)?,
            Attribute::UsageId(id) => check_key(name, id)?,
            Attribute::BillingDay(day) => within(name, u64::from(*day), 1, 31)?,
            Attribute::Max(max) => within(name, u64::from(*max), 1, AMOUNT_MAX)?,
            Attribute::Events(events) => check_event_filter(events)?,
            Attribute::EventFilters(filters) => filters.check()?,
            Attribute::Value(value) => within(name, value.bytes(), 0, VALUE_BYTES_MAX as u64)?,
            Attribute::Always(nodes) => within(name, nodes.len() as u64, 1, NODES_MAX as u64)?,
            Attribute::Declared(settings) => settings.check()?,
            Attribute::Tasks(tasks) => tasks.check()?,
            _ => {}
        }
    }
    Ok(())
}

impl Command {
    /// The inverse of [`Command::with`].
    pub(crate) fn split_attributes(&self) -> (&Command, &[Attribute]) {
        match self {
            Command::With {
                command,
                attributes,
            } => (command, attributes),
            other => (other, &[]),
        }
    }

    /// Adds attributes to a command that has none.
    #[must_use]
    pub fn with(self, attributes: Vec<Attribute>) -> Command {
        if attributes.is_empty() {
            return self;
        }
        Command::With {
            command: Box::new(self),
            attributes,
        }
    }

    /// Stores a quota with its options. `attributes` are any others.
    #[must_use]
    pub fn put_quota(
        mut quota: Quota,
        if_revision: Option<u64>,
        calendars: Vec<ZoneCalendar>,
        mut attributes: Vec<Attribute>,
    ) -> Command {
        let options = core::mem::take(&mut quota.options);
        if options != QuotaOptions::default() {
            attributes.push(Attribute::QuotaOptions(Box::new(options)));
        }
        let units = core::mem::take(&mut quota.units);
        attributes.extend((!units.is_empty()).then_some(Attribute::Units(units)));
        quota.former_units.clear();
        let inheritance = core::mem::take(&mut quota.inheritance);
        attributes.extend((!inheritance.is_empty()).then_some(Attribute::Inheritance(inheritance)));
        Command::PutQuota {
            quota: Box::new(quota),
            if_revision,
            calendars,
        }
        .with(attributes)
    }
}

impl Report {
    /// The attributes of a completion with this report.
    #[must_use]
    pub fn into_attributes(self) -> Vec<Attribute> {
        let costs = (!self.costs.is_empty()).then_some(Attribute::Costs(self.costs));
        let throttle = self.throttle.map(Attribute::Throttle);
        costs.into_iter().chain(throttle).collect()
    }

    pub(crate) fn from_attributes(attributes: &[Attribute]) -> Report {
        let costs = find_attribute!(attributes, Costs);
        Report {
            costs: costs.cloned().unwrap_or_default(),
            throttle: find_attribute!(attributes, Throttle).cloned(),
        }
    }
}

impl Quota {
    /// The whole definition that a command with these attributes stores.
    pub(crate) fn with_fields_from(&self, attributes: &[Attribute]) -> Quota {
        let options = find_attribute!(attributes, QuotaOptions).map(|options| (**options).clone());
        Quota {
            options: options.unwrap_or_default(),
            units: find_attribute!(attributes, Units)
                .cloned()
                .unwrap_or_default(),
            former_units: Vec::new(),
            inheritance: find_attribute!(attributes, Inheritance)
                .cloned()
                .unwrap_or_default(),
            ..self.clone()
        }
    }
}
