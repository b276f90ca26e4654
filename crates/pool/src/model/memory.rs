//! The memory budget, and the sizes that count toward it (S57).
//!
//! Sizes are nominal, because `size_of` differs between binaries and replicas must agree. Every
//! constant here is part of a format.

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::children::ChildRequest;
use crate::model::definitions::{Node, StartAction};
use crate::model::job::{Job, State};
use crate::model::job_spec::{JobSpec, Rules};
use crate::model::quota::JobOptions;
use crate::model::tenant::TenantRow;
use crate::model::value::JobValue;
use crate::model::window::history::History;
use crate::model::workflow::{Graph, Run};

/// The budget until an operator sets one.
pub const BUDGET_BYTES_DEFAULT: u64 = 2 << 30;
/// The smallest budget.
pub const BUDGET_BYTES_MIN: u64 = 1 << 20;
/// The largest budget that can be set.
pub const BUDGET_BYTES_MAX: u64 = 1 << 40;

/// How long the budget spares a finished job, so that its caller can read the result, or safely
/// repeat the submission after a failover.
pub(crate) const GRACE_S: u64 = 60;
/// The grace period applies only while finished jobs take at most this much.
pub(crate) const GRACE_BYTES_MAX: u64 = 32 << 20;
/// Permits may exceed the budget by one part in this many, so that the backlog of one
/// quota does not stop the others (S123).
pub(crate) const PERMIT_HEADROOM_DIVISOR: u64 = 16;
/// A pool with this many waiters gets none of that room. One client queues about half as many.
pub(crate) const HEADROOM_WAITERS_MAX: usize = 500;

/// A job's row, id, index entries and a typical meta log.
const JOB_BYTES: usize = 640;
/// A pool with its queue and indexes.
const POOL_BYTES: usize = 1_024;
/// The meta log lines of one retry. Reserved at submission, since a retry cannot be rejected.
const RETRY_BYTES: usize = 512;
/// This many retries fill the meta log.
const RETRIES_LOGGED_MAX: u32 = 16;
/// A job spec without its lists, and the pool and waiter class that it may create.
const SPEC_BYTES: usize = 2_048;
/// A limit or workflow node, with its strings.
const ITEM_BYTES: usize = 512;
/// A target with its index entries.
const TARGET_BYTES: usize = 256;
/// A job's options with its tenant, one cost with its meta log line, or one listed attribute.
const OPTION_BYTES: usize = 256;
/// The queue and head that an unfinished job with options may need.
const QUEUE_BYTES: usize = 1_024;
/// A lane with its head, and the head's index entries. Counted from format 7, like the next two.
pub(crate) const LANE_BYTES: u64 = 2_048;
/// The indexes of the heads that wait for one target, and for one bucket.
const AWAITED_TARGET_BYTES: usize = 2_304;
const AWAITED_BUCKET_BYTES: usize = 1_024;

/// A step in a run's record and graph, with its result. Reserved at submission, like a retry.
const STEP_BYTES: usize = 512;

/// A child's record with its index entries and result. Reserved when it is spawned, like a retry.
const CHILD_BYTES: usize = 768;
/// A child's value up to this size takes the place of its error, and so needs no further room.
const CHILD_VALUE_BYTES: u64 = 256;
/// A value's row without its text.
const VALUE_BYTES: u64 = 64;

/// A receipt with its index entries.
pub(crate) const RECEIPT_BYTES: u64 = 96;

/// What a receipt adds if only some takes of its batch passed.
pub(crate) const GRANTS_BYTES: u64 = 192;

/// Receipts may take this much under any budget, so that a retry after a failover still finds its own.
const RECEIPTS_BYTES_MIN: u64 = 4 << 20;

/// A tenant's row and index entries, without its name and windows.
const TENANT_BYTES: u64 = 176;

/// A window in a tenant's row, and one that does not fit in it.
const WINDOW_BYTES: u64 = 32;
const LARGE_WINDOW_BYTES: u64 = 200;

/// One stored time of a sliding window.
const RUN_BYTES: u64 = 64;

/// The memory budget and its use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryUsage {
    /// The budget. Format 1 has none.
    pub budget_bytes: Option<u64>,
    /// The size of all jobs, tenants and receipts, and of the ledger.
    pub used_bytes: u64,
    /// The size of the unfinished jobs.
    pub unfinished_bytes: u64,
    /// The size of the tenants of all quotas (S121).
    pub tenant_bytes: u64,
    /// The size of the receipts of takes and charges (S119).
    pub receipt_bytes: u64,
    /// The size of the ledger (S148).
    pub ledger_bytes: u64,
}

/// The memory of one quota's tenants (S121).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantMemory {
    /// The tenants that have an open window, other than those that wait or have an override or backoff.
    pub tenants: u64,
    /// Their size.
    pub used_bytes: u64,
    /// The size from which new tenants are rejected.
    pub limit_bytes: u64,
}

impl TenantMemory {
    /// A quota gets a fifth of the budget. Only once the others hold more than two fifths does that
    /// shrink, by half of the excess, so that the total stays bounded and the next quota still has room.
    pub(crate) fn new(tenants: u64, used_bytes: u64, all_bytes: u64, budget_bytes: u64) -> Self {
        let (others, share) = (all_bytes.saturating_sub(used_bytes), budget_bytes / 5);
        let excess = others.saturating_sub(2 * share);
        // The floor matters after an upgrade or a cut of the budget, when one quota may hold it all.
        let limit_bytes = share.saturating_sub(excess / 2).max(budget_bytes / 1_024);
        Self {
            tenants,
            used_bytes,
            limit_bytes,
        }
    }

