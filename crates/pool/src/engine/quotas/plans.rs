//! Moves a tenant to another plan, like an edit that concerns only this tenant (S132).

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
        let (quota, plan) = (
            &stored.quota,
            assignment.plan.as_deref().unwrap_or_default(),
        );
        let before = self.definitions.rates_of(quota, Some(tenant));
        let affected = self.definitions.subtree(pool).collect();
        let suspended = self
            .scheduler()
            .suspend_heads(affected, Some(Arc::clone(tenant)));
        self.windows.expand(&quota.name, tenant, &mut self.header);
        self.definitions
            .assign(pool, Arc::clone(tenant), assignment.plan.clone());
        self.move_windows_of(
            (quota, before),
            (quota, quota.rates_of_plan(plan)),
            Some(tenant),
        );
        if let Some(starts) = find_attribute!(attributes, PeriodStarts) {
            self.recount_plan((pool, quota), before, (plan, Some(tenant)), starts);
        }
        self.scheduler().resume_heads(suspended);
        self.recheck_nested_waits();
        Ok(Outcome::Done)
    }
}
