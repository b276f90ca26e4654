//! What a named quota adds to the life of a job (S78–S86, S90).
//!
//! A quota is a pool whose limits come from its row instead of its jobs, so an edit reaches queued jobs
//! without touching them. Its rates are ordinary windows, and its ancestors are further gates.
//!
//! The core calls [`JobQuotas`] once at each step of a job's life. For a job with only inline limits, those
//! calls do nothing, except to settle a reported cost and to lend slots.
//!
//! | File | Job |
//! |---|---|
//! | `charges` | Charges a start, and refunds it |
//! | `settlement`, `usage_ids` | Replaces estimates with actual costs |
//! | `loans`, `deadlocks` | Lends slots to nested permits |
//! | `slowdowns` | Follows a vendor's responses. `legacy` does so for format 4 |
//! | `checks`, `confinement` | Reads, as [`QuotaView`], what a request may use |
//! | `edit` | Changes a quota |

mod charges;
mod checks;
mod confinement;
mod deadlocks;
pub(crate) mod edit;
mod legacy;
mod limit_overrides;
mod loans;
mod settlement;
mod slowdowns;
pub(super) mod usage_ids;

use crate::engine::ledger::Bookkeeper;
use crate::engine::scopes::Scopes;
use crate::engine::usage::Recorder;
use crate::model::time::Instant;
use crate::parts::access::Access;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::gates::Gates;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::usage::Usage;
use crate::parts::waiters::{Scheduler, Waiters};
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(super) use limit_overrides::LimitChange;

/// Changes what jobs hold of their quotas. It never starts or ends a job, or changes a definition.
pub(super) struct JobQuotas<'a> {
    /// For loans, and the lines of a job's log.
    pub(super) jobs: &'a mut Jobs,
    pub(super) header: &'a mut Header,
    pub(super) windows: &'a mut Windows,
    pub(super) waiters: &'a mut Waiters,
    pub(super) fleet: &'a mut Fleet,
    pub(super) usage: &'a mut Usage,
    pub(super) ledger: &'a mut Ledger,
    pub(super) definitions: &'a Definitions,
    pub(super) access: &'a Access,
}

/// Answers questions about quotas.
#[derive(Clone, Copy)]
pub(crate) struct QuotaView<'a> {
    pub(crate) gates: Gates<'a>,
}

impl JobQuotas<'_> {
    /// Does the bounded upkeep of the ledger that one entry may do.
    pub(super) fn advance_time(&mut self) {
        self.bookkeeper().maintain();
    }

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

    fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            usage: self.usage,
            ledger: self.ledger,
            header: self.header,
            definitions: self.definitions,
            fleet: self.fleet,
            jobs: self.jobs,
            waiters: self.waiters,
            windows: self.windows,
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

    fn view(&self) -> QuotaView<'_> {
        let gates = self.gates();
        QuotaView { gates }
    }

    fn now(&self) -> Instant {
        self.header.now()
    }
}
