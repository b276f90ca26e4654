//! Counts refunded starts, and lists the recent changes of leader (S178, S179).

use crate::model::refund::{LEADER_CHANGES_MAX, LeaderChange, RefundCause};
use crate::parts::usage::Usage;

impl Usage {
    pub(crate) fn refunds(&self, cause: RefundCause) -> u64 {
        self.tables.refunds.get(&cause).copied().unwrap_or(0)
    }

    pub(crate) fn count_refund(&mut self, cause: RefundCause) {
        self.tables.refunds.insert(cause, self.refunds(cause) + 1);
    }

    pub(crate) fn reset_refunds(&mut self) {
        for cause in RefundCause::ALL {
            self.tables.refunds.remove(cause);
        }
    }

    /// By term, oldest first.
    pub(crate) fn leader_changes(&self) -> impl Iterator<Item = (u64, LeaderChange)> {
        let changes = self.tables.leader_changes.iter();
        changes.map(|(term, change)| (*term, *change))
    }

    pub(crate) fn add_leader_change(&mut self, term: u64, change: LeaderChange) {
        let oldest = self.leader_changes().next();
        if let Some((oldest, _)) = oldest
            && self.tables.leader_changes.len() >= LEADER_CHANGES_MAX
        {
            self.tables.leader_changes.remove(&oldest);
        }
        self.tables.leader_changes.insert(term, change);
    }
}
