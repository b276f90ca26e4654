//! The stored state of queues whose head is managed, and the rank of heads (S64, S69, S93).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::model::job::{JobNumber, ScopeNumber, SpecNumber, WorkerNumber};
use crate::model::queue_order::{Age, order, priority_of, ticket_of};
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
    /// The jobs of a pool, before format 6.
    Pool(ScopeNumber),
    /// Jobs with this spec that each have their own pool. Without a common queue, a tenant would
    /// have one head per job.
    Spec(SpecNumber),
    /// The takes that wait in a quota's pool (S86). Formats 3 to 5.
    Takes(ScopeNumber),
    /// One permit of this pool that has borrowed a slot (S142). Behind jobs that need the slot, it would
    /// wait for its own lender. Since format 5.
    Borrower(ScopeNumber, JobNumber),
    /// The jobs of a pool that cannot spend some unit (S161). Behind a job that waits for a budget, they
    /// would wait as long. Format 5 only.
    Free(ScopeNumber),
    /// The jobs of a pool that need the same gates (S169). Since format 6.
    Lane(ScopeNumber, Lane),
}

/// A set of gates, as two hashes. A collision only makes one tenant's jobs wait for each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lane {
    /// Which of its quota's gates the work passes freely. 0 if none, as for most jobs.
    pub(crate) class: u64,
    /// Its event, buckets and workers, and whether it has an inline rate.
    pub(crate) gates: u64,
}

impl Lane {
    pub(crate) const LAST: Lane = Lane {
        class: u64::MAX,
        gates: u64::MAX,
    };
}

impl QueueOwner {
    pub(crate) fn pool(self) -> Option<ScopeNumber> {
        match self {
            Self::Pool(pool)
            | Self::Free(pool)
            | Self::Takes(pool)
            | Self::Borrower(pool, _)
            | Self::Lane(pool, _) => Some(pool),
            Self::Spec(_) => None,
        }
    }

    pub(crate) fn lane(self) -> Option<Lane> {
        match self {
            Self::Lane(_, lane) => Some(lane),
            _ => None,
        }
    }

    pub(crate) fn class(self) -> u64 {
        self.lane().map_or(0, |lane| lane.class)
    }

    pub(crate) fn is_lane(self) -> bool {
        self.lane().is_some()
    }

    /// Whether it is one of the queues that format 6 splits into lanes.
    pub(crate) fn predates_lanes(self) -> bool {
        matches!(self, Self::Pool(_) | Self::Takes(_) | Self::Free(_))
    }
}

/// Identifies a *flow*: the lanes of one tenant and class, at one priority of a pool.
/// Fair queueing serves flows, so more lanes gain a tenant nothing (S171).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FlowKey {
    pub(crate) pool: ScopeNumber,
    pub(crate) tenant: Option<Arc<str>>,
    pub(crate) priority: i8,
    pub(crate) class: u64,
}

/// What the starts of a flow mean for the heads of its other lanes (S171).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowState {
    /// Only younger heads move back, so that a head cannot starve behind its tenant's other lanes.
    pub(crate) last_start: JobNumber,
    /// The last round-robin position that the flow took.
    pub(crate) turn: Option<Turn>,
    /// Where those heads move to.
    pub(crate) position: FlowPosition,
    /// Whether the position was computed after the last start.
    pub(crate) is_current: bool,
}

/// A position among all heads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FlowPosition {
    pub(crate) tagged: Tagged,
    /// The pool of the quota in whose virtual time the tag is measured.
    pub(crate) clock: ScopeNumber,
}

/// The progress of splitting the queues of format 5 into lanes: the first job that has not moved (S173).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneMigration {
    pub(crate) queue: QueueKey,
    pub(crate) order: u64,
}

/// A non-empty queue whose head is managed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedQueue {
    /// The first job.
    pub head: JobNumber,
    /// The gate that blocked the head, or [`Gate::Due`].
    pub gate: Gate,
    /// The queue's round-robin position at each priority. Without one, the submission order applies.
    pub turns: Vec<(i8, Turn)>,
}

/// A queue's round-robin position: behind all jobs submitted, and all queues served, before it was
/// assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The last job submitted.
    pub after: JobNumber,
    /// The turn's number in the cluster, from 1.
    pub sequence: u64,
}

/// The gates that a managed head has already waited for, and those that it holds against starvation
/// (S93, S94).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadGates {
    /// The most recent is last.
    pub(crate) cleared: Vec<GateId>,
    /// Slots and rates. A kept worker gate is a reservation.
    pub(crate) kept: Vec<Gate>,
    pub(crate) reservation: Option<Reservation>,
}

