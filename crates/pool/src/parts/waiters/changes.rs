//! Wakes or rechecks queue heads after a slot is freed, a limit is changed or a gate closes.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::named_quota::QuotaRate;
use crate::model::queue::QueueKey;
use crate::model::rate::RateOverride;
use crate::model::resource::Resource;
use crate::model::scope::{Gate, Waits};
use crate::parts::gates::Applicant;
use crate::parts::waiters::Scheduler;
use crate::schema::header::StoredQuota;

/// The queues of a quota whose heads are out of the index during an edit.
#[must_use]
pub(crate) struct Suspended {
    pools: BTreeSet<ScopeNumber>,
    tenant: Option<Arc<str>>,
    queues: Vec<QueueKey>,
}

impl Suspended {
    pub(crate) fn queues(&self) -> &[QueueKey] {
        &self.queues
    }
}

impl Scheduler<'_> {
    /// Wakes the heads that wait for a freed slot of the pool, or of this tenant in it.
    pub(super) fn offer_slot(&mut self, pool: ScopeNumber, tenant: Option<&Arc<str>>) {
        let managed = &mut self.waiters.managed;
        let slots_of = |pool| {
            tenant
                .cloned()
                .map(|tenant| Resource::TenantSlots(pool, tenant))
                .into_iter()
                .chain([Resource::Slots(pool)])
        };
        for slots in self.definitions.lineage(pool).flat_map(slots_of) {
            let holder = managed.lines.holder(&slots);
            managed.to_recheck.extend(holder.map(|head| head.job));
        }
        // The pool may have gone with its last job.
        let Some(scope) = self.windows.scope(pool) else {
            return;
        };
        let Some(head) = scope
            .head
            .filter(|head| head.waits == Waits::Alone(Gate::Slot))
        else {
            return;
        };
        let Some(job) = self.jobs.get(head.job).required() else {
            return;
        };
        let amount = scope.amount_in_force(self.jobs.interned(job).rules.amount);
        if amount.is_none_or(|amount| self.gates().running_in(pool) < amount) {
            self.set_gate(pool, Gate::Due);
        }
    }

    /// Wakes all heads that wait for a rate after a reset, even if it still blocks (S32).
    pub(crate) fn wake_rate_waiters(&mut self, scope: ScopeNumber) {
        let gate = Gate::Rate(scope);
        for class in self.waiters.classes.waiting_for(gate) {
            self.waiters.move_class(class, gate, Gate::Due, None);
            self.register_class(class, gate);
            self.register_class(class, Gate::Due);
        }
        let all = (scope, 0, ScopeNumber(0))..=(scope, u64::MAX, ScopeNumber(u64::MAX));
        let alone = self.waiters.rate_waiters.range(all);
        let alone: Vec<ScopeNumber> = alone.map(|(_, _, pool)| *pool).collect();
        for pool in alone {
            self.set_gate(pool, Gate::Due);
        }
        let managed: Vec<JobNumber> = self.waiters.managed.rate_waiters(scope).collect();
        for job in managed {
            self.wake_managed(job, gate);
        }
    }

    /// Wakes the heads that wait for a scope's rate or slots after its override was set or removed (S33).
    pub(crate) fn override_changed(&mut self, scope: ScopeNumber, before: RateOverride) {
        // Waking the last waiter removes an unused scope.
        let window = self.gates().quota_of_window(scope);
        self.recheck_own_gates(scope);
        self.wake_all_waiters(scope);
        let after = self.windows.rate_override_at(scope);
        let is_resized = before.count.or(after.count).is_some() || before.credit != after.credit;
        match window.filter(|_| is_resized) {
            Some((quota, Some(tenant))) => {
                for pool in self.definitions.subtree(quota) {
                    self.refit_queues(pool, Some(&tenant));
                }
            }
            Some((quota, None)) => {
                // A count of 0 is a pause, under which no job counts as too large for the rate.
                let applying = [before, after].into_iter().filter(|it| it.count != Some(0));
                self.refit_rate(quota, scope, |rate| {
                    applying
                        .map(|it| rate.settings().under(it).capacity())
                        .min()
                });
            }
            None => {}
        }
    }

    /// Wakes the holders of a quota's shared gates after an edit that changed only numbers (S147).
    pub(crate) fn quota_resized(&mut self, pool: ScopeNumber, old: &StoredQuota) {
        old.scopes(pool)
            .for_each(|scope| self.wake_all_waiters(scope));
        for (before, (scope, _)) in old.quota.rates.iter().zip(&old.windows) {
            let r#override = self.windows.rate_override_at(*scope);
            let capacity = |rate: &QuotaRate| rate.settings().under(r#override).capacity();
            let usable_before = capacity(before) - old.quota.reserve(capacity(before), -1);
            self.refit_rate(pool, *scope, |after| {
                (r#override.count != Some(0)).then(|| usable_before.min(capacity(after)))
            });
        }
    }

    /// Chooses the queue heads again after a rate's capacity has changed. It visits only the pools
    /// where a job's cost may exceed the lower of the old and new capacities.
    fn refit_rate(
        &mut self,
        quota: ScopeNumber,
        scope: ScopeNumber,
        lowest: impl FnOnce(&QuotaRate) -> Option<u64>,
    ) -> Option<()> {
        let stored = self.definitions.quota_at(quota)?;
        let position = stored.windows.iter().position(|(of, _)| *of == scope)?;
        let rate = &stored.quota.rates[position];
        let capacity = lowest(rate)?;
        for pool in self.definitions.subtree(quota) {
            if self
                .view()
                .may_exceed(pool, (&stored.quota, rate), capacity)
            {
                self.refit_queues(pool, None);
            }
        }
        Some(())
    }

    fn wake_all_waiters(&mut self, scope: ScopeNumber) {
        self.wake_rate_waiters(scope);
        let head = self.windows.head(scope);
        if head.is_some_and(|head| head.waits == Waits::Alone(Gate::Slot)) {
            self.set_gate(scope, Gate::Due);
        }
        for resource in [Resource::Slots(scope), Resource::Takes(scope)] {
            if let Some(holder) = self.waiters.managed.lines.holder(&resource) {
                self.make_due(holder.job);
            }
        }
    }

    /// Rechecks the heads that wait elsewhere while this gate of their pool or tenant may have closed.
    pub(super) fn recheck_own_gates(&mut self, scope: ScopeNumber) {
        let quota = self.gates().quota_of_window(scope);
        if let Some((pool, Some(tenant))) = &quota {
            return self.recheck_tenant(*pool, tenant);
        }
        self.recheck_plain_head(scope);
        self.recheck_stopped_watchers(scope);
        let definitions = self.definitions;
        let subtree = quota
            .into_iter()
            .flat_map(|(pool, _)| definitions.subtree(pool));
        for &pool in BTreeSet::from_iter(subtree.flat_map(|pool| definitions.ancestors_of(pool))) {
            if let Some(stored) = definitions.quota_at(pool) {
                stored.scopes(pool).for_each(|rate| self.refresh_rate(rate));
            }
        }
    }

    /// Rechecks a tenant's heads, which must give up shared gates if it is now at its limit (S84).
    pub(super) fn recheck_tenant(&mut self, pool: ScopeNumber, tenant: &Arc<str>) {
        if !self.waiters.has_managed_heads() {
            return;
        }
        for pool in self.definitions.subtree(pool) {
            let waiters = &*self.waiters;
            let queues = waiters.queues_of(pool, Some(tenant));
            let queues = queues.take_while(|key| !key.owner.is_lane());
            let queues = queues.filter_map(|key| waiters.tables.queues.get(&key));
            let waiting = queues.filter(|it| it.gate != Gate::Due).map(|it| it.head);
            let waiting = Vec::from_iter(waiting.chain(waiters.managed.obstructing(pool, tenant)));
            self.waiters.managed.to_recheck.extend(waiting);
        }
    }

    /// Rechecks the jobs that wait for a quota's slots after it has gained a descendant, whose
    /// running jobs now use those slots too. `tenants` are the tenants of those jobs.
    pub(crate) fn slots_joined(&mut self, pool: ScopeNumber, tenants: &BTreeSet<Arc<str>>) {
        let managed = &mut self.waiters.managed;
        let holder = managed.lines.holder(&Resource::Slots(pool));
        managed.to_recheck.extend(holder.map(|head| head.job));
        for tenant in tenants {
            self.recheck_tenant(pool, tenant);
        }
    }

    /// Call this after a start or charge in a quota, once the job has left its queue.
    pub(crate) fn quota_charged(&mut self, job: &Applicant) {
        if let Some(tenant) = &job.queue.tenant {
            for level in job.levels() {
                let limits = level.tenant_limits();
                // Released formats recheck anyway, which can wake a head sooner.
                if limits.max.is_some()
                    || !limits.rates.is_empty()
                    || !self.header.features().has_lanes()
                {
                    self.recheck_tenant(level.pool, tenant);
                }
            }
        }
        self.pace_backlogs(job);
    }

    /// Ends the holds of managed heads before a quota or a tenant's plan changes, since they refer to its rates.
    pub(crate) fn suspend_heads(
        &mut self,
        pools: BTreeSet<ScopeNumber>,
        tenant: Option<Arc<str>>,
    ) -> Suspended {
        let queues = Vec::from_iter(
            pools
                .iter()
                .flat_map(|pool| self.waiters.queues_in(*pool, tenant.as_ref())),
        );
        for key in &queues {
            if let Some(head) = self.waiters.tables.queues.get(key).map(|queue| queue.head) {
                self.unindex_head(head);
            }
        }
        Suspended {
            pools,
            tenant,
            queues,
        }
    }

    /// Makes the heads due under the new quota. They keep their ranks.
    pub(crate) fn resume_heads(&mut self, suspended: Suspended) {
        let (pools, tenant) = (suspended.pools, suspended.tenant);
        for key in &suspended.queues {
            let queues = &mut self.waiters.tables.queues;
            queues.change(key, |queue| queue.gate = Gate::Due);
            if let Some(queue) = self.waiters.tables.queues.get(key).cloned() {
                if self.waiters.tables.head_tags.get(&queue.head).is_none() {
                    self.place_head(&queue);
                }
                self.index_head(&queue);
            }
        }
        for pool in pools {
            if tenant.is_none() {
                self.waiters.passed.remove(&QueueKey::without_tenant(pool));
            }
            self.refresh_head_without_tenant(pool);
            self.refit_queues(pool, tenant.as_ref());
        }
    }
}
