//! Stores and deletes quotas (S78, S82).

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::attribute::Attribute;
use crate::model::calendar::ZoneCalendar;
use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{QUOTAS_MAX, Quota, pool_of};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::{check_count, check_revision};
use crate::schema::header::StoredQuota;
use alloc::collections::BTreeSet;
use core::iter::successors;

impl Pool {
    pub(crate) fn put_quota(
        &mut self,
        quota: &Quota,
        if_revision: Option<u64>,
        calendars: &[ZoneCalendar],
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let quota = &self.edited_definition(quota, attributes);
        quota.check().map_err(Refusal::Invalid)?;
        self.check_calendars(quota, calendars)
            .map_err(Refusal::Invalid)?;
        let old = self
            .definitions
            .quota_named(&quota.name)
            .ok()
            .map(|(_, it)| Arc::clone(it));
        let revision = self
            .header
            .next_revision(old.as_ref().map(|it| it.revision), if_revision)?;
        check_count(old.is_some(), self.definitions.quota_count(), QUOTAS_MAX)?;
        self.check_edit(old.as_deref(), quota)?;
        let family = self
            .definitions
            .check_parents(quota)
            .map_err(Refusal::Invalid)?;
        let pool = self
            .windows
            .ensure_scope(&pool_of(&quota.name), &mut self.header);
        let mut windows = Vec::new();
        for rate in &quota.rates {
            let window = quota.window_id(rate, None);
            windows.push((
                self.windows.ensure_scope(&window, &mut self.header),
                window.into(),
            ));
        }
        let stored = Arc::new(StoredQuota {
            quota: quota.clone(),
            revision,
            windows,
        });
        self.definitions.pin_scopes(pool, &stored);
        let resized = old
            .as_deref()
            .filter(|old| self.features().bounds_edits() && old.quota.has_shape_of(quota));
        let affected = match resized {
            Some(_) => BTreeSet::new(),
            None if self.features().bounds_edits() => self.definitions.subtree(pool).collect(),
            None => family.into_iter().chain([pool]).collect(),
        };
        let suspended = self.scheduler().suspend_heads(affected, None);
        let has_moved = resized.is_none()
            && old
                .as_ref()
                .is_none_or(|old| old.quota.options.parents != quota.options.parents);
        let former_ancestors = self.definitions.ancestors_of(pool).to_vec();
        let before = self.before_edit(pool);
        if let Some(old) = &old {
            self.move_paces(pool, old, &stored);
        }
        if old.is_some() {
            self.touch_ancestors(pool);
        }

        // Calendars retime the windows of the old rates, so they precede the new row.
        for calendar in calendars {
            if quota
                .calendars(self.features())
                .any(|it| it == (&*calendar.time_zone, calendar.period))
            {
                self.store_calendar(calendar);
            }
        }
        self.definitions.store_quota(pool, stored);
        if has_moved {
            self.expand_waiting_tenants(pool, &suspended);
            self.change_ancestors(pool, &former_ancestors);
        }
        self.touch_quota(pool);
        self.move_windows(old.as_ref().map(|it| &it.quota), quota);
        if let Some((old, starts)) = old.as_ref().zip(self.period_starts(attributes)) {
            self.recount_periods(pool, (&old.quota, quota), starts);
        }
        self.scheduler().resume_heads(suspended);
        self.after_edit(pool, (old.as_deref(), before), &former_ancestors);
        if let Some(old) = resized.filter(|old| old.quota != *quota) {
            self.scheduler().quota_resized(pool, old);
        }
        self.recheck_nested_waits();
        self.move_backoffs_to_pool(old.as_ref().map(|it| &it.quota), quota);
        if let Some(old) = old {
            self.drop_old_quota(pool, &old);
        }
        Ok(Outcome::Stored { revision })
    }

    /// The definition that a command stores, with the quota's former units.
    pub(crate) fn edited_definition(&self, quota: &Quota, attributes: &[Attribute]) -> Quota {
        let old = self.definitions.quota_named(&quota.name).ok();
        Quota {
            former_units: old.map_or_else(Vec::new, |(_, it)| it.quota.former_units.clone()),
            ..quota.with_options_of(attributes)
        }
    }

