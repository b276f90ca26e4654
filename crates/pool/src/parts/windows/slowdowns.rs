//! Stores each quota's slowdown by its pool (S157).

use super::Windows;
use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::slowdown::Slowdown;
use crate::model::time::Instant;

impl Windows {
    pub(crate) fn slowdown(&self, pool: ScopeNumber) -> Option<&Slowdown> {
        self.tables.slowdowns.get(&pool)
    }

    /// Changes the slowdown or a new one, and keeps it while it matters.
    pub(crate) fn change_slowdown<R>(
        &mut self,
        pool: ScopeNumber,
        now: Instant,
        change: impl FnOnce(&mut Slowdown) -> R,
    ) -> R {
        let mut slowdown = self.tables.slowdowns.remove(&pool).unwrap_or_default();
        slowdown.retain_recent(now);
        let was_stopped = slowdown.is_stopped(now);
        let result = change(&mut slowdown);
        if slowdown.is_stopped(now) && !was_stopped {
            self.changes.push(Change::RateClosed(pool));
        }
        self.changes.push(Change::Rate(pool));
        if slowdown.retain_recent(now) {
            self.tables.slowdowns.insert(pool, slowdown);
        }
        result
    }

    pub(crate) fn remove_slowdown(&mut self, pool: ScopeNumber) {
        if self.tables.slowdowns.remove(&pool).is_some() {
            self.changes.push(Change::Rate(pool));
        }
    }

    /// Call this after the reserve changes, because the next start at a priority of 0 or more
    /// depends on it.
    pub(crate) fn recheck_slowdown(&mut self, pool: ScopeNumber) {
        if self.slowdown(pool).is_some() {
            self.changes.push(Change::Rate(pool));
        }
    }
}
