//! Moves a tenant to another plan or billing day, like an edit that concerns only this tenant (S132, S152).

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::windows::RateEdit;
use super::{QuotaEditor, legacy};
use crate::model::attribute::Attribute;
use crate::model::ledger::RateChange;
use crate::model::named_quota::Assignment;
use crate::model::outcome::{Outcome, Refusal};

impl QuotaEditor<'_> {
    pub(crate) fn assign_plan(
        &mut self,
        assignment: &Assignment,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        self.definitions.check_assignment(assignment)?;
        let (pool, stored) = self.definitions.quota_named(&assignment.quota)?;
        let (stored, tenant) = (Arc::clone(stored), &assignment.tenant);
        let quota = &stored.quota;
        let (assigned, day) = self.definitions.assigned(assignment, attributes);
        if day.is_some() {
            self.definitions.check_billing_day_room(pool, tenant)?;
        }
        let plan = assigned.as_deref().unwrap_or_default();
        let before = self.definitions.rates_of(quota, Some(tenant));
        let old_plan = Box::<str>::from(self.definitions.plan_of(&quota.name, tenant));
        let affected = self.definitions.subtree(pool).collect();
        let suspended = self
            .scheduler()
            .suspend_heads(affected, Some(Arc::clone(tenant)));
        self.windows.expand(&quota.name, tenant, self.header);
        self.definitions
            .assign(pool, Arc::clone(tenant), assigned.clone());
        let old_day = self.definitions.billing_day(pool, tenant);
        if old_day != day {
            self.bookkeeper()
                .keep_ended_months_of_tenant(&quota.name, tenant, old_day, day);
            self.definitions.set_billing_day(pool, tenant, day);
        }
        let edit = RateEdit {
            old: quota,
            new: quota,
            before,
            after: quota.rates_of_plan(plan),
            tenant: Some(tenant),
        };
        self.move_rates(edit, edit.override_moves());
        if !self.header.features().has_ledger() {
            legacy::recount_tenant(self, pool, edit, plan, attributes);
        }
        self.scheduler().resume_heads(suspended);
        if self.keeps_ledger() {
            if (&*old_plan, old_day) != (plan, day) {
                let change = RateChange {
                    before,
                    after: quota.rates_of_plan(plan),
                    features: self.header.features(),
                };
                let assigned = [(&*old_plan, old_day), (plan, day)];
                self.ledger
                    .move_resets(&quota.name, tenant, assigned, change);
            }
            self.bookkeeper().reload_tenant(pool, tenant);
        }
        self.waiters.deadlock_candidates.add_newest(self.jobs);
        Ok(Outcome::Done)
    }
}
