//! Scopes: pools and rate buckets.
//!
//! Both share one namespace, so windows, resets and overrides work the same way for each. A scope
//! exists while it has a window, an override, an unfinished job or a quota.

use alloc::boxed::Box;
use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::model::definitions::Override;
use crate::model::job::{ClassNumber, JobNumber, ScopeNumber};
use crate::model::window::Window;

pub use crate::model::pause::Pause;

/// A pool or a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// `cap:KEY`, `event:ID`, `node:NODE@JOB`, `job:ID`, `rate:KEY` or a `quota:` ID (S78).
    pub name: Box<str>,
    /// The current window. An expired one must be ignored (S30).
    pub window: Option<Window>,
    /// The override, if one is set (S33).
    pub sizes: Option<Override>,
    /// Unfinished jobs of the pool.
    pub members: u32,
    /// Starting and active jobs of the pool.
    pub running: u32,
    /// The head of the queue, or `None` if the queue is empty.
    pub head: Option<Head>,
}

/// The two overrides of a quota's pool, if its `max` and its first rate were overridden separately (S141).
/// [`Scope::sizes`] then has the values of both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitOverride {
    pub(crate) max: Override,
    pub(crate) max_author: Option<Arc<str>>,
    /// Its author and full count are in the rows that every override of a rate has.
    pub(crate) rate: Override,
}

impl SplitOverride {
    /// Both as one override, which lasts until neither is left.
    pub(crate) fn combined(&self) -> Override {
        let Self { max, rate, .. } = self;
        let ends = max.expires_at.zip(rate.expires_at);
        let noted = if max.note.is_empty() { rate } else { max };
        Override {
            count: rate.count,
            window_s: rate.window_s,
            amount: max.amount,
            expires_at: ends.map(|(max, rate)| max.max(rate)),
            note: noted.note.clone(),
        }
    }
}

/// The first job in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The job.
    pub job: JobNumber,
    /// What the job waits for.
    pub waits: Waits,
}

/// How a head waits for the gate that blocked it (S20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Waits {
    /// Individually, at this gate.
    Alone(Gate),
    /// In a waiter class. The head's segment records the bucket or worker gate.
    InKind(ClassNumber),
}

/// What a head waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Gate {
    /// Nothing: the head is due for evaluation.
    Due,
    /// A slot of its pool.
    Slot,
    /// The rate of its pool, or of a bucket.
    Rate(ScopeNumber),
    /// A worker with enough capacity.
    Worker,
    /// A slot of its tenant in a quota (S84). Since format 3.
    TenantSlot,
    /// A slot of the ancestor with this pool (S131). Since format 4.
    ParentSlot(ScopeNumber),
    /// A slot of its tenant in that ancestor. Since format 4.
    ParentTenantSlot(ScopeNumber),
    /// The `max` or the pause of its event (S182). Since format 6.
    Event,
}

impl Gate {
    /// Whether the gate is shared with other pools, as buckets and workers are.
    pub(crate) fn is_shared_by(self, pool: ScopeNumber) -> bool {
        match self {
            Gate::Due
            | Gate::Slot
            | Gate::TenantSlot
            | Gate::ParentSlot(_)
            | Gate::ParentTenantSlot(_)
            | Gate::Event => false,
            Gate::Rate(scope) => scope != pool,
            Gate::Worker => true,
        }
    }

    /// The pool whose slots this is, for a job of pool `own`.
    pub(crate) fn slots_of(self, own: ScopeNumber) -> Option<ScopeNumber> {
        match self {
            Gate::Slot => Some(own),
            Gate::ParentSlot(pool) => Some(pool),
            _ => None,
        }
    }

    /// The same for the slots of the job's tenant.
    pub(crate) fn tenant_slots_of(self, own: ScopeNumber) -> Option<ScopeNumber> {
        match self {
            Gate::TenantSlot => Some(own),
            Gate::ParentTenantSlot(pool) => Some(pool),
            _ => None,
        }
    }
}

impl Scope {
    /// The effective concurrency limit: the override's if set, or else the job's own `amount`.
    /// `None` means unlimited (S33).
    #[must_use]
    pub fn amount_in_force(&self, amount: u32) -> Option<u32> {
        match self.sizes.as_ref().and_then(|r#override| r#override.amount) {
            Some(amount) => Some(amount),
            None => Some(amount).filter(|amount| *amount > 0),
        }
    }
}
