//! Versions of the replicated state, and which version introduced what (S52).
//!
//! Nodes of one cluster can run different binaries. Rules therefore branch on the [`Features`] of
//! the state's format, never on [`FORMAT_LATEST`].
//! `docs/development/formats.md` explains how to extend a format.

mod features;
mod named_quotas;

use alloc::format;

use crate::model::attribute::Attribute;
use crate::model::command::Command;
use crate::model::id::is_whole_tenant;
use crate::model::limits::{InvalidField, Limit};
use crate::model::outcome::Refusal;
use crate::model::rerun::BulkKind;

pub use features::Features;

/// The format of an empty state.
pub const FORMAT_FIRST: u32 = 1;

/// The newest format that this binary supports.
pub const FORMAT_LATEST: u32 = 9;

/// The format of the previous release. A leader raises an older state to it before it proposes anything.
pub const FORMAT_SERVED_MIN: u32 = 8;

/// From this format on, audit records hold before and after values instead of text.
pub const AUDIT_VALUES: u32 = 2;

/// From this format on, a job that was told to stop keeps its exit code (S54).
pub(crate) const STOPPED_EXIT_CODE: u32 = 2;

/// From this format on, a worker that misses a start is offline until it polls again (S55).
pub(crate) const MISSED_START: u32 = 2;

/// From this format on, jobs that inherit their parameters share one copy (S56).
pub(crate) const SHARED_PARAMS: u32 = 2;

/// From this format on, jobs are limited by a memory budget (S57).
pub(crate) const MEMORY_BUDGET: u32 = 2;

/// From this format on, a start action may have an `https://` URL.
pub(crate) const HTTPS_START_ACTIONS: u32 = 2;

/// From this format on, the state holds API keys, and jobs and workers have owners (S58, S59).
pub(crate) const API_KEYS: u32 = 2;

/// From this format on, there are costs, backoffs, tenants, takes and large counts (S62–S73).
pub const QUOTAS: u32 = 2;

/// From this format on, commands, jobs and definitions have attribute lists (S74).
pub const ATTRIBUTES: u32 = 3;

/// From this format on, interrupted jobs can be requeued, retries prefer another worker, and workers
/// expire (S75–S77).
pub(crate) const WORKER_CHURN: u32 = 3;

/// From this format on, there are named quotas and the rules that came with them (S78–S89).
pub(crate) const NAMED_QUOTAS: u32 = 3;

/// From this format on, small jobs backfill, no managed head starves, and tenants share by cost
/// (S91–S97).
pub(crate) const FAIR_SCHEDULING: u32 = 3;

/// From this format on, only admins displace admins' audit records, each owner has its own
/// idempotency keys, and sessions can be ended (S110–S112).
pub(crate) const SEPARATE_SENDERS: u32 = 3;

/// From this format on, keys have restrictions, and the other rules for shared clusters apply
/// (S106–S113).
pub(crate) const SHARED_CLUSTERS: u32 = 3;

/// From this format on, the state holds a usage history (S102–S104).
pub(crate) const USAGE_HISTORY: u32 = 3;

/// From this format on, failed jobs are kept longer and can be rerun, submissions can be deduplicated,
/// and bulk actions are audited (S98, S100, S101).
pub(crate) const FAILED_JOBS: u32 = 3;

/// From this format on, the usage history prefers a unit's cost to that of one of its rates (S102).
const USAGE_BY_UNIT: u32 = 4;

/// From this format on, a permit can borrow the slot of another (S115).
pub(crate) const BORROWED_SLOTS: u32 = 4;

/// From this format on, a waiting take can have a lease, and a cancellation can be forced
/// (S116, S117).
pub(crate) const ABANDONED_WORK: u32 = 4;

/// From this format on, a key with `tenants` uses shared rates only within its tenant's (S118).
const CONFINED_COSTS: u32 = 4;

/// From this format on, a job takes the time and priority of a more urgent duplicate (S101).
const URGENT_DUPLICATES: u32 = 4;

