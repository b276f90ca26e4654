//! Counts the slots of a job's pools. A quota's slots are also used by the jobs of its descendants.
//!
//! They are summed when needed, so that a change of parents moves no state.

use alloc::sync::Arc;

use super::Gates;
use super::applicant::Applicant;
use crate::model::job::ScopeNumber;
use crate::model::nesting::Slot;
use crate::model::rate::saturate;
use crate::model::scope::Gate;

impl Applicant {
    /// At this priority, the job may start while fewer jobs than this run in one of its pools, given the
    /// amount of that pool's override. `None` means unlimited.
    pub(crate) fn slots(
        &self,
        pool: ScopeNumber,
        overridden: Option<u32>,
        priority: i8,
    ) -> Option<u64> {
        let overridden = overridden.map(u64::from);
        match self.level(pool).map(|level| &level.stored.quota) {
            // An override of 0 pauses the pool, which stops even work that needs no slot (S86).
            _ if !self.acquires_slot(pool, None) => overridden.filter(|amount| *amount == 0),
            None => overridden.or(Some(self.interned.rules.amount.into()).filter(|it| *it > 0)),
            Some(quota) => {
                let max = overridden.or(quota.max)?;
                Some(max - quota.reserve(max, priority))
            }
        }
    }

    /// The job's tenant and its `max` in one of its pools, if that limits the job.
    pub(crate) fn tenant_slots(&self, pool: ScopeNumber) -> Option<(&Arc<str>, u64)> {
        let tenant = self
            .queue
            .tenant
            .as_ref()
            .filter(|tenant| self.acquires_slot(pool, Some(tenant)))?;
        Some((tenant, self.level(pool)?.tenant_limits().max?))
    }

    /// The number of its tenant's slots at a gate, if the gate is one of those.
    pub(crate) fn tenant_max_at(&self, gate: Gate) -> Option<u64> {
        let (_, max) = self.tenant_slots(gate.tenant_slots_of(self.pool)?)?;
        Some(max)
    }
}

impl Gates<'_> {
    pub(crate) fn has_slot(self, job: &Applicant, pool: ScopeNumber) -> bool {
        self.slots_in(job, pool, job.priority())
            .is_none_or(|slots| u64::from(self.running_in(pool)) < slots)
    }

    pub(crate) fn has_tenant_slot(self, job: &Applicant, pool: ScopeNumber) -> bool {
        job.tenant_slots(pool)
            .is_none_or(|(tenant, max)| self.slots_of(pool, Some(tenant)) < max)
    }

    /// The concurrency limit in effect for the job, if it had this priority.
    pub(crate) fn slots_in(self, job: &Applicant, pool: ScopeNumber, priority: i8) -> Option<u64> {
        let r#override = self.windows.scope(pool)?.sizes.as_ref();
        job.slots(
            pool,
            r#override.and_then(|r#override| r#override.amount),
            priority,
        )
    }

    /// The slots that a pool's own jobs hold, without those of its descendants.
    pub(crate) fn running_in_only(self, pool: ScopeNumber) -> u32 {
        let mut borrowers = self.jobs.running_borrowers(Slot { pool, tenant: None });
        let borrowers = borrowers
            .find(|(own, _)| *own == pool)
            .map_or(0, |(_, jobs)| jobs);
        let running = self.windows.scope(pool).map_or(0, |scope| scope.running);
        running.saturating_sub(saturate(borrowers))
    }

    /// The slots in use in a pool and its descendants.
    pub(crate) fn running_in(self, pool: ScopeNumber) -> u32 {
        let pools = self.definitions.subtree(pool);
        let running: u32 = pools
            .filter_map(|pool| Some(self.windows.scope(pool)?.running))
            .sum();
        running.saturating_sub(saturate(self.borrowers_at(pool, None)))
    }

    /// The number of running jobs that have borrowed this slot, and so take none of their own.
    fn borrowers_at(self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> u64 {
        if !self.jobs.has_nested() {
            return 0;
        }
        let tenant = tenant.cloned();
        let counts = self.jobs.running_borrowers(Slot { pool, tenant });
        let under = counts.filter(|(own, _)| self.definitions.is_under(*own, pool));
        under.map(|(_, jobs)| jobs).sum()
    }

    /// The running jobs without a tenant in one pool, without its descendants.
    pub(crate) fn slots_without_tenant(self, pool: ScopeNumber) -> u64 {
        let running = self.windows.scope(pool).map_or(0, |scope| scope.running);
        u64::from(running).saturating_sub(self.jobs.states().slots_of_tenants(pool))
    }

    /// The slots that a tenant holds, or the jobs without one.
    pub(crate) fn slots_of(self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> u64 {
        let (pools, states) = (self.definitions.subtree(pool), self.jobs.states());
        match tenant {
            Some(name) => {
                let running: u64 = pools.map(|pool| states.slots_of(pool, name)).sum();
                running.saturating_sub(self.borrowers_at(pool, tenant))
            }
            None => u64::from(self.running_in(pool))
                .saturating_sub(pools.map(|pool| states.slots_of_tenants(pool)).sum()),
        }
    }
}
