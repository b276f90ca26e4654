//! Charges tenants, bounds their memory, and moves their windows into scopes while they wait (S120,
//! S121).

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::job::{JobNumber, ScopeNumber, Ticket, Tickets};
use crate::model::limits::Style;
use crate::model::memory::TenantMemory;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::outcome::Refusal;
use crate::model::window::meter::Charge;
use crate::parts::gates::{Applicant, Level};
use crate::parts::waiters::Suspended;

impl Pool {
    /// What the tenants of a quota take of the memory budget. `None` before format 4 (S121).
    #[must_use]
    pub fn tenant_memory(&self, quota: &str) -> Option<TenantMemory> {
        let budget = self.jobs.budget_bytes(self.features())?;
        self.features()
            .compacts_tenants()
            .then(|| self.windows.tenant_memory(quota, budget))
    }

    /// [`Pool::tenant_memory`] of the quota that is closest to its limit.
    #[must_use]
    pub fn largest_tenant_memory(&self) -> Option<TenantMemory> {
        let quotas = self.windows.quotas_with_tenants().filter(|quota| {
            self.definitions
                .quota_named(quota)
                .is_ok_and(|(_, stored)| stored.quota.has_tenant_rates())
        });
        quotas
            .filter_map(|quota| self.tenant_memory(quota))
            .max_by_key(|memory| memory.used_bytes)
    }

    /// Rejects work that would let a quota's tenants outgrow their memory.
    pub(crate) fn check_tenant_room(
        &self,
        quota: &Quota,
        tenant: Option<&str>,
    ) -> Result<(), Refusal> {
        let Some(tenant) = tenant else {
            return Ok(());
        };
        self.check_room_in(quota, tenant)?;
        let mut parents = quota.options.parents.iter();
        parents.try_for_each(|name| {
            self.check_tenant_room(&self.definitions.quota_named(name)?.1.quota, Some(tenant))
        })
    }

    fn check_room_in(&self, quota: &Quota, tenant: &str) -> Result<(), Refusal> {
        let (name, rates) = (&quota.name, self.definitions.rates_of(quota, Some(tenant)));
        if rates.is_empty() {
            return Ok(());
        }
        let Some(memory) = self.tenant_memory(name).filter(TenantMemory::is_full) else {
            return Ok(());
        };

        // Only a sliding window grows with its use.
        let grows = rates
            .iter()
            .any(|rate| rate.settings().style == Style::Sliding);
        let has_room = match self.windows.tenant(name, tenant) {
            Some(row) => !grows || row.bytes() < memory.tenant_bytes_max(),
            None => self.windows.is_expanded(name, tenant),
        };
        if has_room {
            return Ok(());
        }
        Err(Refusal::TenantsFull {
            quota: name.clone(),
        })
    }

    /// Charges per-tenant rates of one of the job's quotas, in the tenant's row or its scopes.
    pub(crate) fn charge_tenant<'a>(
        &mut self,
        job: &Applicant,
        Level { pool, stored, .. }: Level<'_>,
        costs: impl Iterator<Item = (&'a QuotaRate, u64)>,
    ) -> Tickets {
        let mut costs = costs.filter(|(_, cost)| *cost > 0).peekable();
        let (Some(tenant), Some(_)) = (&job.queue.tenant, costs.peek()) else {
            return Tickets::None;
        };
        let (quota, compacts) = (&*stored.quota.name, self.features().compacts_tenants());
        if compacts && self.is_packed(pool, quota, tenant) {
            let tickets = self.windows.charge_tenant(
                (quota, tenant),
                costs,
                &mut self.header,
                &self.definitions,
            );
            return tickets.unwrap_or_default();
        }
        let mut tickets = Tickets::None;
        for (rate, cost) in costs {
            let scope = self
                .windows
                .ensure_scope(&rate.bucket_id(quota, Some(tenant)), &mut self.header);
            let charge = Charge {
                job: Some(job.number()),
                settings: rate.settings(),
                cost,
            };
            tickets.push(Ticket {
                // The window may be in a row or another scope by the time of a refund.
                scope: if compacts { rate.tenant_gate() } else { scope },
                ..self.charge(scope, &charge)
            });
        }
        self.windows.mark_for_packing(quota, tenant);
        tickets
    }

    /// Whether a tenant's windows belong in its row, because nothing needs their scopes.
    pub(crate) fn is_packed(&self, pool: ScopeNumber, quota: &str, tenant: &Arc<str>) -> bool {
        !self.windows.is_expanded(quota, tenant) && !self.is_waiting(pool, tenant)
    }

    fn is_waiting(&self, pool: ScopeNumber, tenant: &Arc<str>) -> bool {
        self.waiters_view().is_awake(pool, tenant)
    }

    /// Moves the windows of a job's tenant into scopes. Call this before queueing the job, because
    /// a head can wait only for a scope.
    pub(crate) fn expand_tenant_of(&mut self, job: JobNumber, pool: ScopeNumber) {
        if (self.windows.has_tenant_rows() || self.ledger.account_count() > 0)
            && let Some(tenant) = self.jobs.launch_options(job).tenant.clone()
        {
            self.expand_tenant(pool, &tenant);
        }
    }

    pub(super) fn expand_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        self.budgets_above(pool, Some(tenant));
        for quota in self.definitions.quotas_above(pool) {
            self.windows.expand(&quota.name, tenant, &mut self.header);
        }
    }

    pub(crate) fn release_tenant_of(&mut self, job: JobNumber, pool: ScopeNumber) {
        if self.windows.has_tenant_scopes()
            && let Some(tenant) = self.jobs.launch_options(job).tenant.clone()
        {
            self.release_tenant(pool, &tenant);
        }
    }

    pub(super) fn release_tenant(&mut self, pool: ScopeNumber, tenant: &str) {
        for quota in self.definitions.quotas_above(pool) {
            self.windows.mark_for_packing(&quota.name, tenant);
        }
    }

    /// A new quota may find both queued jobs and the rows that a deleted one left. So may a new parent.
    pub(super) fn expand_waiting_tenants(&mut self, quota: ScopeNumber, suspended: &Suspended) {
        let waiting = if self.features().bounds_edits() {
            let queues = suspended.queues().iter();
            Vec::from_iter(queues.filter_map(|key| key.owner.pool().zip(key.tenant.clone())))
        } else {
            let of_pool = |pool| {
                self.waiters
                    .largest_backlogs(pool, None)
                    .map(move |it| (pool, Arc::clone(it.0)))
            };
            Vec::from_iter(self.definitions.subtree(quota).flat_map(of_pool))
        };
        for (pool, tenant) in waiting {
            self.expand_tenant(pool, &tenant);
        }
    }

    /// At the end of an entry, moves the windows of tenants that no longer need scopes back into
    /// rows.
    pub(crate) fn pack_tenants(&mut self) {
        while let Some((quota, tenant)) = self.windows.next_to_pack() {
            let pool = self.definitions.pool_of_quota(&quota);
            let waits = || pool.is_some_and(|pool| self.is_waiting(pool, &Arc::from(&*tenant)));
            if !self.features().compacts_tenants() || self.is_partial || waits() {
                continue;
            }
            for scope in self
                .windows
                .pack(&quota, &tenant, self.header.now(), &self.definitions)
                .unwrap_or_default()
            {
                self.scheduler().drop_unused_scope(scope);
            }
        }
    }
}