    /// Whether 80% of the limit is used.
    #[must_use]
    pub fn is_nearly_full(&self) -> bool {
        self.used_bytes >= self.limit_bytes - self.limit_bytes / 5
    }

    /// Whether new tenants are rejected.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.used_bytes >= self.limit_bytes
    }

    /// How far one tenant may grow while the quota is full: to an equal part of 4/3 of the limit.
    pub(crate) fn tenant_bytes_max(&self) -> u64 {
        (self.limit_bytes + self.limit_bytes / 3) / self.tenants.max(1)
    }
}

/// The size of some tenant rows, and how many stored times of sliding windows that includes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TenantSize {
    pub(crate) bytes: u64,
    pub(crate) runs: u64,
}

impl TenantSize {
    /// A row without windows is being created or removed, and does not count.
    pub(crate) fn of(row: &TenantRow, history: &History) -> Self {
        if row.windows.is_empty() {
            return Self::default();
        }
        let (mut bytes, mut runs) = (TENANT_BYTES + row.name.len() as u64, 0);
        for window in &row.windows {
            bytes += if window.is_small() {
                WINDOW_BYTES
            } else {
                LARGE_WINDOW_BYTES
            };
            runs += window.history_key().map_or(0, |key| history.len_of(key));
        }
        Self {
            bytes: bytes + runs * RUN_BYTES,
            runs,
        }
    }

    pub(crate) fn replace(&mut self, before: Self, after: Self) {
        self.bytes = (self.bytes + after.bytes).saturating_sub(before.bytes);
        self.runs = (self.runs + after.runs).saturating_sub(before.runs);
    }
}

/// The part of the budget that receipts may take.
pub(crate) fn receipt_bytes_max(budget_bytes: u64) -> u64 {
    (budget_bytes / 8).max(RECEIPTS_BYTES_MIN)
}

/// The size of a job without its parameters and spec.
pub(crate) fn job_bytes(job: &Job, spec: &JobSpec, rules: &Rules) -> u64 {
    let (retries, extra) = if let State::Ended(end) = &job.state {
        (job.retries, end.description.len())
    } else {
        let has_own_pool =
            rules.cap_key.is_none() && (spec.event.is_none() || job.parent.is_some());
        let unresolved = job.unresolved.as_ref();
        let limits = unresolved.map_or(0, |it| it.request.len() + it.node.len());
        let output = match &job.state {
            State::AwaitsChildren(end) => end.description.len(),
            _ => 0,
        };
        (
            rules.retry.map_or(0, |retry| retry.amount),
            usize::from(has_own_pool) * POOL_BYTES + limits * ITEM_BYTES + output,
        )
    };
    (JOB_BYTES + retries.min(RETRIES_LOGGED_MAX) as usize * RETRY_BYTES + extra) as u64
}

pub(crate) fn options_bytes(job: &Job, options: &JobOptions) -> u64 {
    let is_unfinished = !matches!(job.state, State::Ended(_));
    ((1 + options.costs.len()) * OPTION_BYTES + usize::from(is_unfinished) * QUEUE_BYTES) as u64
}

pub(crate) fn attributes_bytes(attributes: &[Attribute]) -> u64 {
    let costs = find_attribute!(attributes, CostsMax).map_or(0, |costs| 1 + costs.len());
    let lists = find_attribute!(attributes, NodeTargets).map_or(&[][..], |lists| lists);
    let targets: usize = lists.iter().map(|list| 1 + list.len()).sum();
    let count = attributes.iter().filter(|it| it.is_job_data()).count();
    ((count + costs) * OPTION_BYTES + targets * TARGET_BYTES) as u64
}

pub(crate) fn run_bytes(graph: &Graph, run: &Run) -> u64 {
    let edges: usize = graph.nodes.iter().map(|node| node.after.len()).sum();
    let targets: usize = run.steps.iter().map(|step| step.targets.len()).sum();
    (run.steps.len() * STEP_BYTES + graph.params_bytes() + 2 * edges + targets * TARGET_BYTES)
        as u64
}

pub(crate) fn value_bytes(value: &JobValue) -> u64 {
    VALUE_BYTES + value.bytes()
}

pub(crate) fn child_bytes(request: &ChildRequest) -> u64 {
    let params = request.params.as_deref().map_or(0, <[u8]>::len);
    let lists = request.costs.len() * OPTION_BYTES + request.targets.len() * TARGET_BYTES;
    (CHILD_BYTES + params + lists) as u64
}

/// What a value adds to its child's record.
pub(crate) fn child_value_bytes(value: &JobValue) -> u64 {
    value.bytes().saturating_sub(CHILD_VALUE_BYTES)
}

pub(crate) fn spec_bytes(spec: &JobSpec) -> u64 {
    let node_items = |node: &Node| 1 + node.limits.len();
    let items = spec.limits.len() + spec.nodes.iter().map(node_items).sum::<usize>();
    let action = spec.on_start.as_deref().map_or(0, action_bytes);
    (SPEC_BYTES + items * ITEM_BYTES + spec.targets.len() * TARGET_BYTES + action) as u64
}

/// What the lanes of a spec share.
pub(crate) fn awaited_bytes(spec: &JobSpec, rules: &Rules) -> u64 {
    (spec.targets.len() * AWAITED_TARGET_BYTES + rules.buckets.len() * AWAITED_BUCKET_BYTES) as u64
}

fn action_bytes(action: &StartAction) -> usize {
    let headers = action
        .headers
        .iter()
        .map(|it| it.name.len() + it.value.len());
    action.url.len() + headers.sum::<usize>()
}
