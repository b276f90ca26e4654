//! Moves a tenant to another plan or billing day, like an edit that concerns only this tenant (S132, S152).

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::engine::Pool;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::named_quota::Assignment;
use crate::model::outcome::{Outcome, Refusal};

impl Pool {
    pub(crate) fn assign_plan(
        &mut self,
        assignment: &Assignment,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        self.definitions.check_assignment(assignment)?;
        let (pool, stored) = self.definitions.quota_named(&assignment.quota)?;
        let (stored, tenant) = (Arc::clone(stored), &assignment.tenant);
        let (quota, (assigned, day)) = (&stored.quota, self.assigned(assignment, attributes));
        if day.is_some() {
            self.definitions.check_billing_day_room(pool, tenant)?;
        }
        let plan = assigned.as_deref().unwrap_or_default();
        let before = self.definitions.rates_of(quota, Some(tenant));
        let affected = self.definitions.subtree(pool).collect();
        let suspended = self
            .scheduler()
            .suspend_heads(affected, Some(Arc::clone(tenant)));
        self.windows.expand(&quota.name, tenant, &mut self.header);
        self.definitions
            .assign(pool, Arc::clone(tenant), assigned.clone());
        self.change_billing_day((pool, &quota.name), tenant, day);
        self.move_windows_of(
            (quota, before),
            (quota, quota.rates_of_plan(plan)),
            Some(tenant),
        );
        if let Some(starts) = self.period_starts(attributes) {
            self.recount_plan((pool, quota), before, (plan, Some(tenant)), starts);
        }
        self.scheduler().resume_heads(suspended);
        if self.keeps_ledger() {
            self.reload_tenant(pool, tenant);
        }
        self.recheck_nested_waits();
        Ok(Outcome::Done)
    }

    /// The plan and billing day that an assignment leaves its tenant with. One that sets only one of them
    /// keeps the other, unless it replaces both.
    pub(crate) fn assigned(
        &self,
        Assignment {
            quota,
            tenant,
            plan,
        }: &Assignment,
        attributes: &[Attribute],
    ) -> (Option<Box<str>>, Option<u8>) {
        let pool = self.definitions.pool_of_quota(quota).unwrap_or_default();
        let old_plan = Some(self.definitions.plan_of(quota, tenant)).filter(|it| !it.is_empty());
        match (plan, find_attribute!(attributes, BillingDay).copied()) {
            (None, None) => (None, None),
            (plan, day) if attributes.contains(&Attribute::Replaces) => (plan.clone(), day),
            (plan, day) => (
                plan.clone().or(old_plan.map(Box::from)),
                day.or(self.definitions.billing_day(pool, tenant)),
            ),
        }
    }
}
