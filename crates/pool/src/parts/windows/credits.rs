//! What credits add to the capacity of a budget until its period ends (S151). The ledger has the
//! credits themselves. Like an override, a credit keeps its tenant's windows in scopes.

use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::time::Instant;
use crate::parts::windows::Windows;

impl Windows {
    pub(crate) fn credit_at(&self, scope: ScopeNumber) -> Option<(u64, Instant)> {
        let credits = &self.tables.credits;
        (credits.len() > 0).then(|| credits.get(&scope).copied())?
    }

    /// Sets or removes the amount and its end.
    pub(crate) fn set_credit(&mut self, scope: ScopeNumber, credit: Option<(u64, Instant)>) {
        let old = self.tables.credits.remove(&scope);
        let [before, after] = [old, credit].map(|it| it.map(|(_, until)| until));
        self.credit_ends.reschedule(scope, before, after);
        if let Some(credit) = credit {
            self.tables.credits.insert(scope, credit);
        }
        self.changes.push(Change::Rate(scope));
        self.mark_for_packing_at(scope);
    }

    pub(crate) fn next_credit_end(&self) -> Option<Instant> {
        self.credit_ends.next_deadline()
    }

    pub(crate) fn ended_credit(&self, now: Instant) -> Option<ScopeNumber> {
        self.credit_ends.first_due(now)
    }
}
