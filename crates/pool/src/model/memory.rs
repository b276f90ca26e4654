//! The memory budget, and the sizes that count toward it (S57).
//!
//! Sizes are nominal, because `size_of` differs between binaries and replicas must agree. Every
//! constant here is part of format 2.

use crate::model::attribute::Attribute;
use crate::model::definitions::{Node, StartAction};
use crate::model::job::{Job, State};
use crate::model::job_spec::{JobSpec, Rules};
use crate::model::quota::LaunchOptions;

/// The budget until an operator sets one.
pub const BUDGET_BYTES_DEFAULT: u64 = 2 << 30;
/// The smallest budget.
pub const BUDGET_BYTES_MIN: u64 = 1 << 20;
/// The largest budget that can be set.
pub const BUDGET_BYTES_MAX: u64 = 1 << 40;

/// How long the budget spares a finished job, so that its caller can read the result, or safely
/// repeat the launch after a failover.
pub(crate) const GRACE_S: u64 = 60;
/// The grace period applies only while finished jobs take at most this much.
pub(crate) const GRACE_BYTES_MAX: u64 = 32 << 20;

/// A job's row, id, index entries and a typical meta log.
const JOB_BYTES: usize = 640;
/// A pool with its queue and indexes.
const POOL_BYTES: usize = 1_024;
/// The meta log lines of one retry. Reserved at launch, since a retry cannot be rejected.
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

/// The memory budget and its use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryUsage {
    /// The budget. Format 1 has none.
    pub budget_bytes: Option<u64>,
    /// The size of all jobs.
    pub used_bytes: u64,
    /// The part that eviction cannot free.
    pub unfinished_bytes: u64,
}

/// The size of a job without its parameters and spec.
pub(crate) fn job_bytes(job: &Job, spec: &JobSpec, rules: &Rules) -> u64 {
    let (retries, extra) = if let State::Ended(end) = &job.state {
        (job.retries, end.description.len())
    } else {
        let has_own_pool =
            rules.cap_key.is_none() && (spec.event.is_none() || job.parent.is_some());
        let unresolved = job.unresolved.as_ref();
        let limits = unresolved.map_or(0, |it| it.launch.len() + it.node.len());
        (
            rules.retry.map_or(0, |retry| retry.amount),
            usize::from(has_own_pool) * POOL_BYTES + limits * ITEM_BYTES,
        )
    };
    (JOB_BYTES + retries.min(RETRIES_LOGGED_MAX) as usize * RETRY_BYTES + extra) as u64
}

pub(crate) fn options_bytes(job: &Job, options: &LaunchOptions) -> u64 {
    let is_unfinished = !matches!(job.state, State::Ended(_));
    ((1 + options.costs.len()) * OPTION_BYTES + usize::from(is_unfinished) * QUEUE_BYTES) as u64
}

pub(crate) fn attributes_bytes(attributes: &[Attribute]) -> u64 {
    (attributes.iter().filter(|it| it.is_job_data()).count() * OPTION_BYTES) as u64
}

pub(crate) fn spec_bytes(spec: &JobSpec) -> u64 {
    let node_items = |node: &Node| 1 + node.limits.len();
    let items = spec.limits.len() + spec.nodes.iter().map(node_items).sum::<usize>();
    let action = spec.on_start.as_deref().map_or(0, action_bytes);
    (SPEC_BYTES + items * ITEM_BYTES + spec.targets.len() * TARGET_BYTES + action) as u64
}

fn action_bytes(action: &StartAction) -> usize {
    let headers = action
        .headers
        .iter()
        .map(|it| it.name.len() + it.value.len());
    action.url.len() + headers.sum::<usize>()
}
