//! The quotas that a job must pass, called its *levels*: its own, and then each ancestor (S131).

use super::applicant::Applicant;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Plan, TenantLimits};
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::schema::header::StoredQuota;

/// One quota of a job, with its tenant's plan there.
#[derive(Clone, Copy)]
pub(crate) struct Level<'a> {
    pub(crate) pool: ScopeNumber,
    pub(crate) stored: &'a StoredQuota,
    pub(crate) plan: Option<&'a Plan>,
}

impl<'a> Level<'a> {
    fn new(pool: ScopeNumber, stored: &'a StoredQuota, plan: Option<usize>) -> Self {
        Self {
            pool,
            stored,
            plan: plan.and_then(|position| stored.quota.options.plans.get(position)),
        }
    }

    pub(crate) fn tenant_limits(self) -> &'a TenantLimits {
        self.plan
            .map_or(&self.stored.quota.per_tenant, |plan| &plan.limits)
    }

    /// Its pool, which can back off even without a rate, and the scopes of its other rates.
    pub(crate) fn scopes(self) -> impl Iterator<Item = ScopeNumber> + 'a {
        self.stored.scopes(self.pool)
    }
}

impl Applicant {
    pub(crate) fn own_level(&self) -> Option<Level<'_>> {
        Some(Level::new(self.pool, self.quota.as_ref()?, self.plan))
    }

    /// Empty for a job without a quota.
    pub(crate) fn levels(&self) -> impl Iterator<Item = Level<'_>> {
        let ancestors = self
            .ancestors
            .iter()
            .map(|ancestor| Level::new(ancestor.pool, &ancestor.stored, ancestor.plan));
        self.own_level().into_iter().chain(ancestors)
    }

    /// Whether one of the job's quotas limits or declares a unit, or formerly did.
    pub(crate) fn records(&self, unit: &str) -> bool {
        self.levels().any(|level| level.stored.quota.has_unit(unit))
    }

    pub(crate) fn level(&self, pool: ScopeNumber) -> Option<Level<'_>> {
        self.levels().find(|level| level.pool == pool)
    }

    /// Its own pool, with or without a quota, and those of the ancestors.
    pub(crate) fn pools(&self) -> impl Iterator<Item = ScopeNumber> {
        core::iter::once(self.pool).chain(self.ancestors.iter().map(|ancestor| ancestor.pool))
    }

    /// The position of the level that a shared slot or rate belongs to. Other gates count as the last one's.
    pub(crate) fn depth_of(&self, gate: Gate) -> usize {
        let has_gate = |level: Level<'_>| {
            gate == self.slot_gate(level.pool)
                || level.scopes().any(|scope| gate == Gate::Rate(scope))
        };
        self.levels()
            .take(self.ancestors.len())
            .take_while(|level| !has_gate(*level))
            .count()
    }

    /// The rate gates of one of its pools, without the tenant's.
    pub(crate) fn rates_in(&self, pool: ScopeNumber) -> impl Iterator<Item = ScopeNumber> {
        let windows = self
            .level(pool)
            .map_or(&[][..], |level| &level.stored.windows);
        core::iter::once(pool).chain(windows.iter().skip(1).map(|(scope, _)| *scope))
    }

    /// The weight of the tenant's nearest plan.
    pub(crate) fn plan_weight(&self) -> u64 {
        self.levels()
            .find_map(|level| level.plan)
            .map_or(1, |plan| plan.weight)
    }

    pub(crate) fn slot_gate(&self, pool: ScopeNumber) -> Gate {
        if pool == self.pool {
            Gate::Slot
        } else {
            Gate::ParentSlot(pool)
        }
    }

    pub(crate) fn tenant_slot_gate(&self, pool: ScopeNumber) -> Gate {
        if pool == self.pool {
            Gate::TenantSlot
        } else {
            Gate::ParentTenantSlot(pool)
        }
    }

    /// The resource behind its slot gate in one of its pools.
    pub(crate) fn slot_resource(&self, pool: ScopeNumber) -> Resource {
        if self.acquires_slot(pool, None) {
            Resource::Slots(pool)
        } else {
            Resource::Takes(pool)
        }
    }

    /// Translates a gate that another job holds into this job's terms. One job's own slot may be
    /// the other's parent slot.
    pub(crate) fn gate_for(&self, held: Gate, resource: &Resource) -> Gate {
        match (held, resource) {
            (Gate::Rate(_), _) => held,
            (_, Resource::Slots(pool) | Resource::Takes(pool)) => self.slot_gate(*pool),
            (_, Resource::TenantSlots(pool, _)) => self.tenant_slot_gate(*pool),
            _ => held,
        }
    }
}
