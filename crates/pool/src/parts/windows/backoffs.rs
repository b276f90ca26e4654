//! Backoffs, which block a scope until a time, usually because the vendor refused a call (S66).

use crate::collections::violations::Required;
use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::quota::BACKOFFS_MAX;
use crate::model::time::Instant;
use crate::parts::windows::Windows;
use alloc::sync::Arc;
use core::ops::Bound;

impl Windows {
    /// The end of a scope's backoff, if that is after `at` (S66).
    pub(crate) fn backoff_of(&self, number: ScopeNumber, at: Instant) -> Option<Instant> {
        let until = self.tables.backoffs.get(&number).copied();
        until.filter(|until| *until > at)
    }

    /// The id of the API key that set the end of a backoff.
    pub(crate) fn backoff_sender(&self, scope: ScopeNumber) -> Option<&Arc<str>> {
        self.tables.backoff_keys.get(&scope)
    }

    /// The backoffs that last beyond `at` and have a greater name, in name order.
    pub(crate) fn backoffs_after(
        &self,
        name: &str,
        at: Instant,
    ) -> impl Iterator<Item = (&str, Instant)> + use<'_> {
        let names = self
            .backoff_names
            .range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        names.filter_map(move |(name, number)| Some((&**name, self.backoff_of(*number, at)?)))
    }

    /// Checks the limit on the number of backoffs, unless this scope has one to extend.
    pub(crate) fn check_backoff_room(&self, name: &str) -> Result<(), Refusal> {
        check_count(
            self.backoff_names.get(name).is_some(),
            self.tables.backoffs.len(),
            BACKOFFS_MAX,
        )
    }

    /// Starts or lengthens a backoff, but never shortens one.
    pub(crate) fn extend_backoff(
        &mut self,
        scope: ScopeNumber,
        until: Instant,
        key: Option<Arc<str>>,
    ) {
        let before = self.tables.backoffs.get(&scope).copied();
        if before.is_some_and(|before| before >= until) {
            return;
        }
        self.tables.backoffs.insert(scope, until);
        self.tables.backoff_keys.remove(&scope);
        if let Some(key) = key {
            self.tables.backoff_keys.insert(scope, key);
        }
        self.backoff_ends.reschedule(scope, before, Some(until));
        let name = self
            .scope(scope)
            .required()
            .map(|row| (row.name.clone(), scope));
        self.backoff_names.extend(name);
        self.changes
            .extend([Change::Rate(scope), Change::RateClosed(scope)]);
    }

    /// The scope of a backoff that has ended but still has its row.
    pub(crate) fn ended_backoff(&self, now: Instant) -> Option<ScopeNumber> {
        self.backoff_ends.first_due(now)
    }

    /// Returns whether there was one.
    pub(crate) fn remove_backoff(&mut self, scope: ScopeNumber) -> bool {
        let Some(until) = self.tables.backoffs.remove(&scope) else {
            return false;
        };
        self.changes.push(Change::BackoffEnded(scope));
        self.backoff_ends.remove(&(until, scope));
        self.mark_for_packing_at(scope);
        self.tables.backoff_keys.remove(&scope);
        if let Some(row) = self.tables.scopes.get(&scope).required() {
            self.backoff_names.remove(&row.name);
        }
        true
    }
}
