//! Every rule that differs by format, as a named predicate (S52).
//!
//! No leader serves a format below [`FORMAT_SERVED_MIN`](super::FORMAT_SERVED_MIN). The predicates that
//! hold from there or earlier are false only while an old log is replayed, so only this crate needs them.

use super::{
    ATTRIBUTES, AUDIT_VALUES, COMPACT_TENANTS, CONFINED_COSTS, FAILED_JOBS, FAIR_SCHEDULING,
    FAN_OUTS, LANES, LEDGER, LIMIT_OVERRIDES, LIVE_OUTPUT, MEMORY_BUDGET, MISSED_START,
    NAMED_QUOTAS, QUOTA_CONTROLS, QUOTAS, RECEIPTS, REFUND_RECORDS, SEPARATE_SENDERS,
    SHARED_CLUSTERS, SHARED_PARAMS, STOPPED_EXIT_CODE, TASKS, URGENT_DUPLICATES, USAGE_BY_UNIT,
    USAGE_HISTORY, VENDOR_CALLS, WORKER_CHURN,
};
use crate::model::format::{
    CHILD_SAFEGUARDS, CLEAN_UPS, CLOSED_LEAKS, COUNTS_PER_JOB, COUNTS_PER_PERMIT, DAILY_RETENTION,
    DECLARED_LIMITS, DEDICATED_EVENTS, EVENT_CONTROLS, FINISHED_WORK, INHERITED_PLACES,
    ISOLATED_WORKERS, KEPT_RESULTS, KILLED_DRAINS, LEDGER_ISOLATION, LOST_JOBS, NESTED_WORK,
    ORDERED_HOLDS, PACING_MARGIN, PARENT_LIMITS, QUOTA_OPTIONS, RUN_AHEAD, SEPARATE_TENANTS,
    STEPS_IN_EVENT_POOLS, SUSPECTS, TASK_VERSIONS, TENANT_MONTHS, TRIGGER_SAFEGUARDS,
    WAITING_BY_DEFAULT, WORKER_SAFEGUARDS,
};

/// The rules of one format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    format: u32,
}

impl Features {
    pub(crate) fn of(format: u32) -> Self {
        Self { format }
    }

    /// The settings of jobs prevail over those of takes (S89).
    pub(crate) fn jobs_own_their_windows(self) -> bool {
        self.format >= NAMED_QUOTAS
    }

    /// A sliding window that adopts a shorter length retains its history (S89).
    pub(crate) fn retains_longer_history(self) -> bool {
        self.format >= NAMED_QUOTAS
    }

    /// Small jobs backfill past a blocked head, and a starving head holds several gates (S91–S94).
    pub(crate) fn schedules_fairly(self) -> bool {
        self.format >= FAIR_SCHEDULING
    }

    /// `apply` records the usage history (S102–S104).
    pub(crate) fn records_usage(self) -> bool {
        self.format >= USAGE_HISTORY
    }

    /// The usage history prefers a unit's cost to that of one of its rates (S102).
    pub(crate) fn records_usage_by_unit(self) -> bool {
        self.format >= USAGE_BY_UNIT
    }

    /// A key with `tenants` uses shared rates only within its tenant's (S118).
    pub(crate) fn confines_costs(self) -> bool {
        self.format >= CONFINED_COSTS
    }

    /// A job takes the time and priority of a more urgent duplicate (S101).
    pub(crate) fn expedites_for_duplicates(self) -> bool {
        self.format >= URGENT_DUPLICATES
    }

    /// A queued job in `skip` mode waits during a backoff (S96).
    pub(crate) fn queued_jobs_outlast_backoffs(self) -> bool {
        self.format >= FAIR_SCHEDULING
    }

    /// Keys have restrictions, and cannot leave their pools or choose any group (S106–S108).
    pub(crate) fn isolates_keys(self) -> bool {
        self.format >= SHARED_CLUSTERS
    }

    /// A workflow step without targets has those of its workflow (S109).
    pub(crate) fn steps_inherit_targets(self) -> bool {
        self.format >= SHARED_CLUSTERS
    }

    /// A retry prefers a worker on which the job has not failed (S76).
    pub(crate) fn retries_on_another_worker(self) -> bool {
        self.format >= WORKER_CHURN
    }