/// From this format on, a take that does not wait leaves a receipt, and the busiest source of finished
/// jobs loses its own first (S119, S122).
pub(crate) const RECEIPTS: u32 = 4;

/// From this format on, a tenant's windows are one row, which counts toward the memory budget (S120, S121).
pub(crate) const COMPACT_TENANTS: u32 = 4;

/// From this format on, a quota is overridden and reset by its name and the names of its rates (S124–S126).
pub(crate) const QUOTA_CONTROLS: u32 = 4;

/// From this format on, quotas have parents, plans and billing days, follow their vendor, and share rates,
/// slots and queues more evenly (S131–S138).
pub(crate) const QUOTA_OPTIONS: u32 = 4;

/// From this format on, the cluster's time can be set (S139).
pub const TIME_CHANGES: u32 = 5;

/// From this format on, a limit works the same on a parent as on the quota itself (S142–S147).
pub(crate) const PARENT_LIMITS: u32 = 5;

/// From this format on, each limit of a quota has its own override, which can be cleared alone (S141).
pub const LIMIT_OVERRIDES: u32 = 5;

/// From this format on, a ledger has what was spent, and budgets have credits and billing days (S148–S155).
pub(crate) const LEDGER: u32 = 5;

/// From this format on, there are slowdowns, maximum costs and usage IDs (S157–S162).
pub(crate) const VENDOR_CALLS: u32 = 5;

/// From this format on, there are billing keys (S165).
const BILLING_KEYS: u32 = 5;

/// From this format on, one command can have many takes or permits (S167, S168).
pub const BATCHES: u32 = 5;

/// From this format on, jobs wait in lanes, and a job with a mode or a `rate` limit waits for a worker
/// (S169–S175).
pub(crate) const LANES: u32 = 6;

/// From this format on, the state records refunds, changes of leader and the limit that aborted a job
/// (S178–S180).
pub(crate) const REFUND_RECORDS: u32 = 6;

/// From this format on, a reset of all windows can keep the budgets (S181).
pub(crate) const KEPT_BUDGETS: u32 = 6;

/// From this format on, events have a `max`, results and dedicated workers, and jobs can be replaced or
/// promoted (S182, S184–S188).
pub(crate) const EVENT_CONTROLS: u32 = 6;

/// From this format on, a slowdown stays 5% below the quota's rates (S158).
pub(crate) const PACING_MARGIN: u32 = 6;

/// From this format on, a new ancestor's ended months stay as they are, a reset covers only the budgets that it
/// names, owners have their own usage IDs and credit IDs, and an unreported cost counts as its maximum (S150, S151,
/// S160, S162).
pub(crate) const LEDGER_ISOLATION: u32 = 6;

/// From this format on, an admin can pause a quota, tenant, event or pool (S183).
pub const PAUSES: u32 = 6;

/// From this format on, a replacement takes the place of a queued job, can bound its delay and supersedes
/// failures (S189–S192).
pub(crate) const INHERITED_PLACES: u32 = 7;

/// From this format on, lanes count toward the memory budget, and a key leaves no paused pool (S57, S107).
pub(crate) const CLOSED_LEAKS: u32 = 7;

/// From this format on, a head acquires its own limits first, and holds nothing while it cannot start
/// (S193–S195).
const ORDERED_HOLDS: u32 = 7;

/// From this format on, any permit borrows the slots of any running job, including its event's (S196).
pub(crate) const NESTED_WORK: u32 = 7;

/// From this format on, each job is held to its own count at a key, and other mismatches warn (S197).
const COUNTS_PER_JOB: u32 = 7;

/// From this format on, events have schedules and notifications (S198–S203).
pub(crate) const TRIGGERS: u32 = 7;

/// From this format on, a last attempt waits for another worker, a worker's own event filter is kept
/// apart from an admin's, and a registration keeps a drain (S42, S204, S205).
pub(crate) const WORKER_SAFEGUARDS: u32 = 7;

/// From this format on, the cluster can run a workflow's steps (S206–S211).
pub(crate) const CLUSTER_WORKFLOWS: u32 = 7;

