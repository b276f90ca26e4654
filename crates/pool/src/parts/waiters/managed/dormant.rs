//! Takes the tail of a large backlog out of the index, so that an edit visits few queues (S147).
//!
//! A *dormant* head keeps its rank, but holds nothing and is not evaluated. Its tenant's windows go
//! back into one row, to which the edit is applied lazily, as for an idle tenant. Heads become
//! dormant from the last rank and wake from the first, a bounded number in each entry.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::collections::merge::merge;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{QueueKey, Rank};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};

/// How many heads fall asleep or wake in one step. Part of the format.
const HEADS_PER_STEP: usize = 250;

/// An edit of a quota with more awake heads than this is worth preparing.
const AWAKE_HEADS_MAX: usize = 2 * HEADS_PER_STEP;

/// Before lanes, only the queues of tenants could be many.
fn may_sleep(queue: &QueueKey) -> bool {
    queue.tenant.is_some() || queue.owner.is_lane()
}

#[derive(Debug, Default)]
pub(in crate::parts::waiters) struct DormantHeads {
    by_pool: SortedSet<(ScopeNumber, Rank)>,
    by_job: SortedMap<JobNumber, (ScopeNumber, Rank)>,
}

impl DormantHeads {
    pub(super) fn insert(&mut self, pool: ScopeNumber, rank: Rank) {
        self.by_pool.insert((pool, rank));
        self.by_job.insert(rank.job, (pool, rank));
    }

    pub(super) fn remove(&mut self, job: JobNumber) {
        self.by_job
            .remove(&job)
            .map(|key| self.by_pool.remove(&key));
    }

    pub(in crate::parts::waiters) fn iter(&self) -> impl Iterator<Item = JobNumber> {
        self.by_job.iter().map(|(job, _)| *job)
    }

    fn ranks_in(&self, pool: ScopeNumber) -> impl Iterator<Item = Rank> {
        let ranks = self.by_pool.range((pool, Rank::default())..);
        ranks.map_while(move |(of, rank)| (*of == pool).then_some(*rank))
    }
}

impl Waiters {
    pub(crate) fn is_dormant(&self, queue: &QueueKey) -> bool {
        self.tables.dormant_queues.get(queue).is_some()
    }

    pub(in crate::parts::waiters) fn has_dormant_heads(&self, pool: ScopeNumber) -> bool {
        self.dormant.ranks_in(pool).next().is_some()
    }

    /// The first-ranked dormant heads whose time to wake has come.
    pub(crate) fn heads_to_wake(&self, now: Instant) -> Vec<JobNumber> {
        let due = self
            .tables
            .dormant_until
            .iter()
            .filter(|(_, at)| **at <= now);
        let ranks = merge(due.map(|(pool, _)| self.dormant.ranks_in(*pool)));
        ranks.take(HEADS_PER_STEP).map(|rank| rank.job).collect()
    }

    /// Sets when a pool's dormant heads begin to wake, if it has any.
    pub(crate) fn wake_at(&mut self, pool: ScopeNumber, at: Instant) {
        if self.has_dormant_heads(pool) {
            self.tables.dormant_until.insert(pool, at);
        }
    }
}

impl WaitersView<'_> {
    /// Whether an edit that visits the heads of a quota and its descendants would take long.
    pub(crate) fn has_large_backlog(self, quota: ScopeNumber) -> bool {
        let pools = self.gates.definitions.subtree(quota);
        let heads = pools.flat_map(|pool| self.waiters.managed.heads_in(pool));
        heads
            .filter(|head| may_sleep(&head.job.queue))
            .nth(AWAKE_HEADS_MAX)
            .is_some()
    }

    /// Whether a tenant has a head in a quota or its descendants that needs the tenant's scopes.
    pub(crate) fn is_awake(self, quota: ScopeNumber, tenant: &Arc<str>) -> bool {
        let (waiters, pools) = (self.waiters, self.gates.definitions.subtree(quota));
        let pools = pools.filter(|pool| waiters.waiting_in(*pool) > 0);
        let mut queues = pools.flat_map(|pool| waiters.queues_of(pool, Some(tenant)));
        queues.any(|key| waiters.jobs_in(&key).is_some() && !waiters.is_dormant(&key))
    }
}

impl Scheduler<'_> {
    /// Puts the last-ranked heads of a quota and its descendants to sleep, and returns their queues.
    pub(crate) fn put_to_sleep(&mut self, quota: ScopeNumber) -> Vec<QueueKey> {
        let (managed, pools) = (&self.waiters.managed, self.definitions.subtree(quota));
        let ranks =
            merge(pools.map(|pool| managed.ranks_in(pool, Rank::default()).rev().map(Reverse)));
        let queues = ranks.filter_map(|Reverse(rank)| Some(&managed.get(rank.job)?.job.queue));
        let queues = Vec::from_iter(
            queues
                .filter(|key| may_sleep(key))
                .take(HEADS_PER_STEP)
                .cloned(),
        );
        for key in &queues {
            self.waiters.tables.dormant_queues.insert(key.clone(), ());
            self.reindex_as_due(key);
        }
        queues
    }

    /// Puts a dormant head back in the index. Its tenant's windows must already be in scopes.
    pub(crate) fn wake(&mut self, job: JobNumber) {
        if let Some(key) = self.gates().queue_of(job).required() {
            self.waiters.tables.dormant_queues.remove(&key);
            self.reindex_as_due(&key);
            self.refit_queue(&key);
        }
    }

    /// Drops the wake times of the pools that have no dormant head left.
    pub(crate) fn finish_waking(&mut self) {
        let pools = self
            .waiters
            .tables
            .dormant_until
            .iter()
            .map(|(pool, _)| *pool);
        for pool in Vec::from_iter(pools.filter(|pool| !self.waiters.has_dormant_heads(*pool))) {
            self.waiters.tables.dormant_until.remove(&pool);
        }
    }

    pub(in crate::parts::waiters) fn reindex_as_due(&mut self, key: &QueueKey) {
        self.waiters.passed.remove(key);
        let queue = self.waiters.tables.queues.change(key, |queue| {
            queue.gate = Gate::Due;
            queue.clone()
        });
        if let Some(queue) = queue.required() {
            self.unindex_head(queue.head);
            self.index_head(&queue);
        }
    }
}
