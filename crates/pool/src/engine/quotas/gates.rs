//! The gates that a quota gives the jobs of its pool (S80, S84, S85).

use crate::engine::gates::Blocked;
use crate::model::id::parse_quota_bucket;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue_order::priority_of;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::lines::Resource;
use crate::state::index::managed::Status;
use crate::state::quotas::{Need, queues_of};
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Applicant {
    /// The job may start while fewer jobs than this run in its pool, given the amount of the pool's
    /// override. `None` means unlimited.
    pub(crate) fn slots(&self, overridden: Option<u32>) -> Option<u64> {
        let overridden = overridden.map(u64::from);
        match &self.quota {
            None => overridden.or(Some(self.interned.rules.amount.into()).filter(|it| *it > 0)),
            // A take needs no slot, but a hold stops it (S86).
            Some(_) if self.is_take() => overridden.filter(|amount| *amount == 0),
            Some(stored) => {
                let max = overridden.or(stored.quota.max)?;
                Some(max - stored.quota.reserve(max, priority_of(self.order)))
            }
        }
    }
}

impl Pool {
    pub(crate) fn has_tenant_slot(&self, it: &Applicant) -> bool {
        let max = it
            .quota
            .as_ref()
            .and_then(|stored| stored.quota.per_tenant.max);
        let limited = max.zip(it.queue.tenant.as_ref()).filter(|_| !it.is_take());
        limited.is_none_or(|(max, tenant)| self.running_of(it.pool, tenant) < max)
    }

    /// Checks the slot and rates of a governed job's tenant. They come first, so that a tenant at
    /// its own limit holds no shared gate (S84).
    pub(crate) fn check_tenant_gates(&self, it: &Applicant, at: Instant) -> Result<(), Blocked> {
        if !self.has_tenant_slot(it) {
            return Err(self.blocked_at(it, Gate::TenantSlot));
        }
        let closed = self.first_closed_tenant_rate(it, at);
        // The pool's rate stands in for one without a scope.
        let gate = closed.map(|need| Gate::Rate(need.scope.unwrap_or(it.pool)));
        gate.map_or(Ok(()), |gate| Err(self.blocked_at(it, gate)))
    }

    fn first_closed_tenant_rate<'a>(&'a self, it: &'a Applicant, at: Instant) -> Option<Need<'a>> {
        self.tenant_needs_of(it).find(|need| match need.scope {
            Some(scope) => !self.is_open_for(it, scope, at),
            None => need.exceeds_unused_rate(),
        })
    }

    /// The gate at which a blocked head waits. A tenant's rate gets a scope for this if it has none.
    pub(crate) fn gate_to_wait_at(&mut self, it: &Applicant, gate: Gate) -> Gate {
        if gate != Gate::Rate(it.pool) {
            return gate;
        }
        let closed = self.first_closed_tenant_rate(it, self.now());
        let window = closed.map(|need| need.window.into_owned());
        window.map_or(gate, |window| Gate::Rate(self.scope_of(&window)))
    }

    /// Checks the rates of a job's quota after the first, which is its pool's window.
    pub(crate) fn check_quota_buckets(&self, it: &Applicant, at: Instant) -> Result<(), Blocked> {
        let stored = it.quota.iter();
        let mut scopes = stored.flat_map(|stored| stored.scopes(it.pool).skip(1));
        let closed = scopes.find(|scope| !self.is_open_for(it, *scope, at));
        closed.map_or(Ok(()), |scope| Err(self.blocked_at(it, Gate::Rate(scope))))
    }