/// From this format on, the jobs among an event's last results are kept as long as failures, and a job that was
/// cancelled or rejected before it ran is no result (S212, S213). A job also records that it inherited its targets (S100).
pub(crate) const KEPT_RESULTS: u32 = 7;

/// From this format on, resets and new ancestors respect each tenant's own months (S150).
pub(crate) const TENANT_MONTHS: u32 = 7;

/// From this format on, a job without a `job` or `queue` limit waits instead of being aborted (S216).
const WAITING_BY_DEFAULT: u32 = 8;

/// From this format on, the jobs of a worker that is killed during its drain are requeued (S217).
pub(crate) const KILLED_DRAINS: u32 = 8;

/// From this format on, an event that a worker has named is kept from workers without a filter (S218).
pub(crate) const DEDICATED_EVENTS: u32 = 8;

/// From this format on, a run's step counts in its event's pool under that event's `job` limit (S219).
pub(crate) const STEPS_IN_EVENT_POOLS: u32 = 8;

/// From this format on, an ID that its sender chose is held for longer than `retention_s` (S220).
pub(crate) const CHOSEN_IDS: u32 = 8;

/// From this format on, a submission can ask that only an immediate start be confirmed for it (S221).
pub(crate) const IMMEDIATE_CONFIRMATIONS: u32 = 8;

/// From this format on, no dedup key, usage ID, step or reset confuses or misses a tenant (S222–S225).
const SEPARATE_TENANTS: u32 = 8;

/// From this format on, a quota keeps what its plans follow, and what code has declared (S226, S227).
pub(crate) const DECLARED_LIMITS: u32 = 8;

/// From this format on, a permit is held to its own count in its pool's sliding window (S228).
const COUNTS_PER_PERMIT: u32 = 8;

/// From this format on, a team's worker gets no job of another owner without a target (S229).
pub(crate) const ISOLATED_WORKERS: u32 = 8;

/// From this format on, a key can read only its bindings, with all their tenants (S230).
pub(crate) const BOUND_READS: u32 = 8;

/// From this format on, the retries of jobs that were lost with their worker run apart (S231).
pub(crate) const SUSPECTS: u32 = 8;

/// From this format on, a worker can say that it cannot begin jobs for now (S232).
pub(crate) const BUSY_WORKERS: u32 = 8;

/// From this format on, a completion can confirm its worker's next job (S238).
pub(crate) const NEXT_JOBS: u32 = 8;

/// From this format on, no due time, notification or step is held up or lost at the edges (S233–S236).
pub(crate) const TRIGGER_SAFEGUARDS: u32 = 8;

/// From this format on, a workflow's node can have targets (S237).
pub(crate) const NODE_TARGETS: u32 = 8;

/// From this format on, jobs have values and children, and a step can run after failures (S239–S246).
pub(crate) const FAN_OUTS: u32 = 8;

/// From this format on, a failed job keeps more output (S11), and all nodes accept output and progress in polls.
pub(crate) const LIVE_OUTPUT: u32 = 8;

/// From this format on, code can declare events, a worker can list over 32, and retries are spread (S49, S184, S227).
pub(crate) const TASKS: u32 = 8;

/// From this format on, the jobs of a lost worker are requeued (S248).
pub const LOST_JOBS: u32 = 9;

/// From this format on, work that has finished succeeds even if it was told to stop (S249).
pub const FINISHED_WORK: u32 = 9;

/// From this format on, a run's `always` steps run after its time limit (S250).
const CLEAN_UPS: u32 = 9;

/// From this format on, a worker's job stays for a day, and whoever uses the memory loses finished jobs first (S47, S122).
pub(crate) const DAILY_RETENTION: u32 = 9;

/// From this format on, a child without a job can be cancelled, a revoked key has successors, and a nested failure
/// names its cause first (S208, S241, S242, S246).
pub const CHILD_SAFEGUARDS: u32 = 9;

/// From this format on, a key can be kept to the jobs of its tenants (S230).
pub const TENANT_READS: u32 = 9;

