//! Turns what commands do into facts for the usage history and the ledger's counters (S102–S104).
//!
//! No decision reads what is recorded here.

mod activity;
mod denials;
mod event_results;
mod legacy;
mod samples;

use crate::engine::ledger::Books;
use crate::engine::scopes::Gauges;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::gates::Gates;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::usage::Usage;
use crate::parts::waiters::{Waiters, WaitersView};
use crate::parts::windows::Windows;
use crate::schema::header::Header;

pub(super) struct Recorder<'a> {
    pub(super) usage: &'a mut Usage,
    /// For the waits, failures and denials in a quota's reports.
    pub(super) ledger: &'a mut Ledger,
    pub(super) header: &'a Header,
    pub(super) definitions: &'a Definitions,
    pub(super) fleet: &'a Fleet,
    pub(super) jobs: &'a Jobs,
    pub(super) waiters: &'a Waiters,
    pub(super) windows: &'a Windows,
}

impl Recorder<'_> {
    fn gauges(&mut self) -> Gauges<'_> {
        Gauges {
            usage: self.usage,
            header: self.header,
            definitions: self.definitions,
            windows: self.windows,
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

    fn waiters_view(&self) -> WaitersView<'_> {
        WaitersView {
            waiters: self.waiters,
            gates: self.gates(),
        }
    }

    fn records_history(&self) -> bool {
        self.usage.is_recorded(self.header.features())
    }

    fn now(&self) -> Instant {
        self.header.now()
    }
}
