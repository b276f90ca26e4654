//! The stored state of queues whose head is managed, and the rank of heads (S64, S69, S93).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::job::{JobNumber, ScopeNumber, ServerNumber, SpecNumber};
use crate::model::queue_order::{job_of, order, priority_of};
use crate::model::scope::Gate;

/// Identifies a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueueKey {
    /// Whose jobs the queue holds.
    pub owner: QueueOwner,
    /// `None` for the jobs without a tenant.
    pub tenant: Option<Arc<str>>,
}

/// The jobs that are divided into queues by tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum QueueOwner {
    /// The jobs of a pool.
    Pool(ScopeNumber),
    /// Jobs with this spec that each have their own pool. Without a common queue, a tenant would
    /// have one head per job.
    Spec(SpecNumber),
    /// The takes that wait in a quota's pool (S86). Since format 3.
    Takes(ScopeNumber),
    /// One permit of this pool that has borrowed a slot (S142). Behind jobs that need the slot, it would
    /// wait for its own lender. Since format 5.
    Borrower(ScopeNumber, JobNumber),
    /// The jobs of a pool that cannot spend some unit (S161). Behind a job that waits for a budget, they
    /// would wait as long. Since format 5.
    Free(ScopeNumber),
}

impl QueueOwner {
    pub(crate) fn pool(self) -> Option<ScopeNumber> {
        match self {
            Self::Pool(pool) | Self::Free(pool) | Self::Takes(pool) | Self::Borrower(pool, _) => {
                Some(pool)
            }
            Self::Spec(_) => None,
        }
    }
}

/// A non-empty queue whose head is managed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedQueue {
    /// The first job.
    pub head: JobNumber,
    /// The gate that blocked the head, or [`Gate::Due`].
    pub gate: Gate,
    /// The queue's round-robin position at each priority. Without one, the launch order applies.
    pub turns: Vec<(i8, Turn)>,
}

/// A queue's round-robin position: behind all jobs launched, and all queues served, before it was
/// assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The last job launched.
    pub after: JobNumber,
    /// The turn's number in the cluster, from 1.
    pub sequence: u64,
}

/// The gates that a managed head has already waited for, and those that it holds against starvation
/// (S93, S94).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeadGates {
    /// The most recent is last.
    pub(crate) cleared: Vec<GateId>,
    /// Slots and rates. A kept server gate is a reservation.
    pub(crate) kept: Vec<Gate>,
    pub(crate) reservation: Option<Reservation>,
}

/// Identifies a gate for longer than a [`Gate`] does, since a bucket loses its scope when unused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GateId {
    Slot,
    Server,
    Rate(Box<str>),
    ParentSlot(ScopeNumber),
}

/// A reserved server, as it was when it was reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) server: ServerNumber,
    pub(crate) used: u32,
    pub(crate) max_jobs: Option<u32>,
}

/// The virtual finish time of a quota's head, and its position among the heads of all pools (S95).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tagged {
    pub(crate) place: Place,
    pub(crate) tag: u64,
}

/// A position in the order of all queue heads: by priority, then by launch or round-robin order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Place {
    /// The queue order of the job, or of the one that its turn follows.
    position: u64,
    sequence: u64,
}

/// The order of heads across queues. Lower ranks go first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    pub(crate) place: Place,
    /// The virtual finish time; 0 outside quotas.
    pub(crate) tag: u64,
    pub(crate) job: JobNumber,
}

impl QueueKey {
    pub(crate) fn without_tenant(pool: ScopeNumber) -> QueueKey {
        QueueKey {
            owner: QueueOwner::Pool(pool),
            tenant: None,
        }
    }
}

impl ManagedQueue {
    pub(crate) fn turn_at(&self, priority: i8) -> Option<Turn> {
        let found = self.turns.iter().find(|(at, _)| *at == priority);
        found.map(|(_, turn)| *turn)
    }
}

impl Place {
    /// A place directly before this one, at the same priority.
    pub(crate) fn previous(self) -> Place {
        match self.sequence.checked_sub(1) {
            Some(sequence) => Place { sequence, ..self },
            None => Place {
                position: self.position - 1,
                sequence: u64::MAX,
            },
        }
    }
}

impl Rank {
    /// The rank of the job at `queue_order`, whose queue has this turn.
    pub(crate) fn new(queue_order: u64, turn: Option<Turn>) -> Rank {
        let place = Place {
            position: turn.map_or(queue_order, |it| order(priority_of(queue_order), it.after)),
            sequence: turn.map_or(0, |it| it.sequence),
        };
        Rank::tagged(Tagged { place, tag: 0 }, job_of(queue_order))
    }

    pub(crate) fn tagged(Tagged { place, tag }: Tagged, job: JobNumber) -> Rank {
        Rank { place, tag, job }
    }

    /// The lowest rank of a priority.
    pub(crate) fn first_of(priority: i8) -> Rank {
        Rank::new(order(priority, JobNumber(0)), None)
    }

    pub(crate) fn priority(self) -> i8 {
        priority_of(self.place.position)
    }

    /// Whether the head must leave a quota's reserve (S85).
    pub(crate) fn is_low(self) -> bool {
        self.priority() < 0
    }

    /// Jobs without a turn precede this rank if their queue order is below the result.
    pub(crate) fn order_bound(self) -> u64 {
        self.place.position + u64::from(self.place.sequence > 0)
    }
}

/// A tenant's three queues in a pool: for jobs, for takes, and for jobs that cannot spend some
/// unit.
pub(crate) fn queues_of(pool: ScopeNumber, tenant: Option<&Arc<str>>) -> [QueueKey; 3] {
    [
        QueueOwner::Pool(pool),
        QueueOwner::Takes(pool),
        QueueOwner::Free(pool),
    ]
    .map(|owner| QueueKey {
        owner,
        tenant: tenant.cloned(),
    })
}
