//! Why work waits or is refused, as data (S163).

use alloc::string::String;
use alloc::sync::Arc;

use super::outlook::Stall;
use crate::model::time::Instant;
use crate::query::{JobRate, RateUsage};

/// One fact about a pool, quota, tenant or request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusReason {
    /// What is the case.
    pub cause: Cause,
    /// The ID of the pool, window or whole tenant that it concerns.
    pub scope: String,
    /// When it ends, or when a budget runs out.
    pub at: Option<Instant>,
    /// The ID of the job that lacks a worker, if that is the cause.
    pub job: Option<Arc<str>>,
    /// Whether that job also holds up the jobs that target other workers (S170).
    pub holds_up_others: bool,
}

/// The kinds of [`StatusReason`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The next job waits, or any job would.
    Stalled(Stall),
    /// A budget has too little left for work of this cost.
    Spent(RateUsage, u64),
    /// A budget that is not spent has too little for one request of this cost.
    TooCostly(RateUsage, u64),
    /// A budget is nearly spent, or will be before it resets.
    RunningOut(RateUsage),
    /// A rate without a calendar period is used up.
    UsedUp,
    /// This many recent failures are open, and somebody should look at them.
    Failing(u64),
    /// This many permits have failed, which their callers know.
    FailedPermits(u64),
    /// This many requests were denied in the last minute.
    Denials(u64),
    /// The quota's tenants use this percentage of their memory.
    TenantMemory(u64),
    /// The quota's tenants use all their memory, so new ones are rejected.
    TenantMemoryFull,
    /// A rate has too little left for a request.
    Insufficient(JobRate),
    /// This earlier job has first claim on the rate.
    Reserved(Arc<str>),
    /// The rate is paced: at this count because of the vendor's limit, or with `None` to share it
    /// among tenants.
    Paced(Option<u64>),
}

impl Cause {
    pub(super) fn of(self, scope: &str, at: Option<Instant>) -> StatusReason {
        StatusReason {
            cause: self,
            scope: scope.into(),
            at,
            job: None,
            holds_up_others: false,
        }
    }
}