    /// Frees the slots and virtual clocks that a quota's jobs used in its former ancestors, and
    /// rechecks the holders in the new ones, where its running jobs now count.
    fn change_ancestors(&mut self, quota: ScopeNumber, ancestors: &[ScopeNumber]) {
        if !self.features().bounds_edits() {
            return;
        }
        let states = self.jobs.states();
        let tenants_in = |pool| {
            successors(states.tenant_after(pool, &Arc::default()), move |it| {
                states.tenant_after(pool, it)
            })
        };
        let tenants = BTreeSet::from_iter(self.definitions.subtree(quota).flat_map(tenants_in));
        let mut joined = self.definitions.ancestors_of(quota).to_vec();
        joined.retain(|pool| !ancestors.contains(pool));
        for pool in joined {
            self.scheduler().slots_joined(pool, &tenants);
        }
        for tenant in tenants.into_iter().map(Some).chain([None]) {
            self.jobs.changes.extend(
                ancestors
                    .iter()
                    .map(|pool| Change::SlotFreed(*pool, tenant.clone())),
            );
        }
        for pool in ancestors {
            self.scheduler().close_clocks(*pool);
        }
    }

    pub(crate) fn check_edit(
        &self,
        old: Option<&StoredQuota>,
        quota: &Quota,
    ) -> Result<(), Refusal> {
        if let Some(old) = &old {
            self.check_overrides_stay(&old.quota, quota)?;
        }
        let edits_tenants = old.as_ref().is_none_or(|old| {
            quota
                .tenant_limits()
                .any(|(plan, limits)| old.quota.rates_of_plan(plan) != limits.rates)
        });
        if edits_tenants && !self.windows.can_edit_tenants(&quota.name) {
            let allowed =
                "no change until the earlier ones have reached every tenant; try again in a minute";
            return Err(Refusal::Invalid(InvalidField::new(
                "per_tenant.rates",
                "another change",
                allowed,
            )));
        }

        self.definitions
            .check_plans_stay(quota)
            .map_err(Refusal::Invalid)
    }

    pub(crate) fn delete_quota(
        &mut self,
        name: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let (pool, old) = self.definitions.quota_named(name)?;
        let old = Arc::clone(old);
        check_revision(if_revision, old.revision)?;
        let job = || Some(&*self.jobs.get(self.jobs.members().any_in(pool)?)?.id);
        if let Some(by) = self.definitions.events_naming(name).next().or_else(job) {
            return Err(Refusal::InUse { by: by.into() });
        }
        if let Some(child) = self
            .definitions
            .subtree(pool)
            .nth(1)
            .and_then(|child| self.definitions.quota_at(child))
        {
            return Err(Refusal::InUse {
                by: format!("quota {:?}, which is under it", child.quota.name).into(),
            });
        }
        self.drop_rate_overrides(pool, &old.quota);
        self.discard_tenants(pool, name);
        for scope in old.scopes(pool) {
            self.windows.remove_pace(scope);
            self.change_credit(scope, None);
        }
        self.windows.remove_slowdown(pool);
        self.before_deletion(name);
        self.waiters.forget_quota(pool);
        self.touch_quota(pool);
        // Before format 5, what a parent's heads hold changes when it loses its last relative.
        let ancestors = self.definitions.ancestors_of(pool).iter().copied();
        let ancestors = ancestors
            .filter(|_| !self.features().bounds_edits())
            .collect();
        let suspended = self.scheduler().suspend_heads(ancestors, None);
        self.definitions.remove_quota(pool, &mut self.header);
        self.scheduler().resume_heads(suspended);
        self.move_windows(Some(&old.quota), &Quota::new(name));
        self.drop_old_quota(pool, &old);
        Ok(Outcome::Done)
    }

    /// Frees the tenants' windows of a quota that is being deleted. The ledger keeps what their budgets counted.
    fn discard_tenants(&mut self, pool: ScopeNumber, name: &str) {
        let discards_all = self.features().deletes_tenants_with_quota();
        // Rows follow the edits of their plan, which a new quota of this name would not make.
        let has_assignments = self
            .definitions
            .assigned_after(pool, &Arc::default())
            .next()
            .is_some();
        if discards_all || has_assignments {
            self.windows.reset_tenants(name);
        }
        if discards_all {
            for scope in self.quota_buckets(pool) {
                if self.gates().tenant_at(scope).is_some() {
                    self.reset_scope(scope);
                }
            }
        }
    }

    /// Drops what only a replaced or deleted version of a quota needed.
    fn drop_old_quota(&mut self, pool: ScopeNumber, old: &StoredQuota) {
        self.definitions.release_quota(pool, old, self.features());
        for scope in old.scopes(pool) {
            self.scheduler().drop_unused_scope(scope);
        }
    }
}
