//! The costs of queued jobs, summed in queue order (S105). Predictions read this index, and edits
//! use it to skip queues that they cannot affect.

use crate::collections::digest::hash_of;
use crate::collections::ranked::Ranked;
use crate::collections::sorted::SortedMap;
use crate::model::job::ScopeNumber;
use crate::model::queue::QueueKey;
use crate::model::quota::Cost;
use alloc::boxed::Box;

#[derive(Debug, Default)]
pub(crate) struct QueuedCosts {
    /// For each queue and each window or unit, the orders of the jobs that name a cost for it.
    orders: SortedMap<(QueueKey, Box<str>), Ranked<u64>>,
    /// The number of jobs by pool, hash of the window or unit, and cost.
    amounts: SortedMap<(ScopeNumber, u64, u64), u64>,
}

impl QueuedCosts {
    /// Adds or removes a queued job.
    pub(crate) fn update(&mut self, waits: bool, queue: &QueueKey, order: u64, costs: &[Cost]) {
        if let Some(pool) = queue.owner.pool() {
            self.update_amounts(waits, pool, costs);
        }
        for cost in costs {
            let key = (queue.clone(), cost.window.clone());
            if waits {
                let jobs = self.orders.entry(key).or_default();
                jobs.insert_weighted(order, cost.amount);
            } else if let Some(jobs) = self.orders.get_mut(&key) {
                jobs.remove(order);
                if jobs.is_empty() {
                    self.orders.remove(&key);
                }
            }
        }
    }

    /// Adds or removes costs that may make a queued job oversized.
    pub(crate) fn update_amounts(&mut self, waits: bool, pool: ScopeNumber, costs: &[Cost]) {
        for cost in costs {
            let key = (pool, hash_of(&&*cost.window), cost.amount);
            let jobs = self.amounts.entry(key).or_default();
            *jobs = jobs.saturating_add_signed(if waits { 1 } else { -1 });
            if *jobs == 0 {
                self.amounts.remove(&key);
            }
        }
    }

    /// The largest cost that a pool's queued jobs name for a window or unit, or 0.
    pub(crate) fn largest(&self, pool: ScopeNumber, name: &str) -> u64 {
        let name = hash_of(&name);
        let mut amounts = self.amounts.range((pool, name, 0)..=(pool, name, u64::MAX));
        amounts.next_back().map_or(0, |((.., amount), _)| *amount)
    }

    /// The number of jobs before `order` that name a cost for `name`, and the sum of those costs.
    pub(crate) fn before(&self, queue: &QueueKey, name: &str, order: u64) -> (u64, u64) {
        if self.orders.is_empty() {
            return (0, 0);
        }
        let jobs = self.orders.get(&(queue.clone(), Box::from(name)));
        let (jobs, units) = jobs.map_or((0, 0), |jobs| jobs.below(order));
        (jobs as u64, units)
    }
}
