//! Starts, extends, clears and sweeps backoffs (S66).

use crate::engine::context::SWEPT_PER_ENTRY_MAX;
use crate::engine::definitions::check_count;
use crate::model::id::check_scope_name;
use crate::model::job::ScopeNumber;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota::{BACKOFFS_MAX, check_backoff};
use crate::model::time::Instant;
use crate::state::Pool;
use alloc::sync::Arc;

impl Pool {
    /// The id of the API key that set the end of a backoff (S106).
    #[must_use]
    pub fn backoff_key(&self, name: &str) -> Option<&str> {
        let scope = self.index.scope_names.get(name)?;
        self.backoff_keys.get(scope).map(|key| &**key)
    }

    pub(super) fn back_off(
        &mut self,
        name: &str,
        for_s: u64,
        key: Option<&Arc<str>>,
    ) -> Result<Outcome, Refusal> {
        check_backoff(name, for_s).map_err(Refusal::Invalid)?;
        self.check_window_id(name)?;
        let scope = self.index.scope_names.get(name);
        let is_known = scope.is_some_and(|scope| self.backoffs.get(scope).is_some());
        check_count(is_known, self.backoffs.len(), BACKOFFS_MAX)?;
        let for_s = self
            .backoff_max_s_of(key)
            .map_or(for_s, |max| for_s.min(max));
        self.extend_backoff(name, self.now().plus_s(for_s), key.cloned());
        Ok(Outcome::Done)
    }

    pub(super) fn backoff_max_s_of(&self, key: Option<&Arc<str>>) -> Option<u64> {
        self.key_restrictions.get(key?)?.backoff_max_s
    }

    pub(super) fn extend_backoff(&mut self, name: &str, until: Instant, key: Option<Arc<str>>) {
        let scope = self.scope_of(name);
        let before = self.backoffs.get(&scope).copied();
        if before.is_some_and(|before| before >= until) {
            return;
        }
        if let Some(before) = before {
            self.index.backoff_ends.remove(&(before, scope));
        }
        self.backoffs.insert(scope, until);
        self.backoff_keys.remove(&scope);
        if let Some(key) = key {
            self.backoff_keys.insert(scope, key);
        }
        self.index_backoff(scope, until);
        self.refresh_rate(scope);
        self.recheck_own_gates(scope);
    }

    pub(super) fn index_backoff(&mut self, scope: ScopeNumber, until: Instant) {
        self.index.backoff_ends.insert((until, scope));
        let name = self.scopes.get(&scope).map(|it| (it.name.clone(), scope));
        self.index.backoff_names.extend(name);
    }

    pub(super) fn clear_backoff(&mut self, name: &str) -> Result<Outcome, Refusal> {
        check_scope_name("id", name).map_err(Refusal::Invalid)?;
        if let Some(scope) = self.index.scope_names.get(name).copied() {
            self.remove_backoff(scope);
        }
        Ok(Outcome::Done)
    }

    /// Removes a bounded number of ended backoffs. Their waiters have deadlines of their own.
    pub(super) fn sweep_backoffs(&mut self) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            match self.index.backoff_ends.first().copied() {
                Some((until, scope)) if until <= self.now() => self.remove_backoff(scope),
                _ => break,
            }
        }
    }

    pub(super) fn remove_backoff(&mut self, scope: ScopeNumber) {
        if let Some(until) = self.backoffs.remove(&scope) {
            self.index.backoff_ends.remove(&(until, scope));
            self.backoff_keys.remove(&scope);
            if let Some(row) = self.scopes.get(&scope) {
                self.index.backoff_names.remove(&row.name);
            }
            self.refresh_rate(scope);
            self.drop_unused_scope(scope);
        }
    }
}
