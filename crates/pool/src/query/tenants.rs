//! Views of the tenants that wait in a pool (S69).

use crate::model::job::ScopeNumber;
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::scope::Gate;
use crate::state::Pool;
use crate::state::quotas::queues_of;
use alloc::sync::Arc;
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

    /// The tenants with queued jobs or takes and their number, largest first and then by name.
    pub(crate) fn largest_backlogs(
        &self,
        pool: ScopeNumber,
        after: Option<(u64, Arc<str>)>,
    ) -> impl Iterator<Item = (&Arc<str>, u64)> {
        let (backlogs, first) = (&self.index.backlogs, Arc::<str>::from(""));
        let (waiting, tenant) = after.unwrap_or_else(|| (u64::MAX, Arc::clone(&first)));
        let next = move |waiting: u64, tenant: Arc<str>| {
            let later = (Bound::Excluded((pool, waiting, tenant)), Bound::Unbounded);
            let equal = backlogs.range(later).next();
            let found = equal.filter(|it| (it.0, it.1) == (pool, waiting));
            let found = found.or_else(|| {
                let mut smaller = backlogs.range(..(pool, waiting, Arc::clone(&first)));
                let (_, waiting, _) = smaller.next_back().filter(|it| it.0 == pool)?;
                backlogs
                    .range((pool, *waiting, Arc::clone(&first))..)
                    .next()
            });
            found.map(|(_, waiting, tenant)| (tenant, *waiting))
        };
        let largest = next(waiting, tenant);
        core::iter::successors(largest, move |(tenant, waiting)| {
            next(*waiting, Arc::clone(tenant))
        })
    }

    /// Lists the tenants of a pool by their queued jobs and takes, largest first and then by name. The
    /// cursor is the `waiting` and name of a tenant.
    pub fn tenants_by_backlog<'a>(
        &'a self,
        pool: &str,
        after: Option<(u64, &str)>,
    ) -> impl Iterator<Item = TenantView<'a>> + use<'a> {
        let pool = self
            .index
            .scope_names
            .get(pool)
            .copied()
            .unwrap_or_default();
        let after = after.map(|(waiting, tenant)| (waiting, Arc::from(tenant)));
        self.largest_backlogs(pool, after)
            .filter_map(move |(tenant, waiting)| {
                let managed = &self.index.managed;
                let queues = queues_of(pool, Some(tenant));
                let head = queues.iter().find_map(|key| self.queues.get(key))?.head;
                Some(TenantView {
                    tenant,
                    waiting,
                    head: &self.jobs.get(&head)?.id,
                    gate: managed.awaited_gate(managed.get(head)?),
                })
            })
    }

    /// The ID of the first queued job of a pool that has no tenant.
    #[must_use]
    pub fn head_without_tenant(&self, pool: &str) -> Option<&str> {
        let queue = QueueKey::without_tenant(*self.index.scope_names.get(pool)?);
        Some(&self.jobs.get(&self.head_of(&queue)?.0)?.id)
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