    /// The resource behind a gate of a job's quota, or `None` for any other gate.
    pub(crate) fn quota_resource_at(&self, it: &Applicant, gate: Gate) -> Option<Resource> {
        let stored = it.quota.as_ref()?;
        let tenant = it.queue.tenant.clone();
        match gate {
            Gate::TenantSlot => Some(Resource::TenantSlots(it.pool, tenant?)),
            Gate::Slot if it.is_take() => Some(Resource::QuotaRates(it.pool, None)),
            Gate::Rate(scope) if self.is_quota_window(it, scope) => {
                let is_shared = stored.scopes(it.pool).any(|it| it == scope);
                Some(Resource::QuotaRates(it.pool, tenant.filter(|_| !is_shared)))
            }
            _ => None,
        }
    }

    /// The heads of a tenant's jobs and takes in a quota's pool.
    fn heads_of(&self, pool: ScopeNumber, tenant: &Arc<str>) -> Vec<JobNumber> {
        let queues = queues_of(pool, Some(tenant));
        queues
            .iter()
            .filter_map(|key| Some(self.queues.get(key)?.head))
            .collect()
    }

    /// The pool and tenant of a per-tenant window.
    pub(crate) fn tenant_at(&self, scope: ScopeNumber) -> Option<(ScopeNumber, Arc<str>)> {
        let (quota, _, tenant) = parse_quota_bucket(&self.scopes.get(&scope)?.name)?;
        Some((self.quota_named(&quota).ok()?.0, tenant?.into()))
    }

    /// Ends a tenant's holds on shared gates if one of its own gates has closed (S84).
    pub(crate) fn recheck_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        for job in self.heads_of(pool, tenant) {
            let Some(head) = self.index.managed.get(job) else {
                continue;
            };
            let holds_shared = match &head.status {
                Status::Holds(_, Resource::TenantSlots(..) | Resource::QuotaRates(_, Some(_))) => {
                    false
                }
                status => matches!(status, Status::Holds(..)),
            };
            if holds_shared && self.check_tenant_gates(&head.job, self.now()).is_err() {
                self.set_status(job, &Status::Due);
            }
        }
    }

    /// Wakes the heads that a change of this scope's override concerns, beyond its own waiters: those
    /// of a tenant whose rate it closes, and a take that a hold blocked.
    pub(crate) fn wake_quota_waiters(&mut self, scope: ScopeNumber) {
        if let Some((pool, tenant)) = self.tenant_at(scope) {
            return self.recheck_tenant(pool, &tenant);
        }
        let managed = &self.index.managed;
        let holder = managed.lines.holder(&Resource::QuotaRates(scope, None));
        let holder = holder.and_then(|it| managed.get(it.job));
        if let Some(take) = holder.filter(|it| it.status.gate() == Gate::Slot) {
            self.wake_managed(take.rank.job);
        }
    }

    /// Counts a job of a tenant as running or not. A freed slot is offered to the tenant's head.
    pub(crate) fn track_tenant(&mut self, pool: ScopeNumber, number: JobNumber, runs: bool) {
        let Some(tenant) = self.options_of(number).and_then(|it| it.tenant.clone()) else {
            return;
        };
        let (index, key) = (&mut self.index, (pool, Arc::clone(&tenant)));
        if runs {
            *index.tenants_running.entry(key).or_default() += 1;
            return;
        }
        match index.tenants_running.get_mut(&key) {
            Some(running) if *running > 1 => *running -= 1,
            _ => {
                index.tenants_running.remove(&key);
            }
        }
        let holder = index
            .managed
            .lines
            .holder(&Resource::TenantSlots(pool, tenant));
        index.managed.to_recheck.extend(holder.map(|it| it.job));
    }

    /// Whether the queue of a job's quota, or its tenant's share of it, is full (S80, S84).
    pub(crate) fn is_quota_queue_full(&self, it: &Applicant) -> bool {
        it.quota.as_ref().is_some_and(|stored| {
            let limited = stored.quota.per_tenant.queue.zip(it.queue.tenant.as_ref());
            self.waiting_in(it.pool) as u64 >= stored.quota.queue
                || limited.is_some_and(|(max, tenant)| self.waiting_of(it.pool, tenant) >= max)
        })
    }
}
