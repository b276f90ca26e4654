//! Overrides and window resets (S32, S33).

use alloc::format;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::attribute::Attribute;
use crate::model::audit::ACTOR_BYTES_MAX;
use crate::model::definitions::Override;
use crate::model::id::check_scope_name;
use crate::model::job::ScopeNumber;
use crate::model::limits::{COUNT_MAX, InvalidField, within};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::rate::saturate;
use crate::model::validation::truncate;
use crate::parts::windows::{FullOverride, OverriddenLimit};

impl Pool {
    /// `large_count` replaces the override's own count, which has only 32 bits (S68).
    pub(crate) fn put_override(
        &mut self,
        name: &str,
        r#override: &Override,
        large_count: Option<u64>,
        actor: &str,
    ) -> Result<Outcome, Refusal> {
        let new = self.checked_override(name, r#override, large_count, actor)?;
        self.windows.check_override_room([name])?;
        let scope = self.windows.ensure_scope(name, &mut self.header);
        self.change_override(scope, None, Some(new));
        Ok(Outcome::Done)
    }

    pub(crate) fn checked_override(
        &self,
        name: &str,
        r#override: &Override,
        large_count: Option<u64>,
        actor: &str,
    ) -> Result<FullOverride, Refusal> {
        let mut r#override = r#override.clone();
        r#override.count = large_count.map(|_| 0).or(r#override.count);
        r#override.check(name).map_err(Refusal::Invalid)?;
        self.definitions.check_window_id(name)?;
        self.definitions.check_override_length(name, &r#override)?;
        if let Some(count) = large_count {
            within("count", count, 0, COUNT_MAX).map_err(Refusal::Invalid)?;
            r#override.count = Some(saturate(count));
        }
        if let Some(expires_at) = r#override.expires_at
            && expires_at <= self.now()
        {
            let allowed = format!("a time later than now ({})", self.now());
            let error = InvalidField::new("expires_at", expires_at, allowed);
            return Err(Refusal::Invalid(error));
        }
        let belongs_to_quota = self.definitions.quota_of_pool(name).is_some()
            || self.definitions.quota_rate_of(name).is_some();
        let author = (belongs_to_quota && self.features().has_quota_overrides())
            .then(|| truncate(actor, ACTOR_BYTES_MAX).into());
        Ok(FullOverride {
            r#override,
            large_count,
            author,
        })
    }

    /// Succeeds even if there is no override.
    pub(crate) fn delete_override(&mut self, name: &str) -> Outcome {
        let scope = self.windows.number(name);
        if let Some(scope) = scope.filter(|_| self.windows.override_of(name).is_some()) {
            self.change_override(scope, None, None);
            self.scheduler().drop_unused_scope(scope);
        }
        Outcome::Done
    }

    /// Discards the scope's window, if it has one, and all windows of its quota (S32, S78).
    pub(crate) fn reset(&mut self, name: &str) -> Result<Outcome, Refusal> {
        check_scope_name("id", name).map_err(Refusal::Invalid)?;
        self.definitions.check_window_id(name)?;
        self.windows.expand_for(name, &mut self.header);
        self.post_reset_by_id(name);
        if let Some(quota) = self.definitions.quota_of_pool(name) {
            self.windows.reset_tenants(&quota.name);
        }
        if let Some(scope) = self.windows.number(name) {
            for bucket in self.quota_buckets(scope) {
                self.reset_scope(bucket);
            }
            self.reset_scope(scope);
        }
        Ok(Outcome::Done)
    }

    /// Discards all windows, including those that an override keeps alive (S32, S181).
    pub(crate) fn reset_all(&mut self, attributes: &[Attribute]) -> Result<Outcome, Refusal> {
        let keeps_budgets = attributes.contains(&Attribute::KeepBudgets);
        if keeps_budgets {
            self.reset_short_rates()?;
        } else {
            for pool in Vec::from_iter(self.definitions.quotas_by_pool().map(|(pool, _)| pool)) {
                self.post_reset(pool, None, &|_| true);
            }
            self.windows.reset_all_tenants();
        }
        let open: Vec<_> = self
            .windows
            .iter()
            .filter(|(_, scope)| scope.window.is_some())
            .filter(|(_, scope)| !(keeps_budgets && self.is_long_rate(&scope.name)))
            .map(|(number, _)| number)
            .collect();
        for scope in open {
            self.reset_scope(scope);
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn reset_scope(&mut self, scope: ScopeNumber) {
        let (now, row) = (self.now(), self.windows.scope(scope));
        let was_open = row.is_some_and(|row| self.windows.live_window(scope, row, now).is_some());
        self.windows.close_window(scope);
        self.windows.remove_pace(scope);
        self.windows.remove_slowdown(scope);
        self.touch_window(scope);

        if was_open {
            self.scheduler().wake_rate_waiters(scope);
        }
        self.scheduler().drop_unused_scope(scope);
    }

    /// Removes expired overrides (S36).
    pub(crate) fn end_overrides(&mut self) {
        while let Some(scope) = self.windows.override_ends().first_due(self.now()) {
            let has_ended = |limit| {
                let ends_at = self.windows.override_end(scope, limit);
                ends_at.is_some_and(|at| at <= self.now())
            };
            let limit = match [OverriddenLimit::Max, OverriddenLimit::Rate].map(has_ended) {
                [true, false] => Some(OverriddenLimit::Max),
                [false, true] => Some(OverriddenLimit::Rate),
                _ => None,
            };
            self.change_override(scope, limit, None);
            self.scheduler().drop_unused_scope(scope);
        }
    }

    /// Sets or removes the override of one limit, or with `None` of the whole scope, and wakes
    /// everything that waits in the scope (S33).
    pub(crate) fn change_override(
        &mut self,
        scope: ScopeNumber,
        limit: Option<OverriddenLimit>,
        new: Option<FullOverride>,
    ) {
        let before = self.windows.rate_override_at(scope);
        self.windows
            .set_override(scope, limit, new, &self.header, &self.definitions);
        self.load_window(scope);
        self.touch_window(scope);
        self.scheduler().override_changed(scope, before);
        self.recheck_nested_waits();
    }
}
