//! Stores, deletes and resets quotas, and moves tenants between plans.
//!
//! | File | Job |
//! |---|---|
//! | `change` | [`QuotaEdit`]: what an edit changes, and whether it is allowed |
//! | `steps` | Carries out an edit, in the order that its types enforce |
//! | `windows`, `overrides`, `paces` | What follows a rate through an edit |
//! | `calendars` | The period boundaries that the leader supplies |
//! | `plans`, `resets`, `deletion` | The other commands that change a quota |
//! | `preparation` | Spreads the cost of an edit over several entries |
//! | `legacy` | What edits do on formats 3 and 4 |

mod calendars;
mod change;
mod deletion;
pub(in crate::engine) mod legacy;
mod overrides;
mod paces;
mod plans;
mod preparation;
mod resets;
mod steps;
mod windows;

use crate::engine::ledger::Bookkeeper;
use crate::engine::scopes::{Gauges, Scopes};
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::gates::Gates;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::usage::Usage;
use crate::parts::waiters::{Scheduler, Waiters};
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(crate) use change::QuotaEdit;
pub(crate) use preparation::preparation_for;

/// Changes the definition of a quota, and all that refers to its rates. It changes no job.
pub(in crate::engine) struct QuotaEditor<'a> {
    pub(in crate::engine) definitions: &'a mut Definitions,
    pub(in crate::engine) header: &'a mut Header,
    pub(in crate::engine) windows: &'a mut Windows,
    pub(in crate::engine) waiters: &'a mut Waiters,
    pub(in crate::engine) fleet: &'a mut Fleet,
    pub(in crate::engine) usage: &'a mut Usage,
    pub(in crate::engine) ledger: &'a mut Ledger,
    pub(in crate::engine) jobs: &'a Jobs,
}

impl QuotaEditor<'_> {
    fn bookkeeper(&mut self) -> Bookkeeper<'_> {
        Bookkeeper {
            ledger: self.ledger,
            header: self.header,
            windows: self.windows,
            waiters: self.waiters,
            fleet: self.fleet,
            usage: self.usage,
            definitions: self.definitions,
            jobs: self.jobs,
        }
    }

    fn scopes(&mut self) -> Scopes<'_> {
        self.bookkeeper().into_scopes()
    }

    fn scheduler(&mut self) -> Scheduler<'_> {
        self.scopes().into_scheduler()
    }

    fn gauges(&mut self) -> Gauges<'_> {
        self.scopes().into_gauges()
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
