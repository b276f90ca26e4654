//! The costs of queued jobs, summed in queue order (S105). Only predictions read this index.

use crate::collections::ranked::Ranked;
use crate::collections::sorted::SortedMap;
use crate::model::queue::QueueKey;
use crate::model::quota::Cost;
use alloc::boxed::Box;

/// For each queue and each window or unit, the orders of the jobs that name a cost for it.
#[derive(Debug, Default)]
pub(crate) struct QueuedCosts(SortedMap<(QueueKey, Box<str>), Ranked<u64>>);

impl QueuedCosts {
    /// Adds or removes a queued job.
    pub(crate) fn update(&mut self, waits: bool, queue: &QueueKey, order: u64, costs: &[Cost]) {
        for cost in costs {
            let key = (queue.clone(), cost.window.clone());
            if waits {
                let jobs = self.0.entry(key).or_default();
                jobs.insert_weighted(order, cost.amount);
            } else if let Some(jobs) = self.0.get_mut(&key) {
                jobs.remove(order);
                if jobs.is_empty() {
                    self.0.remove(&key);
                }
            }
        }
    }

    /// The number of jobs before `order` that name a cost for `name`, and the sum of those costs.
    pub(crate) fn before(&self, queue: &QueueKey, name: &str, order: u64) -> (u64, u64) {
        if self.0.is_empty() {
            return (0, 0);
        }
        let jobs = self.0.get(&(queue.clone(), Box::from(name)));
        let (jobs, units) = jobs.map_or((0, 0), |jobs| jobs.below(order));
        (jobs as u64, units)
    }
}
