//! Changes pools and buckets, the *scopes*: their windows, queues, overrides and backoffs.
//!
//! The Windows part only stores a change. [`Scopes`] also tells the scheduler and the usage history.
//! It changes no job, definition or ledger entry.
//!
//! | File | Job |
//! |---|---|
//! | `charges` | Charges, refunds and resets a window |
//! | `queues` | Moves jobs in and out of queues |
//! | `overrides`, `backoffs` | What an admin or a vendor imposes on a scope |
//! | `expiry` | Removes what has ended |
//! | `gauges` | Marks the scopes that the usage history must sample |
//! | `rates`, `tenants` | Only for quotas: their rates, and where a tenant's counts are kept |

mod backoffs;
mod charges;
mod expiry;
mod gauges;
mod overrides;
mod queues;
mod rates;
mod tenants;

use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::gates::Gates;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::usage::Usage;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(super) use backoffs::BackoffSender;
pub(super) use gauges::Gauges;
pub(super) use overrides::checked_override;

pub(crate) struct Scopes<'a> {
    pub(super) header: &'a mut Header,
    pub(super) windows: &'a mut Windows,
    pub(super) waiters: &'a mut Waiters,
    /// For the scheduler, which reserves workers.
    pub(super) fleet: &'a mut Fleet,
    pub(super) usage: &'a mut Usage,
    pub(super) definitions: &'a Definitions,
    pub(super) jobs: &'a Jobs,
    pub(super) ledger: &'a Ledger,
}

impl<'a> Scopes<'a> {
    pub(super) fn into_scheduler(self) -> Scheduler<'a> {
        Scheduler {
            waiters: self.waiters,
            windows: self.windows,
            fleet: self.fleet,
            header: self.header,
            definitions: self.definitions,
            jobs: self.jobs,
            ledger: self.ledger,
        }
    }

    pub(super) fn into_gauges(self) -> Gauges<'a> {
        Gauges {
            usage: self.usage,
            header: self.header,
            definitions: self.definitions,
            windows: self.windows,
        }
    }

    fn reborrow(&mut self) -> Scopes<'_> {
        Scopes {
            header: self.header,
            windows: self.windows,
            waiters: self.waiters,
            fleet: self.fleet,
            usage: self.usage,
            ..*self
        }
    }

    fn scheduler(&mut self) -> Scheduler<'_> {
        self.reborrow().into_scheduler()
    }

    fn gauges(&mut self) -> Gauges<'_> {
        self.reborrow().into_gauges()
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

    fn waiters_view(&self) -> WaitersView<'_> {
        WaitersView {
            waiters: self.waiters,
            gates: self.gates(),
        }
    }

    fn now(&self) -> Instant {
        self.header.now()
    }
}
