//! Views of the tenants that wait in a pool (S69).

use crate::engine::Pool;
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::scope::Gate;
use alloc::sync::Arc;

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
        let number = self.windows.number(pool);
        number.map_or(0, |pool| self.waiters.tenants_in(pool))
    }

    /// The tenant with the most queued jobs and takes in a pool, and their number.
    #[must_use]
    pub fn largest_backlog(&self, pool: &str) -> Option<(&str, u64)> {
        self.waiters.largest_backlog(self.windows.number(pool)?)
    }

    /// Lists the tenants of a pool by their queued jobs and takes, largest first and then by name. The
    /// cursor is the `waiting` and name of a tenant.
    pub fn tenants_by_backlog<'a>(
        &'a self,
        pool: &str,
        after: Option<(u64, &str)>,
    ) -> impl Iterator<Item = TenantView<'a>> + use<'a> {
        let pool = self.windows.number(pool).unwrap_or_default();
        let after = after.map(|(waiting, tenant)| (waiting, Arc::from(tenant)));
        self.waiters
            .largest_backlogs(pool, after)
            .filter_map(move |(tenant, waiting)| {
                let managed = self.waiters.managed();
                let mut queues = self.waiters.queues_of(pool, Some(tenant));
                let (head, gate) = queues.find_map(|key| self.waiters_view().head_of(&key))?;
                Some(TenantView {
                    tenant,
                    waiting,
                    head: &self.jobs.get(head)?.id,
                    gate: managed
                        .get(head)
                        .map_or(gate, |it| managed.awaited_gate(it)),
                })
            })
    }

    /// The ID of the first queued job of a pool that has no tenant.
    #[must_use]
    pub fn head_without_tenant(&self, pool: &str) -> Option<&str> {
        let queue = QueueKey::without_tenant(self.windows.number(pool)?);
        Some(&self.jobs.get(self.waiters_view().head_of(&queue)?.0)?.id)
    }

    /// Lists the tenant queues of a pool after the cursor, in name order.
    pub fn tenants(&self, pool: &str, after: &str) -> impl Iterator<Item = TenantView<'_>> {
        // No scope has number 0, so an unknown pool has no queues.
        let pool = self.windows.number(pool);
        let owner = QueueOwner::Pool(pool.unwrap_or_default());
        let tenant = Some(after.into());
        let queues = self.waiters.queues_after(QueueKey { owner, tenant });
        queues.filter_map(|key| {
            let head = self.waiters.managed_head_of(key)?;
            let managed = self.waiters.managed();
            Some(TenantView {
                tenant: key.tenant.as_deref()?,
                waiting: self.waiters.jobs_in(key)?.len() as u64,
                head: &self.jobs.get(head.rank.job)?.id,
                gate: managed.awaited_gate(head),
            })
        })
    }
}
