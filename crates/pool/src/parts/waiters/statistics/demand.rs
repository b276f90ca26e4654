//! Queued jobs by the buckets and workers that they need, whichever gate blocks them now.
//!
//! Only predictions read this index. It never affects scheduling.

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ScopeNumber;
use crate::model::worker::job_targets;
use alloc::boxed::Box;

/// The number of queued jobs per pool that need one resource.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolCounts(pub(crate) SortedMap<ScopeNumber, u64>);

impl PoolCounts {
    fn update(&mut self, waits: bool, pool: ScopeNumber) {
        if waits {
            *self.0.entry(pool).or_default() += 1;
        } else if let Some(count) = self.0.get_mut(&pool) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&pool);
            }
        }
    }

    /// Whether any other pool is counted.
    pub(crate) fn has_other(&self, pool: ScopeNumber) -> bool {
        self.0.iter().take(2).any(|(other, _)| *other != pool)
    }
}

/// The queued jobs that use one bucket.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BucketDemand {
    /// The order and pool of each job.
    pub(crate) orders: SortedSet<(u64, ScopeNumber)>,
    pub(crate) pools: PoolCounts,
}

impl BucketDemand {
    fn update(&mut self, waits: bool, order: u64, pool: ScopeNumber) {
        if waits {
            self.orders.insert((order, pool));
        } else {
            self.orders.remove(&(order, pool));
        }
        self.pools.update(waits, pool);
    }

    /// Whether the bucket's first job belongs to another pool and precedes `order`.
    pub(crate) fn others_before(&self, pool: ScopeNumber, order: u64) -> bool {
        let first = self.orders.iter().next();
        first.is_some_and(|(other, of)| *other < order && *of != pool)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct DemandIndex {
    pub(crate) buckets: SortedMap<Box<str>, BucketDemand>,
    /// Demand for workers by target, or under `ANY_WORKER` for jobs without targets.
    pub(crate) workers: SortedMap<Box<str>, PoolCounts>,
}

impl DemandIndex {
    /// Adds or removes a queued job.
    pub(crate) fn update(
        &mut self,
        waits: bool,
        interned: &InternedSpec,
        (order, pool): (u64, ScopeNumber),
    ) {
        for bucket in &interned.rules.buckets {
            let Some(demand) = self.buckets.get_mut(&*bucket.name) else {
                let mut demand = BucketDemand::default();
                demand.update(waits, order, pool);
                self.buckets.insert(bucket.name.clone(), demand);
                continue;
            };
            demand.update(waits, order, pool);
            if demand.orders.is_empty() {
                self.buckets.remove(&*bucket.name);
            }
        }
        if interned.spec.executor != Executor::Worker {
            return;
        }
        for target in job_targets(&interned.spec.targets) {
            let Some(pools) = self.workers.get_mut(target) else {
                let mut pools = PoolCounts::default();
                pools.update(waits, pool);
                self.workers.insert(target.into(), pools);
                continue;
            };
            pools.update(waits, pool);
            if pools.0.is_empty() {
                self.workers.remove(target);
            }
        }
    }
}
