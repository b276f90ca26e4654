//! Keeps the ledger, and keeps the windows of budgets equal to it (S148–S155).
//!
//! A *budget* is a rate with a calendar period. Gates read its window, which caches the ledger's count:
//! a charge or correction changes both by the same amount, and an edit reloads the window.

mod amounts;
mod budgets;
mod charges;
mod credits;
mod deferred;
mod edits;
mod migration;
mod reservations;
mod resets;

use crate::engine::Pool;

pub(crate) use charges::LedgerSettlement;

impl Pool {
    /// The copy for a dry run has no ledger, so there the windows alone count.
    pub(crate) fn keeps_ledger(&self) -> bool {
        self.features().has_ledger() && !self.is_partial
    }

    /// Does the bounded part of the migration or compaction that one log entry may do.
    pub(crate) fn maintain_ledger(&mut self) {
        if !self.keeps_ledger() {
            return;
        }
        self.evict_usage();
        if self.ledger.migration().is_some() {
            return self.continue_migration();
        }
        let definitions = &self.definitions;
        self.ledger
            .compact(self.header.now(), &|quota, tenant| match tenant {
                Some(tenant) => definitions.billing_day(definitions.pool_of_quota(quota)?, tenant),
                None => Some(definitions.report_calendar(quota).1),
            });
    }

    /// Whether the ledger has work that should not wait for the next write.
    pub(crate) fn has_ledger_maintenance(&self) -> bool {
        self.ledger.is_compacting() || self.can_migrate()
    }
}
