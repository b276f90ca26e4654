//! The things that jobs compete for, named independently of any one job.

use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::queue::FlowKey;
use crate::model::rate::Rate;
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
    Bucket(Arc<str>, CountClass),
    /// The workers of these targets that have this much free capacity.
    Workers(Arc<[Box<str>]>, u32),
    /// Takes need no slot, so they wait here in its place. Only a pause blocks them (S86).
    Takes(ScopeNumber),
    /// A tenant's slots in the quota of a pool.
    TenantSlots(ScopeNumber, Arc<str>),
    /// Any worker, for a tenant's jobs under an inline `job` limit. It replaces `Workers` while they
    /// are in several lanes, so that the first to lack a worker keeps the others waiting (S170).
    WorkerGate(ScopeNumber, Option<Arc<str>>),
    /// The slots of an event that has a `max` or a pause (S182).
    Event(Arc<str>),
    /// Needed by the heads that move with their flow's position (S171). Nobody holds it.
    Flow(FlowKey),
    /// Marks the heads that running jobs may be waiting for (S195). Nobody holds it.
    NestedWork,
}

/// The waiters of a key that are held to the same count (S197).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CountClass {
    count: u64,
    window_s: u32,
    is_sliding: bool,
}

impl CountClass {
    /// The jobs that have no count of their own. It sorts first.
    pub(crate) const COMMON: CountClass = CountClass {
        count: 0,
        window_s: 0,
        is_sliding: false,
    };
    pub(crate) const LAST: CountClass = CountClass {
        count: u64::MAX,
        window_s: u32::MAX,
        is_sliding: true,
    };

    pub(crate) fn of(own: Option<Rate>) -> CountClass {
        own.map_or(CountClass::COMMON, |rate| CountClass {
            count: rate.count,
            window_s: rate.window_s,
            is_sliding: rate.style == Style::Sliding,
        })
    }
}

impl Resource {
    /// A bucket or a tenant's rate, for the jobs that have no count of their own.
    pub(crate) fn bucket(name: &str) -> Resource {
        Resource::Bucket(name.into(), CountClass::COMMON)
    }

    /// The resource as `InternedSpec::shared` lists it.
    pub(crate) fn without_count_class(self) -> Resource {
        match self {
            Resource::Bucket(name, _) => Resource::Bucket(name, CountClass::COMMON),
            other => other,
        }
    }

    /// Whether it stands for a worker gate.
    pub(crate) fn is_workers(&self) -> bool {
        matches!(self, Self::Workers(..) | Self::WorkerGate(..))
    }
}