    /// Worker jobs that did not succeed are kept longer than others, and evicted last (S98).
    pub(crate) fn retains_failures(self) -> bool {
        self.format >= FAILED_JOBS
    }

    /// Audit records hold before and after values instead of text (S53).
    pub(crate) fn audits_values(self) -> bool {
        self.format >= AUDIT_VALUES
    }

    /// Records of other keys do not displace admins' audit records (S110).
    pub(crate) fn protects_admin_records(self) -> bool {
        self.format >= SEPARATE_SENDERS
    }

    /// Each owner has its own idempotency keys (S111).
    pub(crate) fn scopes_idempotency_keys(self) -> bool {
        self.format >= SEPARATE_SENDERS
    }

    /// A job that was told to stop keeps its exit code (S54).
    pub(crate) fn keeps_stopped_exit_code(self) -> bool {
        self.format >= STOPPED_EXIT_CODE
    }

    /// A worker that misses a start is offline until it polls again (S55).
    pub(crate) fn avoids_worker_after_missed_start(self) -> bool {
        self.format >= MISSED_START
    }

    /// Jobs that inherit their parameters share one copy (S56).
    pub(crate) fn shares_inherited_params(self) -> bool {
        self.format >= SHARED_PARAMS
    }

    /// Jobs are limited by a memory budget (S57).
    pub(crate) fn has_memory_budget(self) -> bool {
        self.format >= MEMORY_BUDGET
    }

    /// A scheduling pass offers a worker again to the waiter classes that a start unparks, even if
    /// the worker already has a candidate.
    pub(crate) fn reoffers_workers_to_unparked_classes(self) -> bool {
        self.format >= QUOTAS
    }

    /// Commands, jobs and definitions have attribute lists (S74).
    pub(crate) fn has_attributes(self) -> bool {
        self.format >= ATTRIBUTES
    }

    /// A take or charge that does not wait leaves a receipt instead of a job (S119).
    pub(crate) fn keeps_receipts(self) -> bool {
        self.format >= RECEIPTS
    }

    /// Finished jobs are evicted from the group that has the most (S122).
    pub(crate) fn evicts_by_group(self) -> bool {
        self.format >= RECEIPTS
    }

    /// A worker's job stays for a day, and the event that uses the memory loses its finished jobs first (S47, S122).
    pub(crate) fn retains_jobs_for_a_day(self) -> bool {
        self.format >= DAILY_RETENTION
    }

    /// A tenant's windows are one row, and each quota has its own bound on them (S120, S121).
    pub(crate) fn compacts_tenants(self) -> bool {
        self.format >= COMPACT_TENANTS
    }

    /// The usage history tracks more tenants of a period while it has room (S104).
    pub(crate) fn tracks_more_tenants(self) -> bool {
        self.format >= COMPACT_TENANTS
    }

    /// A permit of a pool without a backlog is accepted while other jobs fill the memory budget (S123).
    pub(crate) fn has_permit_headroom(self) -> bool {
        self.format >= RECEIPTS
    }

    /// An override of a quota has an author, scales a bucket's burst instead of replacing it, and
    /// admits larger costs (S125).
    pub(crate) fn has_quota_overrides(self) -> bool {
        self.format >= QUOTA_CONTROLS
    }

    /// Each limit of a quota has its own override, which follows its rate through edits (S141).
    pub(crate) fn overrides_each_limit(self) -> bool {
        self.format >= LIMIT_OVERRIDES
    }

    /// The audit record of a reset has the amounts that it discards (S126).
    pub(crate) fn audits_discards(self) -> bool {
        self.format >= QUOTA_CONTROLS
    }

    /// The usage history has each tenant's totals by day, until the ledger replaces them (S130).
    pub(crate) fn keeps_daily_totals(self) -> bool {
        (QUOTA_CONTROLS..LEDGER).contains(&self.format)
    }

    /// A ledger has what was spent, from which budgets and reports follow (S148–S155).
    pub(crate) fn has_ledger(self) -> bool {
        self.format >= LEDGER
    }

    /// Backoffs are audited, and they, assignments and credits displace only their own kind of record (S156).
    pub(crate) fn separates_routine_records(self) -> bool {
        self.format >= LEDGER
    }

