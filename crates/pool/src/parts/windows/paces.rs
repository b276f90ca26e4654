//! Stores the paces of quotas' shared rates (S134, S135). A row lasts until its rate is edited or reset.

use super::Windows;
use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::pace::Pace;
use crate::model::rate::Rate;
use crate::model::time::Instant;

impl Windows {
    /// The pace of a rate, while it has an effect.
    pub(crate) fn pace(&self, scope: ScopeNumber, at: Instant) -> Option<&Pace> {
        self.tables
            .paces
            .get(&scope)
            .filter(|pace| at < pace.until())
    }

    /// `change` also gets the rate under its override.
    pub(crate) fn change_pace(
        &mut self,
        scope: ScopeNumber,
        declared: Rate,
        now: Instant,
        change: impl FnOnce(&mut Pace, &Rate),
    ) {
        let rate = declared.under(self.rate_override_at(scope));
        let mut pace = self.tables.paces.get(&scope).copied().unwrap_or_default();
        pace.vendor.advance(&declared, now);
        if pace.until() <= now {
            pace.spent_until = Instant::EPOCH;
            pace.restart(&rate, now);
        }
        change(&mut pace, &rate);
        self.tables.paces.insert(scope, pace);
        self.changes.push(Change::Rate(scope));
    }

    /// Whether the rate is paced only because of a backlog of negative priority.
    pub(crate) fn is_batch_pace(&self, scope: ScopeNumber) -> bool {
        self.tables.batch_paces.get(&scope).is_some()
    }

    pub(crate) fn set_batch_pace(&mut self, scope: ScopeNumber, is_for_batch: bool) {
        if is_for_batch {
            self.tables.batch_paces.insert(scope, ());
        } else {
            self.tables.batch_paces.remove(&scope);
        }
    }

    /// Returns the pace, and whether it applied only to negative priorities.
    pub(crate) fn remove_pace(&mut self, scope: ScopeNumber) -> Option<(Pace, bool)> {
        self.changes.push(Change::Rate(scope));
        let is_for_batch = self.tables.batch_paces.remove(&scope).is_some();
        Some((self.tables.paces.remove(&scope)?, is_for_batch))
    }

    pub(crate) fn restore_pace(&mut self, scope: ScopeNumber, (pace, is_for_batch): (Pace, bool)) {
        self.tables.paces.insert(scope, pace);
        self.set_batch_pace(scope, is_for_batch);
    }
}
