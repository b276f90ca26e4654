//! Keeps the ledger, and keeps the windows of budgets equal to it (S148–S155).
//!
//! A *budget* is a rate with a calendar period. Gates read only its window, which caches the ledger's
//! count. A correction changes both by the same amount, and an edit reloads the window. An edit drops
//! the windows of idle tenants instead, and each is loaded on its next use.
//!
//! | File | Job |
//! |---|---|
//! | `books` | Writes to the ledger alone |
//! | `amounts` | Turns costs into the ledger's columns |
//! | `charges` | Records starts, refunds and settlements |
//! | `reservations` | Returns what a budget held beyond an estimate |
//! | `budgets` | Makes windows follow the ledger |
//! | `edits`, `adoptions`, `resets`, `credits` | What admins do to budgets |
//! | `legacy` | Moves the usage history of format 4 into the ledger, and has the rules of format 5 |

mod adoptions;
mod amounts;
mod books;
mod budgets;
mod charges;
mod credits;
mod edits;
pub(super) mod legacy;
mod reservations;
mod resets;

use crate::engine::scopes::Scopes;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::gates::Gates;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::usage::Usage;
use crate::parts::waiters::Waiters;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(super) use amounts::{Reported, units_of};
pub(super) use books::Books;
pub(super) use charges::LedgerSettlement;
pub(super) use edits::ReportCalendar;

/// Changes the ledger together with the windows that cache it. It changes no job or definition.
pub(super) struct Bookkeeper<'a> {
    pub(super) ledger: &'a mut Ledger,
    // These five are changed through `Scopes`.
    pub(super) header: &'a mut Header,
    pub(super) windows: &'a mut Windows,
    pub(super) waiters: &'a mut Waiters,
    pub(super) fleet: &'a mut Fleet,
    pub(super) usage: &'a mut Usage,
    pub(super) definitions: &'a Definitions,
    pub(super) jobs: &'a Jobs,
}

impl<'a> Bookkeeper<'a> {
    /// Does the bounded part of the eviction and compaction that one log entry may do.
    pub(super) fn maintain(&mut self) {
        if !self.keeps_ledger() {
            return;
        }
        self.evict_usage_ids();
        if self.ledger.migration().is_some() {
            return legacy::continue_migration(self);
        }
        let definitions = self.definitions;
        self.ledger
            .compact(self.header.now(), &|quota, tenant| match tenant {
                Some(tenant) => definitions.billing_day(definitions.pool_of_quota(quota)?, tenant),
                None => Some(definitions.report_calendar(quota).1),
            });
    }

    pub(super) fn into_scopes(self) -> Scopes<'a> {
        Scopes {
            header: self.header,
            windows: self.windows,
            waiters: self.waiters,
            fleet: self.fleet,
            usage: self.usage,
            definitions: self.definitions,
            jobs: self.jobs,
            ledger: self.ledger,
        }
    }

    fn scopes(&mut self) -> Scopes<'_> {
        Scopes {
            header: self.header,
            windows: self.windows,
            waiters: self.waiters,
            fleet: self.fleet,
            usage: self.usage,
            definitions: self.definitions,
            jobs: self.jobs,
            ledger: self.ledger,
        }
    }

    fn books(&mut self) -> Books<'_> {
        Books {
            ledger: self.ledger,
            header: self.header,
            definitions: self.definitions,
            jobs: self.jobs,
        }
    }

    fn gates(&self) -> Gates<'_> {
        Gates {
            header: self.header,
            definitions: self.definitions,
            fleet: self.fleet,
            jobs: self.jobs,
            ledger: self.ledger,
            windows: self.windows,
        }
    }

    fn keeps_ledger(&self) -> bool {
        self.ledger.is_kept(self.header.features())
    }

    fn now(&self) -> Instant {
        self.header.now()
    }
}

/// Whether the ledger has work that should not wait for the next write.
pub(crate) fn needs_maintenance(gates: Gates<'_>) -> bool {
    gates.ledger.is_compacting() || legacy::can_migrate(gates)
}
