//! Pauses, which block a scope as a backoff does, but which only an admin sets and ends (S183).
//!
//! The pause of `event:ID` also closes the gate of that event, for its jobs in any pool.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Bound;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::change::Change;
use crate::model::id::ScopeId;
use crate::model::job::ScopeNumber;
use crate::model::outcome::Refusal;
use crate::model::pause::{PAUSES_MAX, Pause};
use crate::model::preconditions::check_count;
use crate::model::time::Instant;
use crate::parts::windows::Windows;

#[derive(Debug, Default)]
pub(super) struct PauseIndex {
    names: SortedMap<Box<str>, ScopeNumber>,
    events: SortedMap<Arc<str>, ScopeNumber>,
    ends: SortedSet<(Instant, ScopeNumber)>,
}

impl PauseIndex {
    pub(super) fn insert(&mut self, name: &str, scope: ScopeNumber, pause: &Pause) {
        self.names.insert(name.into(), scope);
        self.events
            .extend(event_of(name).map(|event| (event, scope)));
        self.ends.reschedule(scope, None, pause.until);
    }
}

fn event_of(name: &str) -> Option<Arc<str>> {
    ScopeId::parse(name)?.event().map(Arc::from)
}

impl Windows {
    /// The pause of a scope, if it lasts beyond `at`.
    pub(crate) fn pause_of(&self, scope: ScopeNumber, at: Instant) -> Option<&Pause> {
        let pause = self.has_pauses().then(|| self.tables.pauses.get(&scope))?;
        pause.filter(|pause| pause.end() > at)
    }

    pub(crate) fn has_pauses(&self) -> bool {
        self.tables.pauses.len() > 0
    }

    /// The scope of an event's pause.
    pub(crate) fn paused_event(&self, event: &str) -> Option<ScopeNumber> {
        self.pause_index.events.get(event).copied()
    }

    /// When neither a backoff nor a pause blocks a scope any more, if that is after `at`. It is
    /// [`Instant::FOREVER`] for a pause without an end.
    pub(crate) fn suspended_until(&self, scope: ScopeNumber, at: Instant) -> Option<Instant> {
        let paused = self.pause_of(scope, at).map(Pause::end);
        self.backoff_of(scope, at).max(paused)
    }

    /// The pauses that last beyond `at` and have a greater name, in name order.
    pub(crate) fn pauses_after(
        &self,
        name: &str,
        at: Instant,
    ) -> impl Iterator<Item = (&str, &Pause)> + use<'_> {
        let later = (Bound::Excluded(name), Bound::Unbounded);
        let names = self.pause_index.names.range::<str, _>(later);
        names.filter_map(move |(name, scope)| Some((&**name, self.pause_of(*scope, at)?)))
    }

    pub(crate) fn pause_ends(&self) -> &SortedSet<(Instant, ScopeNumber)> {
        &self.pause_index.ends
    }

    /// Checks the limit on the number of pauses, unless this scope has one to extend.
    pub(crate) fn check_pause_room(&self, name: &str) -> Result<(), Refusal> {
        let exists = self.pause_index.names.get(name).is_some();
        check_count(exists, self.tables.pauses.len(), PAUSES_MAX)
    }

    pub(crate) fn set_pause(&mut self, scope: ScopeNumber, pause: Pause) {
        let Some(row) = self.tables.scopes.get(&scope).required() else {
            return;
        };
        match self.tables.pauses.get(&scope) {
            Some(old) => self.pause_index.ends.reschedule(scope, old.until, None),
            None => self.changes.extend(event_of(&row.name).map(Change::Event)),
        }
        self.pause_index.insert(&row.name, scope, &pause);
        self.tables.pauses.insert(scope, pause);
        self.changes
            .extend([Change::Rate(scope), Change::RateClosed(scope)]);
    }

    /// Returns whether there was one.
    pub(crate) fn remove_pause(&mut self, scope: ScopeNumber) -> bool {
        let Some(pause) = self.tables.pauses.remove(&scope) else {
            return false;
        };
        self.changes.push(Change::BackoffEnded(scope));
        self.pause_index.ends.reschedule(scope, pause.until, None);
        self.mark_for_packing_at(scope);
        if let Some(row) = self.tables.scopes.get(&scope).required() {
            self.pause_index.names.remove(&row.name);
            if let Some(event) = event_of(&row.name) {
                self.pause_index.events.remove(&event);
                self.changes.push(Change::Event(event));
            }
        }
        true
    }
}
