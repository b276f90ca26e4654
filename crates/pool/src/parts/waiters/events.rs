//! Updates the heads of an event whose gate or dedicated workers have changed (S182, S184).
//!
//! Each event has its own lanes, so this visits one head per lane and none of the backlog.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::SortedMap;
use crate::model::job::ScopeNumber;
use crate::model::queue::QueueKey;
use crate::model::resource::Resource;
use crate::parts::waiters::{Scheduler, Waiters};

impl Waiters {
    /// The queued jobs of an event in one shared pool, or with `None` in all pools.
    pub(crate) fn queued_of_event(&self, event: &Arc<str>, pool: Option<ScopeNumber>) -> u64 {
        let count = self.event_backlogs.get(&(Arc::clone(event), pool));
        count.copied().unwrap_or(0)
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
        count(&mut self.event_backlogs, (Arc::clone(event), None), waits);
        if let pool @ Some(_) = queue.owner.pool() {
            count(&mut self.event_backlogs, (Arc::clone(event), pool), waits);
        }
        // A queue of format 5 mixes events, so each of its jobs counts.
        if len == usize::from(waits) || queue.owner.predates_lanes() {
            let key = (Arc::clone(event), queue.clone());
            count(&mut self.event_queues, key, waits);
        }
    }
}

/// Adds or subtracts 1. A key whose count is 0 is absent.
fn count<K: Ord>(counts: &mut SortedMap<K, u64>, key: K, adds: bool) {
    match counts.get_mut(&key) {
        Some(count) if adds => *count += 1,
        Some(count @ 2..) => *count -= 1,
        Some(_) => drop(counts.remove(&key)),
        None => drop(counts.insert(key, 1)),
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