/// From this format on, an event follows the newest version of its task that runs, a task's waiting jobs follow its
/// quota, and a worker can return a job that its code cannot run (S247, S251, S252).
pub const TASK_VERSIONS: u32 = 9;

/// From this format on, a worker can hold short jobs ahead (S253).
pub(crate) const RUN_AHEAD: u32 = 9;

/// Number of abort counters in the snapshot header. Reasons added later need their own rows.
pub(crate) const HEADER_ABORT_REASONS: usize = 10;

impl Command {
    /// The oldest format whose binaries can decode and apply this command.
    #[must_use]
    pub fn format(&self) -> u32 {
        match self {
            Command::By { command, .. } => command.format(),
            Command::With {
                command,
                attributes,
            } => command.format().max(format_of_list(attributes)),
            Command::AuditBulk(step) if step.kind == BulkKind::Dismiss => QUOTA_CONTROLS,
            Command::BackOff { scope, .. } | Command::ClearBackoff { scope }
                if is_whole_tenant(scope) =>
            {
                QUOTA_CONTROLS
            }
            Command::PutQuota { quota, .. }
                if quota.all_rates().any(|rate| rate.starts_on() > 1) =>
            {
                QUOTA_OPTIONS
            }
            Command::CreateKey(key) if key.is_billing() => BILLING_KEYS,
            _ if self.has_named_quota_values() => NAMED_QUOTAS,
            _ if self.large_count().is_some() => QUOTAS,
            Command::PutEvent { event, .. } => match &event.on_start {
                Some(action) if action.url.starts_with("https://") => HTTPS_START_ACTIONS,
                _ => FORMAT_FIRST,
            },
            Command::Takeover
            | Command::Submit(_)
            | Command::Started { .. }
            | Command::Completed { .. }
            | Command::Cancel { .. }
            | Command::DeleteEvent { .. }
            | Command::PutCategory { .. }
            | Command::DeleteCategory { .. }
            | Command::PutSettings { .. }
            | Command::PutWorker { .. }
            | Command::DeleteWorker { .. }
            | Command::WorkerSeen(_)
            | Command::WorkerOffline(_)
            | Command::WorkerLost(_)
            | Command::AttemptMissing { .. }
            | Command::CallerSeen { .. }
            | Command::LeaseExpired { .. }
            | Command::Reset { .. }
            | Command::ResetAll
            | Command::PutOverride { .. }
            | Command::DeleteOverride { .. }
            | Command::ResetStats
            | Command::MembersChanged(_)
            | Command::DrainWorker { .. }
            | Command::WorkerDraining(_)
            | Command::StartActionFailed { .. }
            | Command::RaiseFormat { .. }
            | Command::WorkerTold { .. } => FORMAT_FIRST,
            Command::SetFailedRetention { .. } | Command::AuditBulk(_) => FAILED_JOBS,
            Command::Dismiss(_) | Command::OverrideQuota(_) | Command::ResetQuota(_) => {
                QUOTA_CONTROLS
            }
            Command::AssignPlan(_) => QUOTA_OPTIONS,
            Command::SetTime(_) => TIME_CHANGES,
            Command::ClearQuotaOverride(_) => LIMIT_OVERRIDES,
            Command::PrepareEdit { .. } => PARENT_LIMITS,
            Command::CreditQuota(_) | Command::CountDenials(_) => LEDGER,
            Command::Pause { .. } | Command::Resume { .. } => PAUSES,
            Command::Promote { .. } => EVENT_CONTROLS,
            Command::Fire(_) | Command::Notify(_) => TRIGGERS,
            Command::Step(_) => CLUSTER_WORKFLOWS,
            Command::DeclineRetry { .. } => KILLED_DRAINS,
            Command::ReleaseEvent { .. } => DEDICATED_EVENTS,
            Command::Declare(_) => DECLARED_LIMITS,
            Command::WorkerBusy { .. } => BUSY_WORKERS,
            Command::AttemptUnreceived { .. } => NEXT_JOBS,
            Command::Spawn(_) | Command::SubmitChildren { .. } => FAN_OUTS,
            Command::RequeueIfLost(_) => LOST_JOBS,
            Command::CancelChild(_) => CHILD_SAFEGUARDS,
            Command::DeclareTask(_) => TASK_VERSIONS,
            Command::RunAhead(_) => RUN_AHEAD,
            Command::TakeBatch(_) => BATCHES,
            Command::PermitBatch(batch) => batch.format_of_items().max(BATCHES),
            Command::SetMemoryBudget { .. } => MEMORY_BUDGET,
            Command::EndSession { .. } => SEPARATE_SENDERS,
            Command::SubmitWith { .. }
            | Command::CreateKey(_)
            | Command::RevokeKey { .. }
            | Command::RequireKeys(_)
            | Command::ClaimWorker { .. } => API_KEYS,
            Command::SubmitWithOptions { .. }
            | Command::CompletedWithReport { .. }
            | Command::BackOff { .. }
            | Command::ClearBackoff { .. }
            | Command::Take(_)
            | Command::PutEventWith { .. }
            | Command::PutLargeOverride { .. } => QUOTAS,
            Command::PutQuota { .. }
            | Command::DeleteQuota { .. }
            | Command::SetCalendar(_)
            | Command::UseQuota(_) => NAMED_QUOTAS,
        }
    }

