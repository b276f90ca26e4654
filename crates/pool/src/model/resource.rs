//! The things that jobs compete for, named independently of any one job.

use crate::model::job::ScopeNumber;
use crate::model::queue::FlowKey;
use alloc::boxed::Box;
use alloc::sync::Arc;

/// A gate that at most one head holds at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    /// A pool's slots. On format 2, its window too.
    Slots(ScopeNumber),
    /// The window of a pool, or of a rate that all tenants of a quota share.
    Window(ScopeNumber),
    /// A `rate` bucket or a tenant's rate. It is named, since it may have no scope yet.
    Bucket(Arc<str>),
    /// The servers of these targets that have this much free capacity.
    Servers(Arc<[Box<str>]>, u32),
    /// Takes need no slot, so they wait here in its place. Only a pause blocks them (S86).
    Takes(ScopeNumber),
    /// A tenant's slots in the quota of a pool.
    TenantSlots(ScopeNumber, Arc<str>),
    /// Any server, for a tenant's jobs under an inline `job` limit. It replaces `Servers` while they
    /// are in several lanes, so that the first to lack a server keeps the others waiting (S170).
    Workers(ScopeNumber, Option<Arc<str>>),
    /// The slots of an event that has a `max` or a pause (S182).
    Event(Arc<str>),
    /// Needed by the heads that move with their flow's position (S171). Nobody holds it.
    Flow(FlowKey),
}

impl Resource {
    /// Whether it stands for a server gate.
    pub(crate) fn is_servers(&self) -> bool {
        matches!(self, Self::Servers(..) | Self::Workers(..))
    }
}
