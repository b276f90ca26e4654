//! Views of the tenants that wait in a pool (S69).

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::model::job::ScopeNumber;
use crate::model::scope::Gate;
use crate::query::QueryView;

/// A tenant's queued work in a pool.
#[derive(Clone, Copy, Debug)]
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

impl ClusterState {
    /// The number of tenants that have queued work in a pool. A `job:` pool has none.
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
            .filter_map(move |(tenant, _)| self.query_view().tenant_view(pool, tenant))
    }

    /// The ID of the first queued job of a pool that has no tenant.
    #[must_use]
    pub fn head_without_tenant(&self, pool: &str) -> Option<&str> {
        let pool = self.windows.number(pool)?;
        let (head, _) = self.waiters_view().first_head_of(pool, None)?;
        Some(&self.jobs.get(head)?.id)
    }

    /// Lists the tenants that wait in a pool after the cursor, in name order.
    pub fn tenants(&self, pool: &str, after: &str) -> impl Iterator<Item = TenantView<'_>> {
        // No scope has number 0, so an unknown pool has no queues.
        let pool = self.windows.number(pool).unwrap_or_default();
        let first = self.waiters.tenant_after(pool, &after.into());
        core::iter::successors(first, move |last| self.waiters.tenant_after(pool, last))
            .filter_map(move |tenant| self.query_view().tenant_view(pool, tenant))
    }
}

impl<'a> QueryView<'a> {
    fn tenant_view(self, pool: ScopeNumber, tenant: &'a Arc<str>) -> Option<TenantView<'a>> {
        let (head, gate) = self.waiters_view().first_head_of(pool, Some(tenant))?;
        Some(TenantView {
            tenant,
            waiting: self.waiters.waiting_of(pool, tenant),
            head: &self.gates.jobs.get(head)?.id,
            gate,
        })
    }
}
