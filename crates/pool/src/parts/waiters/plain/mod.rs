//! The scheduler for plain heads, which go by order and hold nothing (S20).
//!
//! A plain head waits for the one gate that last blocked it: alone at a gate of its own pool, and in a
//! *waiter class* at a bucket or worker. When a gate may have opened, only its first waiter becomes a
//! candidate, and the next one follows once that has been evaluated.
//!
//! Released enum variants call a class a kind (`Waits::InKind`), and a segment a stretch (`Row::ClassSegment`).

pub(super) mod class_index;
mod classes;
mod heads;
pub(super) mod parking;
mod segments;
pub(super) mod worker_waiters;

use crate::model::job::{ScopeNumber, WorkerNumber};

/// Why a head became a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WakeSource {
    /// The head is new, or its pool has a free slot.
    Due,
    /// A rate opened.
    Rate(ScopeNumber),
    /// A worker has free capacity.
    Worker(WorkerNumber),
}
