//! Deletes a quota that nothing uses (S78). The ledger keeps what it has spent.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;

use super::QuotaEditor;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::Quota;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::check_revision;

impl QuotaEditor<'_> {
    pub(crate) fn delete_quota(
        &mut self,
        name: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let (pool, old) = self.definitions.quota_named(name)?;
        let old = Arc::clone(old);
        check_revision(if_revision, old.revision)?;
        if let Some(by) = self.first_user(pool, name) {
            return Err(Refusal::InUse { by });
        }
        self.drop_rate_overrides(pool, &old.quota);
        self.discard_tenants(pool, name);
        for scope in old.scopes(pool) {
            self.windows.remove_pace(scope);
            self.scopes().set_credit(scope, None);
        }
        self.windows.remove_slowdown(pool);
        self.bookkeeper().close_book(name);
        self.waiters.forget_quota(pool);
        self.gauges().touch_quota(pool);
        // Before format 5, what a parent's heads hold changes when it loses its last relative.
        let ancestors = self.definitions.ancestors_of(pool).iter().copied();
        let affected = ancestors.filter(|_| !self.header.features().bounds_edits());
        let affected = affected.collect();
        let heads = self.scheduler().suspend_heads(affected, None);
        self.definitions.remove_quota(pool, self.header);
        self.scheduler().resume_heads(heads);
        self.move_windows(Some(&old.quota), &Quota::new(name));
        self.drop_old_row(pool, &old);
        Ok(Outcome::Done)
    }

    /// An event, a job or a child that needs the quota.
    fn first_user(&self, pool: ScopeNumber, name: &str) -> Option<Box<str>> {
        let job = || Some(&*self.jobs.get(self.jobs.members().any_in(pool)?)?.id);
        let child = || {
            let child = self.definitions.subtree(pool).nth(1)?;
            let name = &self.definitions.quota_at(child)?.quota.name;
            Some(format!("quota {name:?}, which is under it").into())
        };
        let event = self.definitions.events_naming(name).next();
        event.or_else(job).map(Box::from).or_else(child)
    }

    /// Frees the windows of the quota's tenants.
    fn discard_tenants(&mut self, pool: ScopeNumber, name: &str) {
        if self.header.features().deletes_tenants_with_quota() {
            self.windows.reset_tenants(name);
            for scope in self.buckets_of(pool) {
                if self.gates().tenant_at(scope).is_some() {
                    self.scopes().reset(scope);
                }
            }
        } else if (self
            .definitions
            .assigned_after(pool, &Arc::default())
            .next())
        .is_some()
        {
            // Rows follow the edits of their plan, which a new quota of this name would not make.
            self.windows.reset_tenants(name);
        }
    }
}