    /// The error of format 1 for a limit of this command that is too large (S3).
    fn large_count(&self) -> Option<InvalidField> {
        match self {
            Command::By { command, .. } => command.large_count(),
            Command::Submit(request) => large_count("limits", &request.limits),
            Command::PutEvent { event, .. } => large_count("limits", &event.limits).or_else(|| {
                event.nodes.iter().enumerate().find_map(|(at, node)| {
                    Some(large_count("limits", &node.limits)?.under(&format!("nodes[{at}]")))
                })
            }),
            Command::PutCategory { category, .. } => large_count("limits", &category.limits),
            Command::PutSettings { settings, .. } => {
                let workflow = &settings.universal_workflow_limits;
                large_count("universal_limits.default", &settings.universal_event_limits)
                    .or_else(|| large_count("universal_limits.workflow", workflow))
            }
            _ => None,
        }
    }

    /// Checks that a cluster on format `current` may accept this command.
    ///
    /// # Errors
    /// The command needs a newer format.
    pub fn check_format(&self, current: u32) -> Result<(), Refusal> {
        // A shortcut with the same result, since `format` reads all of a command's limits.
        if current >= FORMAT_LATEST {
            return Ok(());
        }
        require(self.format(), current)
            .map_err(|refusal| self.large_count().map_or(refusal, Refusal::Invalid))
    }
}

fn format_of_list(attributes: &[Attribute]) -> u32 {
    let formats = attributes.iter().map(Attribute::format);
    formats.fold(ATTRIBUTES, u32::max)
}

fn large_count(path: &str, limits: &[Limit]) -> Option<InvalidField> {
    limits.iter().enumerate().find_map(|(at, limit)| {
        let (field, count, most) = limit.kind.large_count()?;
        let allowed = format!("at most {most} until the cluster is on format {QUOTAS}");
        Some(InvalidField::new(field, count, allowed).under(&format!("{path}[{at}]")))
    })
}

fn require(needed: u32, current: u32) -> Result<(), Refusal> {
    // `ClusterState::default()` has format 0 and behaves as format 1.
    if needed <= current.max(FORMAT_FIRST) {
        return Ok(());
    }
    let given = format!("a format {needed} command");
    let allowed = format!("commands up to the cluster's format, {current}");
    Err(Refusal::Invalid(InvalidField::new(
        "command", given, allowed,
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_formats_are_rejected() {
        for (needed, current) in [(1, 0), (1, 1), (1, 2), (2, 2)] {
            assert_eq!(require(needed, current), Ok(()));
        }
        let message = format!("{}", require(2, 1).unwrap_err());
        assert!(message.contains("a format 2 command"), "{message}");
    }
}
