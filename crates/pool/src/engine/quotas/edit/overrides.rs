//! Keeps overrides and backoffs attached to the rates that they were meant for (S90, S141).

use alloc::string::String;
use alloc::vec::Vec;

use super::QuotaEditor;
use super::windows::RateEdit;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Quota, QuotaRate, UNIT_DEFAULT, pool_of};
use crate::model::window::carry_over::added;
use crate::parts::windows::{FullOverride, OverriddenLimit};

/// The window ID that has a rate's override before an edit, and the one that has it afterwards, if any.
pub(super) type OverrideMove = (String, Option<String>);

impl RateEdit<'_> {
    /// Where the edit takes the overrides of its rates.
    pub(super) fn override_moves(self) -> Vec<OverrideMove> {
        let new_id = |rate: &QuotaRate| {
            let kept = self.after.iter().find(|kept| kept.has_window_of(rate));
            kept.map(|kept| self.new_id(kept))
        };
        let earlier = (self.before.iter()).map(|rate| (self.old_id(rate), new_id(rate)));
        // An override can be set by ID before its rate exists.
        let added = added(self.before, self.after).map(|rate| (self.bucket_id(rate), new_id(rate)));
        earlier.chain(added).collect()
    }
}

impl QuotaEditor<'_> {
    /// Where the override of a pool's own rate goes when a quota gives the pool its first rates.
    pub(super) fn move_of_pool_override(&self, new: &Quota) -> Option<OverrideMove> {
        let state = pool_of(&new.name);
        let window = self.windows.named_window(&state, self.now());
        let own_s = window.map(|(_, meter)| meter.settings.window_s);
        let closest = new.rates.iter().min_by_key(|rate| {
            let window_s = rate.settings().window_s;
            let differs = (*rate.unit != *UNIT_DEFAULT, Some(window_s) != own_s);
            (differs, window_s, rate.bucket_id(&new.name, None))
        })?;
        Some((state, Some(new.window_id(closest, None))))
    }

    /// The windows must be detached. No head is woken, because the edit makes them all due.
    pub(super) fn move_overrides(&mut self, moves: Vec<OverrideMove>) {
        if !self.header.features().overrides_each_limit() {
            return;
        }
        let mut arriving = Vec::new();
        for (from, to) in moves {
            if to.as_ref() != Some(&from)
                && let Some(r#override) = self
                    .windows
                    .named_limit_override(&from, OverriddenLimit::Rate)
            {
                self.store_rate_override(&from, None);
                arriving.extend(to.map(|to| (to, r#override)));
            }
        }
        for (to, r#override) in arriving {
            self.store_rate_override(&to, Some(r#override));
        }
    }

    fn store_rate_override(&mut self, id: &str, new: Option<FullOverride>) {
        let scope = self.windows.ensure_scope(id, self.header);
        let limit = Some(OverriddenLimit::Rate);
        self.windows
            .set_override(scope, limit, new, self.header, self.definitions);
    }

    /// Removes the overrides of a deleted quota's rates, so that a new one of its name does not get them.
    pub(super) fn drop_rate_overrides(&mut self, pool: ScopeNumber, quota: &Quota) {
        if !self.header.features().overrides_each_limit() {
            return;
        }
        let (first, limit) = (quota.rates.first().map(|_| pool), OverriddenLimit::Rate);
        for scope in first.into_iter().chain(self.buckets_of(pool)) {
            if self.windows.limit_override(scope, limit).is_some() {
                self.scopes().change_override(scope, Some(limit), None);
                self.scheduler().drop_unused_scope(scope);
            }
        }
    }

    /// Gives the pool the backoff of a bucket that has become its window. From format 5 it also gets
    /// that of a removed rate, as it would if that rate had been the first.
    pub(super) fn move_backoffs_to_pool(&mut self, old: Option<&Quota>, quota: &Quota) {
        let old = old.filter(|_| self.header.features().overrides_each_limit());
        let removed = old.into_iter();
        let removed = removed.flat_map(|old| added(&quota.rates, &old.rates));
        for rate in quota.rates.first().into_iter().chain(removed) {
            if let Some(scope) = self.windows.number(&rate.bucket_id(&quota.name, None))
                && let Some(until) = self.windows.backoff_of(scope, self.now())
            {
                let key = self.windows.backoff_sender(scope).cloned();
                self.scopes().remove_backoff(scope);
                self.scopes()
                    .extend_backoff(&pool_of(&quota.name), until, key);
            }
        }
    }
}