/// Identifies a gate for longer than a [`Gate`] does, since a bucket loses its scope when unused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GateId {
    Slot,
    Worker,
    Rate(Box<str>),
    ParentSlot(ScopeNumber),
    /// Since format 6, like the rest.
    TenantSlot,
    ParentTenantSlot(ScopeNumber),
    Event,
}

/// A reserved worker, as it was when it was reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) worker: WorkerNumber,
    pub(crate) used: u32,
    pub(crate) max_jobs: Option<u32>,
}

/// The virtual finish time of a quota's head, and its position among the heads of all pools (S95).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tagged {
    pub(crate) place: Place,
    pub(crate) tag: u64,
}

/// A position in the order of all queue heads: by priority, then by submission or round-robin order.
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
    pub(crate) age: Age,
    pub(crate) job: JobNumber,
}

impl QueueKey {
    pub(crate) fn without_tenant(pool: ScopeNumber) -> QueueKey {
        QueueKey {
            owner: QueueOwner::Pool(pool),
            tenant: None,
        }
    }

    /// Whether the queue may have a plain head, if it is the only one of its pool.
    pub(crate) fn may_be_plain(&self) -> bool {
        let has_jobs = matches!(self.owner, QueueOwner::Pool(_) | QueueOwner::Lane(..));
        self.tenant.is_none() && has_jobs && self.owner.class() == 0
    }

    /// The flow of its jobs of one priority. `None` if they are in pools of their own.
    pub(crate) fn flow(&self, priority: i8) -> Option<FlowKey> {
        Some(FlowKey {
            pool: self.owner.pool()?,
            tenant: self.tenant.clone(),
            priority,
            class: self.owner.class(),
        })
    }
}

impl FlowKey {
    /// The flows of a tenant at these priorities.
    pub(crate) fn all_of(
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        priorities: RangeInclusive<i8>,
    ) -> RangeInclusive<FlowKey> {
        let at = |priority: &i8, class| FlowKey {
            pool,
            tenant: tenant.cloned(),
            priority: *priority,
            class,
        };
        at(priorities.start(), 0)..=at(priorities.end(), u64::MAX)
    }
}

impl ManagedQueue {
    pub(crate) fn set_turn(&mut self, priority: i8, turn: Option<Turn>) {
        self.turns.retain(|(other, _)| *other != priority);
        self.turns.extend(turn.map(|turn| (priority, turn)));
    }

    pub(crate) fn turn_at(&self, priority: i8) -> Option<Turn> {
        let found = self.turns.iter().find(|(at, _)| *at == priority);
        found.map(|(_, turn)| *turn)
    }
}

impl Place {
    /// The turn that gives a head this place, unless it is a job's own order.
    pub(crate) fn turn(self) -> Option<Turn> {
        (self.sequence > 0).then(|| Turn {
            after: ticket_of(self.position),
            sequence: self.sequence,
        })
    }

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
        Rank::tagged(Tagged { place, tag: 0 }, ticket_of(queue_order))
    }

    pub(crate) fn tagged(Tagged { place, tag }: Tagged, job: JobNumber) -> Rank {
        let age = Age::of(job);
        Rank {
            place,
            tag,
            age,
            job,
        }
    }

    /// The rank of the same head at another position.
    pub(crate) fn moved_to(self, Tagged { place, tag }: Tagged) -> Rank {
        Rank { place, tag, ..self }
    }

    /// Whether the head keeps its rank after a start of its flow. A promoted one is first in its flow
    /// anyway, and must not use its age against other tenants.
    pub(crate) fn is_older_than(self, last_start: JobNumber) -> bool {
        self.age == Age::of(self.age.ticket) && self.age.ticket <= last_start
    }

    pub(crate) fn position(self) -> Tagged {
        let Rank { place, tag, .. } = self;
        Tagged { place, tag }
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
        // The place of a promoted job may be that of an older one, which goes first.
        let is_own = self.place.sequence == 0 && ticket_of(self.place.position) == self.age.ticket;
        self.place.position + u64::from(!is_own)
    }
}

/// A tenant's three queues in a pool before format 6: for jobs, for takes, and for jobs that cannot
/// spend some unit.
pub(crate) fn queues_before_lanes(pool: ScopeNumber, tenant: Option<&Arc<str>>) -> [QueueKey; 3] {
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
