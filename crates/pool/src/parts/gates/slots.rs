//! Counts the slots of a job's pools. A quota's slots are also used by the jobs of its descendants.

use alloc::sync::Arc;

use super::Gates;
use super::applicant::Applicant;
use crate::model::job::ScopeNumber;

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
            None => overridden.or(Some(self.interned.rules.amount.into()).filter(|it| *it > 0)),
            // An override of 0 pauses the quota, which stops even work that needs no slot (S86).
            Some(_) if !self.needs_slot() => overridden.filter(|amount| *amount == 0),
            Some(quota) => {
                let max = overridden.or(quota.max)?;
                Some(max - quota.reserve(max, priority))
            }
        }
    }

    /// The job's tenant and its `max` in one of its pools, if that limits the job.
    pub(crate) fn tenant_slots(&self, pool: ScopeNumber) -> Option<(&Arc<str>, u64)> {
        let tenant = self.queue.tenant.as_ref().filter(|_| self.needs_slot())?;
        Some((tenant, self.level(pool)?.tenant_limits().max?))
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

    pub(crate) fn running_in(self, pool: ScopeNumber) -> u32 {
        self.definitions
            .subtree(pool)
            .filter_map(|pool| Some(self.windows.scope(pool)?.running))
            .sum()
    }

    /// The slots that a tenant holds, or the jobs without one.
    pub(crate) fn slots_of(self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> u64 {
        let (pools, states) = (self.definitions.subtree(pool), self.jobs.states());
        match tenant {
            Some(tenant) => pools.map(|pool| states.slots_of(pool, tenant)).sum(),
            None => u64::from(self.running_in(pool))
                .saturating_sub(pools.map(|pool| states.slots_of_tenants(pool)).sum()),
        }
    }
}
