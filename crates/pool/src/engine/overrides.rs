//! Overrides and window resets (S32, S33).

use crate::engine::definitions::check_count;
use crate::model::definitions::{OVERRIDES_MAX, Override};
use crate::model::id::check_scope_name;
use crate::model::job::ScopeNumber;
use crate::model::limits::{COUNT_MAX, InvalidField, within};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::rate::{RateOverride, saturate};
use crate::model::time::Instant;
use crate::state::Pool;
use alloc::format;

impl Pool {
    /// `large_count` replaces the override's own count (S68).
    pub(crate) fn put_override(
        &mut self,
        name: &str,
        sizes: &Override,
        large_count: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let mut sizes = sizes.clone();
        sizes.count = large_count.map(|_| 0).or(sizes.count);
        sizes.check(name).map_err(Refusal::Invalid)?;
        self.check_window_id(name)?;
        self.check_override_length(name, &sizes)?;
        if let Some(count) = large_count {
            within("count", count, 0, COUNT_MAX).map_err(Refusal::Invalid)?;
            sizes.count = Some(saturate(count));
        }
        if let Some(expires_at) = sizes.expires_at
            && expires_at <= self.now()
        {
            let allowed = format!("a time later than now ({})", self.now());
            let error = InvalidField::new("expires_at", expires_at, allowed);
            return Err(Refusal::Invalid(error));
        }
        let known = self.override_of(name).is_some();
        check_count(known, self.index.overrides.len(), OVERRIDES_MAX)?;
        let scope = self.scope_of(name);
        self.change_override(scope, Some(sizes), large_count);
        Ok(Outcome::Done)
    }

    /// Succeeds even if there is no override.
    pub(crate) fn delete_override(&mut self, name: &str) -> Outcome {
        let scope = self.index.scope_names.get(name).copied();
        if let Some(scope) = scope.filter(|_| self.override_of(name).is_some()) {
            self.change_override(scope, None, None);
            self.drop_unused_scope(scope);
        }
        Outcome::Done
    }

    /// Discards the scope's window, if it has one, and all windows of its quota (S32, S78).
    pub(crate) fn reset(&mut self, name: &str) -> Result<Outcome, Refusal> {
        check_scope_name("id", name).map_err(Refusal::Invalid)?;
        self.check_window_id(name)?;
        if let Some(scope) = self.index.scope_names.get(name).copied() {
            for bucket in self.quota_buckets(scope) {
                self.reset_scope(bucket);
            }
            self.reset_scope(scope);
        }
        Ok(Outcome::Done)
    }

    /// Discards all windows, including those that an override keeps alive (S32).
    pub(crate) fn reset_all(&mut self) -> Outcome {
        let open: alloc::vec::Vec<_> = self
            .scopes
            .iter()
            .filter(|(_, scope)| scope.window.is_some())
            .map(|(number, _)| *number)
            .collect();
        for scope in open {
            self.reset_scope(scope);
        }
        Outcome::Done
    }

    fn reset_scope(&mut self, scope: ScopeNumber) {
        let (now, row) = (self.now(), self.scopes.get(&scope));
        let was_open = row.is_some_and(|row| self.live_window(scope, row, now).is_some());
        self.close_window(scope);
        self.touch_window(scope);
        self.refresh_rate(scope);
        if was_open {
            self.wake_rate_waiters(scope);
        }
        self.drop_unused_scope(scope);
    }

    /// Removes expired overrides (S36).
    pub(crate) fn end_overrides(&mut self) {
        let now: Instant = self.now();
        while let Some((at, scope)) = self.index.override_ends.first().copied() {
            if at > now {
                break;
            }
            self.change_override(scope, None, None);
            self.drop_unused_scope(scope);
        }
    }

    /// Sets or removes an override, reconfigures the window and wakes its waiters (S33).
    fn change_override(
        &mut self,
        number: ScopeNumber,
        sizes: Option<Override>,
        large_count: Option<u64>,
    ) {
        let stamp = self.header.stamp;
        let Some(scope) = self.scopes.get(&number) else {
            return;
        };
        let mut window = self.live_window(number, scope, stamp.at);
        if let Some(window) = &mut window {
            let before = self.rate_override(number, scope);
            let after = RateOverride::new(sizes.as_ref(), large_count);
            let stamp = self.stamp_for(&scope.name, after, stamp);
            window.reconfigure(window.settings, before, after, &stamp, &self.history);
        } else {
            self.close_window(number);
        }
        self.large_overrides.remove(&number);
        self.touch_window(number);
        if let Some(count) = large_count {
            self.large_overrides.insert(number, count);
        }
        let ends_at = sizes.as_ref().and_then(|sizes| sizes.expires_at);
        let is_set = sizes.is_some();
        let before = self.scopes.change(&number, |scope| {
            scope.window = window.map(Into::into);
            core::mem::replace(&mut scope.sizes, sizes)
        });
        if let Some(ended_at) = before.flatten().and_then(|sizes| sizes.expires_at) {
            self.index.override_ends.remove(&(ended_at, number));
        }
        if let Some(ends_at) = ends_at {
            self.index.override_ends.insert((ends_at, number));
        }
        if is_set {
            self.index.overrides.insert(number);
        } else {
            self.index.overrides.remove(&number);
        }
        self.refresh_rate(number);
        self.recheck_own_gates(number);
        self.wake_all_waiters(number);
    }
}
