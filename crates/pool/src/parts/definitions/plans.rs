//! Which tenant has which plan (S132). The empty name stands for no plan.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use super::Definitions;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::id::{check_id, check_key};
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Assignment, Quota, QuotaRate, TenantLimits};
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;

const ASSIGNMENTS_PER_QUOTA_MAX: usize = 100_000;
const ASSIGNMENTS_MAX: usize = 1_000_000;

impl Definitions {
    /// The position of a tenant's plan among those of the quota.
    pub(crate) fn plan_position(
        &self,
        pool: ScopeNumber,
        quota: &Quota,
        tenant: Option<&Arc<str>>,
    ) -> Option<usize> {
        let plans = &quota.options.plans;
        let name = self
            .tables
            .assignments
            .get(&(pool, Arc::clone(tenant.filter(|_| !plans.is_empty())?)))?;
        plans.iter().position(|plan| plan.name == *name)
    }

    pub(crate) fn plan_of(&self, quota: &str, tenant: &str) -> &str {
        if self.tables.assignments.len() == 0 {
            return "";
        }
        self.pool_of_quota(quota)
            .and_then(|pool| self.tables.assignments.get(&(pool, tenant.into())))
            .map_or("", |plan| plan)
    }

    pub(crate) fn limits_of<'a>(&self, quota: &'a Quota, tenant: &str) -> &'a TenantLimits {
        let plan = self.plan_of(&quota.name, tenant);
        quota
            .tenant_limits()
            .find(|(name, _)| *name == plan)
            .map_or(&quota.per_tenant, |(_, limits)| limits)
    }

    /// The rates of a tenant, or without one the shared rates.
    pub(crate) fn rates_of<'a>(&self, quota: &'a Quota, tenant: Option<&str>) -> &'a [QuotaRate] {
        tenant.map_or(&quota.rates, |tenant| &self.limits_of(quota, tenant).rates)
    }

    /// The plan and billing day that an assignment leaves its tenant with. One that sets only one of them
    /// keeps the other, unless it replaces both.
    pub(crate) fn assigned(
        &self,
        assignment: &Assignment,
        attributes: &[Attribute],
    ) -> (Option<Box<str>>, Option<u8>) {
        let Assignment {
            quota,
            tenant,
            plan,
        } = assignment;
        let pool = self.pool_of_quota(quota).unwrap_or_default();
        let old_plan = Some(self.plan_of(quota, tenant)).filter(|it| !it.is_empty());
        match (plan, find_attribute!(attributes, BillingDay).copied()) {
            (None, None) => (None, None),
            (plan, day) if attributes.contains(&Attribute::Replaces) => (plan.clone(), day),
            (plan, day) => (
                plan.clone().or(old_plan.map(Box::from)),
                day.or(self.billing_day(pool, tenant)),
            ),
        }
    }

    pub(crate) fn billing_day(&self, pool: ScopeNumber, tenant: &Arc<str>) -> Option<u8> {
        let days = &self.tables.billing_days;
        (days.len() > 0).then(|| days.get(&(pool, Arc::clone(tenant))).copied())?
    }

    pub(crate) fn has_billing_days(&self, pool: ScopeNumber) -> bool {
        let mut days = self.tables.billing_days.range((pool, Arc::default())..);
        days.next().is_some_and(|((of, _), _)| *of == pool)
    }

    pub(crate) fn check_billing_day_room(
        &self,
        pool: ScopeNumber,
        tenant: &Arc<str>,
    ) -> Result<(), Refusal> {
        let exists = self.billing_day(pool, tenant).is_some();
        check_count(exists, self.tables.billing_days.len(), ASSIGNMENTS_MAX)
    }

    pub(crate) fn set_billing_day(
        &mut self,
        pool: ScopeNumber,
        tenant: &Arc<str>,
        day: Option<u8>,
    ) {
        let key = (pool, Arc::clone(tenant));
        match day {
            Some(day) => self.tables.billing_days.insert(key, day),
            None => drop(self.tables.billing_days.remove(&key)),
        }
    }

    /// The tenants after this name that have a plan or a billing day.
    pub(crate) fn assigned_after(
        &self,
        pool: ScopeNumber,
        tenant: &Arc<str>,
    ) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        let next = move |after: &Arc<str>| {
            let later = (Bound::Excluded((pool, Arc::clone(after))), Bound::Unbounded);
            let with_plan = self.tables.assignments.range(later.clone()).next();
            let with_day = self.tables.billing_days.range(later).next();
            let keys = with_plan
                .map(|it| it.0)
                .into_iter()
                .chain(with_day.map(|it| it.0));
            keys.min().filter(|key| key.0 == pool).map(|key| &key.1)
        };
        core::iter::successors(next(tenant), move |after| next(after))
    }

    fn plans_in_use(&self, pool: ScopeNumber) -> impl Iterator<Item = (&str, usize)> {
        self.plan_sizes
            .range((pool, Box::default())..)
            .map_while(move |((of, plan), tenants)| (*of == pool).then_some((&**plan, *tenants)))
    }

    /// Rejects an edit that would silently give tenants other limits.
    pub(crate) fn check_plans_stay(&self, quota: &Quota) -> Result<(), InvalidField> {
        let mut used = self
            .pool_of_quota(&quota.name)
            .into_iter()
            .flat_map(|pool| self.plans_in_use(pool));
        match used.find(|(used, _)| quota.tenant_limits().all(|(plan, _)| plan != *used)) {
            Some((plan, tenants)) => Err(InvalidField::new(
                "plans",
                format!("no plan {plan:?}"),
                format!("that plan while it has tenants ({tenants}); unassign them first"),
            )),
            None => Ok(()),
        }
    }

    pub(crate) fn check_assignment(
        &self,
        Assignment {
            quota,
            tenant,
            plan,
        }: &Assignment,
    ) -> Result<(), Refusal> {
        check_key("tenant", tenant).map_err(Refusal::Invalid)?;
        let (pool, stored) = self.quota_named(quota)?;
        let Some(plan) = plan else {
            return Ok(());
        };
        check_id("plan", plan).map_err(Refusal::Invalid)?;
        let names = Vec::from_iter(stored.quota.options.plans.iter().map(|plan| &*plan.name));
        if !names.contains(&&**plan) {
            let allowed = if names.is_empty() {
                "a plan of the quota, which has none yet".into()
            } else {
                format!("one of the quota's plans: {}", names.join(", "))
            };
            return Err(Refusal::Invalid(InvalidField::new(
                "plan",
                format!("{plan:?}"),
                allowed,
            )));
        }
        let exists = !self.plan_of(quota, tenant).is_empty();
        check_count(
            exists,
            self.plans_in_use(pool).map(|(_, tenants)| tenants).sum(),
            ASSIGNMENTS_PER_QUOTA_MAX,
        )?;
        check_count(exists, self.tables.assignments.len(), ASSIGNMENTS_MAX)
    }

    pub(crate) fn assign(&mut self, pool: ScopeNumber, tenant: Arc<str>, plan: Option<Box<str>>) {
        let key = (pool, tenant);
        if let Some(old) = self
            .tables
            .assignments
            .remove(&key)
            .map(|plan| (pool, plan))
            && let Some(tenants @ 2..) = self.plan_sizes.remove(&old)
        {
            self.plan_sizes.insert(old, tenants - 1);
        }
        if let Some(plan) = plan {
            *self.plan_sizes.entry((pool, plan.clone())).or_default() += 1;
            self.tables.assignments.insert(key, plan);
        }
    }
}
