//! What the parts record for the scheduler, which consumes it before it picks a head. Nothing here is stored.

use alloc::sync::Arc;

use crate::model::job::{ScopeNumber, WorkerNumber};

#[derive(Debug)]
pub(crate) enum Change {
    /// The window, override, backoff or pace of a scope.
    Rate(ScopeNumber),
    /// A backoff or an overrun may have closed a rate for heads that wait at another gate.
    RateClosed(ScopeNumber),
    /// A backoff or a pause ended.
    BackoffEnded(ScopeNumber),
    /// A job of this pool stopped running, and freed this tenant's slot.
    SlotFreed(ScopeNumber, Option<Arc<str>>),
    /// A job of this event stopped running.
    EventSlotFreed(Arc<str>),
    /// An event's pause began or ended, or it gained its first dedicated worker or lost its last.
    Event(Arc<str>),
    Worker(WorkerNumber),
    /// A worker may have become unable to run some jobs.
    WorkerWithdrawn,
}
