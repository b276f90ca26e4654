//! The gates that a quota gives the jobs of its pool (S80, S84, S85).

use crate::engine::gates::Blocked;
use crate::model::id::parse_quota_bucket;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::resource::Resource;
use crate::state::quotas::{Need, queues_of};
use alloc::sync::Arc;

impl Applicant {
    /// At this priority, the job may start while fewer jobs than this run in its pool, given the amount
    /// of the pool's override. `None` means unlimited.
    pub(crate) fn slots(&self, overridden: Option<u32>, priority: i8) -> Option<u64> {
        let overridden = overridden.map(u64::from);
        match &self.quota {
            None => overridden.or(Some(self.interned.rules.amount.into()).filter(|it| *it > 0)),
            // A pause stops even work that needs no slot (S86).
            Some(_) if !self.needs_slot() => overridden.filter(|amount| *amount == 0),
            Some(stored) => {
                let max = overridden.or(stored.quota.max)?;
                Some(max - stored.quota.reserve(max, priority))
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
        let limited = max
            .zip(it.queue.tenant.as_ref())
            .filter(|_| it.needs_slot());
        limited.is_none_or(|(max, tenant)| self.running_of(it.pool, tenant) < max)
    }

    /// Checks the slot and rates of a governed job's tenant. They come first, so that a tenant at
    /// its own limit holds no shared gate (S84).
    pub(crate) fn check_tenant_gates(&self, it: &Applicant, at: Instant) -> Result<(), Blocked> {
        if !self.has_tenant_slot(it) {
            return Err(self.blocked_at(it, Gate::TenantSlot));
        }
        let closed = self.closed_tenant_rates(it, at).next();
        // The pool's rate stands in for one without a scope.
        let gate = closed.map(|need| Gate::Rate(need.scope.unwrap_or(it.pool)));
        gate.map_or(Ok(()), |gate| Err(self.blocked_at(it, gate)))
    }

    pub(crate) fn closed_tenant_rates<'a>(
        &'a self,
        it: &'a Applicant,
        at: Instant,
    ) -> impl Iterator<Item = Need<'a>> {
        self.tenant_needs_of(it)
            .filter(move |need| match need.scope {
                Some(scope) => !self.is_open_for(it, scope, at),
                None => need.exceeds_unused_rate(),
            })
    }

    /// Checks the rates of a job's quota after the first, which is its pool's window.
    pub(crate) fn check_quota_buckets(&self, it: &Applicant, at: Instant) -> Result<(), Blocked> {
        let stored = it.quota.iter();
        let mut scopes = stored.flat_map(|stored| stored.scopes(it.pool).skip(1));
        let closed = scopes.find(|scope| !self.is_open_for(it, *scope, at));
        closed.map_or(Ok(()), |scope| Err(self.blocked_at(it, Gate::Rate(scope))))
    }

    /// The pool and tenant of a per-tenant window.
    pub(crate) fn tenant_at(&self, scope: ScopeNumber) -> Option<(ScopeNumber, Arc<str>)> {
        let (quota, _, tenant) = parse_quota_bucket(&self.scopes.get(&scope)?.name)?;
        Some((self.quota_named(&quota).ok()?.0, tenant?.into()))
    }

    /// Has a tenant's heads rechecked, because one of its own gates may have closed (S84).
    pub(crate) fn recheck_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        for key in queues_of(pool, Some(tenant)) {
            let waiting = self
                .queues
                .get(&key)
                .filter(|queue| queue.gate != Gate::Due);
            self.index
                .managed
                .to_recheck
                .extend(waiting.map(|queue| queue.head));
        }
    }

    /// Counts a job of a tenant as running or not. A freed slot is offered to the tenant's head.
    pub(crate) fn track_tenant(&mut self, pool: ScopeNumber, number: JobNumber, runs: bool) {
        let tenant = self.options_of(number).and_then(|it| it.tenant.clone());
        let Some(tenant) = tenant.filter(|_| !self.borrows_slot(number)) else {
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
