//! The plain heads that wait for a worker, with one representative for each waiter class.

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{ScopeNumber, WorkerNumber};
use crate::model::worker::job_targets;
use crate::parts::fleet::Fleet;
use alloc::boxed::Box;

/// By target, the weight, order and pool of each head.
#[derive(Debug, Default)]
pub(crate) struct WorkerWaiters(SortedMap<Box<str>, SortedSet<(u32, u64, ScopeNumber)>>);

impl WorkerWaiters {
    /// Adds or removes a head under each of its targets.
    pub(crate) fn update(
        &mut self,
        waits: bool,
        targets: &[Box<str>],
        head: (u32, u64, ScopeNumber),
    ) {
        for target in job_targets(targets) {
            if waits {
                self.0.entry(target.into()).or_default().insert(head);
            } else if let Some(heads) = self.0.get_mut(target) {
                heads.remove(&head);
                if heads.is_empty() {
                    self.0.remove(target);
                }
            }
        }
    }

    /// The order and pool of the first head that fits on this worker.
    pub(crate) fn best_fit(
        &self,
        fleet: &Fleet,
        number: WorkerNumber,
    ) -> Option<(u64, ScopeNumber)> {
        if self.0.is_empty() {
            return None;
        }
        let worker = fleet.get(number)?;
        let room = Some(fleet.capacity().room(number, worker)).filter(|room| *room > 0)?;
        fleet
            .matching(number, &self.0)
            .filter_map(|(_, heads)| best_within(heads, room))
            .min()
    }
}

/// The first head, in queue order, whose weight is at most `room`.
fn best_within(
    heads: &SortedSet<(u32, u64, ScopeNumber)>,
    room: u32,
) -> Option<(u64, ScopeNumber)> {
    let mut best = None;
    let mut next = heads.first();
    while let Some((weight, order, pool)) = next.filter(|(weight, ..)| *weight <= room) {
        if best.is_none_or(|best| (*order, *pool) < best) {
            best = Some((*order, *pool));
        }
        next = heads.range((weight + 1, 0, ScopeNumber(0))..).next();
    }
    best
}