    /// A backlog takes neither a whole window nor all slots from other tenants (S135, S136).
    pub(crate) fn shares_evenly(self) -> bool {
        self.format >= QUOTA_OPTIONS
    }

    /// Work of negative priority leaves the reserve of the queue unused (S137).
    pub(crate) fn reserves_queue(self) -> bool {
        self.format >= QUOTA_OPTIONS
    }

    /// Jobs pass those ahead of them that exceed a rate of their quota (S138).
    pub(crate) fn passes_oversized_jobs(self) -> bool {
        self.format >= QUOTA_OPTIONS
    }

    /// A nested permit borrows single slots, each of which has one borrower at a time (S142).
    pub(crate) fn lends_single_slots(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// A parent's rates and slots are shared by tenant, whichever descendant the tenant uses (S144).
    pub(crate) fn shares_across_children(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// The order of a quota's parents changes nothing, and pacing continues if its rates are
    /// reordered (S131, S134).
    pub(crate) fn ignores_order(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// A parent's queue limits cover its descendants (S145).
    pub(crate) fn limits_queues_of_descendants(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// A child's rates bound what a confined key adds to those of its ancestors (S118).
    pub(crate) fn confines_to_child(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// Pacing that a backlog of negative priority caused does not delay other priorities (S146).
    pub(crate) fn paces_by_priority(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// Like the status, reports count no failure for a permit that was denied, withdrawn or throttled (S102).
    pub(crate) fn omits_unused_permits_from_failures(self) -> bool {
        self.format >= LEDGER
    }

    /// Deleting a quota frees the windows of its tenants (S120).
    pub(crate) fn deletes_tenants_with_quota(self) -> bool {
        self.format >= LEDGER
    }

    /// An edit visits only the heads that it concerns, and can be prepared in steps (S147).
    pub(crate) fn bounds_edits(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// A calendar moves only the windows of its own zone and period in tenant rows (S120).
    pub(crate) fn moves_only_own_period(self) -> bool {
        self.format >= PARENT_LIMITS
    }

    /// A vendor's responses slow the quota that made the call, instead of pacing rates (S157).
    pub(crate) fn has_slowdowns(self) -> bool {
        self.format >= VENDOR_CALLS
    }

    /// Jobs that need different gates wait in different queues, and a heavy job reserves a worker
    /// without a quota too (S169–S173).
    pub(crate) fn has_lanes(self) -> bool {
        self.format >= LANES
    }

    /// A mode, a `rate` limit or a `queue` limit alone lets a job wait for a worker (S174).
    pub(crate) fn waits_for_workers(self) -> bool {
        self.format >= LANES
    }

    /// The mode of a `job` limit without a rate applies to its slots (S175).
    pub(crate) fn has_slot_modes(self) -> bool {
        self.format >= LANES
    }

    /// A head acquires its own limits first, and holds nothing while it cannot start (S193–S195).
    pub(crate) fn orders_holds(self) -> bool {
        self.format >= ORDERED_HOLDS
    }

    /// Any permit borrows the slots of any running job, including its event's (S196).
    pub(crate) fn lends_to_any_permit(self) -> bool {
        self.format >= NESTED_WORK
    }

    /// Each job is held to its own count at a key, and a key's other mismatches warn (S197).
    pub(crate) fn counts_keys_per_job(self) -> bool {
        self.format >= COUNTS_PER_JOB
    }

    /// Refunds, which every format makes, are logged and counted (S178).
    pub(crate) fn records_refunds(self) -> bool {
        self.format >= REFUND_RECORDS
    }

    /// A takeover names its leader, and recent ones are listed (S179).
    pub(crate) fn records_leader_changes(self) -> bool {
        self.format >= REFUND_RECORDS
    }

    /// A job's log names the limit that aborts it (S180).
    pub(crate) fn logs_reached_limits(self) -> bool {
        self.format >= REFUND_RECORDS
    }

    /// Events keep their last results, and a job that a submission joins keeps the backoff of its retry
    /// (S101, S185).
    pub(crate) fn has_event_controls(self) -> bool {
        self.format >= EVENT_CONTROLS
    }

    /// A replacement continues the wait of the job that it replaces, and needs no room of its own
    /// (S189–S191).
    pub(crate) fn continues_replaced_waits(self) -> bool {
        self.format >= INHERITED_PLACES
    }

    /// A replacement supersedes the earlier jobs of its key that did not succeed (S192).
    pub(crate) fn supersedes_failures(self) -> bool {
        self.format >= INHERITED_PLACES
    }

    /// Lanes count toward the memory budget (S57).
    pub(crate) fn budgets_lanes(self) -> bool {
        self.format >= CLOSED_LEAKS
    }

    /// A key's submission escapes no pause, and no override of a parent, a tenant or a further rate (S107).
    pub(crate) fn guards_inherited_scopes(self) -> bool {
        self.format >= CLOSED_LEAKS
    }

    /// A slowdown stays 5% below the quota's rates, and does not make up for late starts (S158).
    pub(crate) fn keeps_pacing_margin(self) -> bool {
        self.format >= PACING_MARGIN
    }

    /// What a new ancestor gains changes none of its ended months (S150).
    pub(crate) fn keeps_closed_months(self) -> bool {
        self.format >= LEDGER_ISOLATION
    }

    /// A reset covers the budgets that it names, and no others (S150).
    pub(crate) fn resets_only_named_budgets(self) -> bool {
        self.format >= LEDGER_ISOLATION
    }

    /// The rates that a charge with a usage ID skips do not confine it (S118).
    pub(crate) fn confines_usage_by_long_rates(self) -> bool {
        self.format >= LEDGER_ISOLATION
    }

    /// Work whose cost was never reported keeps its maximum cost charged (S160).
    pub(crate) fn keeps_unreported_maximum(self) -> bool {
        self.format >= LEDGER_ISOLATION
    }

    /// A charge that has only unknown units leaves its usage ID's reservation in place (S162).
    pub(crate) fn keeps_reservation_for_unknown_units(self) -> bool {
        self.format >= LEDGER_ISOLATION
    }

    /// Unrelated owners can use the same usage ID or credit ID (S151, S162).
    pub(crate) fn scopes_ledger_ids(self) -> bool {
        self.format >= LEDGER_ISOLATION
    }

    /// A reset of all tenants covers each one's own month, and outlasts a time without budgets (S150).
    pub(crate) fn resets_own_months(self) -> bool {
        self.format >= TENANT_MONTHS
    }

    /// A new ancestor changes no month that ended while it existed, and gains each open one or has a gap (S150).
    pub(crate) fn adopts_own_months(self) -> bool {
        self.format >= TENANT_MONTHS
    }

    /// A job's last attempt waits for a worker on which it has not failed (S204).
    pub(crate) fn last_attempt_awaits_other_worker(self) -> bool {
        self.format >= WORKER_SAFEGUARDS
    }

    /// A new worker's registration does not cancel the drain of the previous one (S42).
    pub(crate) fn registration_keeps_drain(self) -> bool {
        self.format >= WORKER_SAFEGUARDS
    }

    /// An event keeps the jobs of its last results, and leaves out those cancelled or rejected before they ran (S212, S213).
    pub(crate) fn keeps_result_jobs(self) -> bool {
        self.format >= KEPT_RESULTS
    }

    /// A job records that it inherited its targets, so that its rerun follows an edit of them (S100).
    pub(crate) fn marks_inherited_targets(self) -> bool {
        self.format >= KEPT_RESULTS
    }

    /// A job without a `job` or `queue` limit waits at any gate that does not skip it (S216).
    pub(crate) fn waits_by_default(self) -> bool {
        self.format >= WAITING_BY_DEFAULT
    }

    /// A draining worker can ask that its jobs be requeued if it is killed, and a retry limit of 0 forbids
    /// requeueing an interrupted job (S217).
    pub(crate) fn requeues_after_killed_drain(self) -> bool {
        self.format >= KILLED_DRAINS
    }

    /// Any lost attempt can be requeued, and a job that must not run twice is also safe from its run's retry (S248).
    pub(crate) fn requeues_lost_jobs(self) -> bool {
        self.format >= LOST_JOBS
    }

    /// A run whose steps have all succeeded succeeds, even if it was told to stop (S249).
    pub(crate) fn credits_finished_runs(self) -> bool {
        self.format >= FINISHED_WORK
    }

    /// A run's `always` steps run after its time limit (S250).
    pub(crate) fn cleans_up_after_time_limit(self) -> bool {
        self.format >= CLEAN_UPS
    }

    /// Workers without an event filter get the jobs of a dedicated event only through targets (S218).
    pub(crate) fn dedicates_events(self) -> bool {
        self.format >= DEDICATED_EVENTS
    }

    /// A run's step is in its event's pool, unless its `job` limit is its node's or it has none (S219).
    pub(crate) fn pools_steps_by_event(self) -> bool {
        self.format >= STEPS_IN_EVENT_POOLS
    }

    /// A submission joins only a job of its own tenant (S222).
    pub(crate) fn joins_within_tenant(self) -> bool {
        self.format >= SEPARATE_TENANTS
    }

    /// A usage ID never moves one tenant's usage to another (S223).
    pub(crate) fn keeps_usage_with_its_tenant(self) -> bool {
        self.format >= SEPARATE_TENANTS
    }

    /// A step of a run without a tenant has its event's (S224).
    pub(crate) fn steps_have_event_tenant(self) -> bool {
        self.format >= SEPARATE_TENANTS
    }

    /// A reset of all tenants also covers those whose plan lacks the budget (S225).
    pub(crate) fn resets_every_plan(self) -> bool {
        self.format >= SEPARATE_TENANTS
    }

    /// Quotas record what code has declared (S227).
    pub(crate) fn records_declarations(self) -> bool {
        self.format >= DECLARED_LIMITS
    }

    /// A permit is held to its own count in its pool's sliding window (S228).
    pub(crate) fn counts_pools_per_permit(self) -> bool {
        self.format >= COUNTS_PER_PERMIT
    }

    /// An isolated worker gets only its owner's jobs, and those that target it (S229).
    pub(crate) fn isolates_workers(self) -> bool {
        self.format >= ISOLATED_WORKERS
    }

    /// The retries of jobs that were lost with their worker run apart (S231).
    pub(crate) fn separates_suspects(self) -> bool {
        self.format >= SUSPECTS
    }

    /// A due time takes over a job that has not begun, and one that an edit overtakes is recorded (S233).
    pub(crate) fn supersedes_due_times(self) -> bool {
        self.format >= TRIGGER_SAFEGUARDS
    }

    /// A notification has default limits and the highest priority, and a full cluster accepts it (S234).
    pub(crate) fn protects_notifications(self) -> bool {
        self.format >= TRIGGER_SAFEGUARDS
    }

    /// A pause is not notified, and a run's failed steps are notified and counted once (S235).
    pub(crate) fn reports_failures_once(self) -> bool {
        self.format >= TRIGGER_SAFEGUARDS
    }

    /// A workflow's runs and steps leave room for other work (S236).
    pub(crate) fn bounds_workflows(self) -> bool {
        self.format >= TRIGGER_SAFEGUARDS
    }

    /// A job records the limited key that submitted it, and a run the ID that outlasts its reruns (S245, S246).
    pub(crate) fn has_fan_outs(self) -> bool {
        self.format >= FAN_OUTS
    }

    /// The owner's other keys stand in for a revoked one when a child that is a run is submitted (S246).
    pub(crate) fn has_successor_keys(self) -> bool {
        self.format >= CHILD_SAFEGUARDS
    }

    /// The error of a nested failure begins with its innermost cause (S208, S242).
    pub(crate) fn names_innermost_cause(self) -> bool {
        self.format >= CHILD_SAFEGUARDS
    }

    /// A completion whose code is not 0 may have a longer description (S11).
    pub(crate) fn keeps_more_of_failures(self) -> bool {
        self.format >= LIVE_OUTPUT
    }

    /// Retries that would be due together are spread (S49).
    pub(crate) fn spreads_retries(self) -> bool {
        self.format >= TASKS
    }

    /// A worker can return any active attempt that it has not begun (S253).
    pub(crate) fn takes_returned_jobs(self) -> bool {
        self.format >= RUN_AHEAD
    }

    /// The waiting jobs of a task follow its quota (S247).
    pub(crate) fn moves_backlog_to_quota(self) -> bool {
        self.format >= TASK_VERSIONS
    }
}
