//! Views of the tenants that wait in a pool (S69).

use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::scope::Gate;
use crate::state::Pool;
use core::ops::Bound;

/// A tenant's queue in a pool.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct TenantView<'a> {
    /// The tenant.
    pub tenant: &'a str,
    /// Its queued jobs.
    pub waiting: u64,
    /// The id of its next job.
    pub head: &'a str,
    /// What that job waits for, itself or behind another head.
    pub gate: Gate,
}

impl Pool {
    /// The number of tenants that have a queue in a pool. A `job:` pool has none.
    #[must_use]
    pub fn tenant_count(&self, pool: &str) -> u64 {
        let number = self.index.scope_names.get(pool);
        let known = number.and_then(|number| self.index.scopes.get(number));
        known.map_or(0, |known| known.tenants)
    }

    /// The tenant with the most queued jobs and takes in a pool, and their number.
    #[must_use]
    pub fn largest_backlog(&self, pool: &str) -> Option<(&str, u64)> {
        let pool = *self.index.scope_names.get(pool)?;
        let mut backlogs = self.index.backlogs.range(..(pool, u64::MAX, "".into()));
        let (of, waiting, tenant) = backlogs.next_back()?;
        (*of == pool).then_some((tenant, *waiting))
    }

    /// Lists the tenant queues of a pool after the cursor, in name order.
    pub fn tenants(&self, pool: &str, after: &str) -> impl Iterator<Item = TenantView<'_>> {
        // No scope has number 0, so an unknown pool has no queues.
        let pool = self.index.scope_names.get(pool).copied();
        let owner = QueueOwner::Pool(pool.unwrap_or_default());
        let tenant = Some(after.into());
        let from = (
            Bound::Excluded(QueueKey { owner, tenant }),
            Bound::Unbounded,
        );
        let queues = self.queues.range(from);
        let queues = queues.take_while(move |(key, _)| key.owner == owner);
        queues.filter_map(|(key, queue)| {
            let managed = &self.index.managed;
            Some(TenantView {
                tenant: key.tenant.as_deref()?,
                waiting: self.jobs_in(key)?.len() as u64,
                head: &self.jobs.get(&queue.head)?.id,
                gate: managed.awaited_gate(managed.get(queue.head)?),
            })
        })
    }
}
