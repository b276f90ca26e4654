//! Updates the heads of an event whose gate or dedicated workers have changed (S182, S184).
//!
//! Each event has its own lanes, so this visits one head per lane and none of the backlog.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::job::ScopeNumber;
use crate::model::queue::QueueKey;
use crate::model::resource::Resource;
use crate::parts::waiters::{Scheduler, Waiters};

/// Bounds the time of a read.
const QUEUES_COUNTED_MAX: usize = 1_000;

impl Waiters {
    pub(crate) fn queued_of_event(
        &self,
        event: &Arc<str>,
        in_pool: impl Fn(ScopeNumber) -> bool,
    ) -> u64 {
        let count = |queue: &QueueKey| match queue.owner.predates_lanes() {
            true => (self.event_queues.get(&(Arc::clone(event), queue.clone())))
                .map_or(0, |count| *count),
            false => self.jobs_in(queue).map_or(0, |jobs| jobs.len() as u64),
        };
        let queues = self.queues_of_event(event).take(QUEUES_COUNTED_MAX);
        queues
            .filter(|queue| queue.owner.pool().is_none_or(&in_pool))
            .map(count)
            .sum()
    }

    /// The queues that have jobs of an event.
    pub(crate) fn queues_of_event(&self, event: &Arc<str>) -> impl Iterator<Item = &QueueKey> {
        let from = (Arc::clone(event), QueueKey::without_tenant(ScopeNumber(0)));
        let queues = self.event_queues.range(from..);
        queues.map_while(move |((of, queue), _)| (of == event).then_some(queue))
    }

    /// Call this when a job of an event enters or leaves a queue, which then has `len` jobs.
    pub(super) fn index_event_queue(
        &mut self,
        event: &Arc<str>,
        queue: &QueueKey,
        len: usize,
        waits: bool,
    ) {
        // A queue of format 5 mixes events, so each of its jobs counts.
        if len != usize::from(waits) && !queue.owner.predates_lanes() {
            return;
        }
        let key = (Arc::clone(event), queue.clone());
        match self.event_queues.get_mut(&key) {
            Some(count) if waits => *count += 1,
            Some(count @ 2..) => *count -= 1,
            Some(_) => drop(self.event_queues.remove(&key)),
            None => drop(self.event_queues.insert(key, 1)),
        }
    }
}

impl Scheduler<'_> {
    /// Makes an event's heads due, because they now need other resources or another scheduler.
    pub(crate) fn reindex_event(&mut self, event: &Arc<str>) {
        for queue in Vec::from_iter(self.waiters.queues_of_event(event).cloned()) {
            if self.waiters.tables.queues.get(&queue).is_some() {
                self.reindex_as_due(&queue);
            }
            if let Some(pool) = queue.owner.pool().filter(|_| queue.may_be_plain()) {
                self.refresh_head_without_tenant(pool);
            }
        }
    }

    /// Rechecks the head that holds an event's gate.
    pub(crate) fn offer_event_slot(&mut self, event: Arc<str>) {
        let managed = &mut self.waiters.managed;
        let holder = managed.holder(&Resource::Event(event));
        managed.to_recheck.extend(holder.map(|head| head.job));
    }
}
