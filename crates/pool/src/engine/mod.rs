//! `ClusterState` and its commands. Every change starts at [`ClusterState::apply`], and is a sequence of calls to the parts.
//!
//! | Module | Job |
//! |---|---|
//! | `apply`, `timers`, `takeover` | One log entry: the advance of time, a new leader, then the commands |
//! | `jobs`, `fleet`, `takes` | The commands that start and end work |
//! | `triggers` | The jobs that the cluster submits by itself |
//! | `admin`, `controls`, `pauses` | An admin's edits, resets, overrides and pauses |
//! | `snapshot`, `restore` | The state as rows |
//! | `views` | Lends the parts to the types of the modules below, which do not know `ClusterState` |
//! | `resolver`, `access`, `audit` | What a submission means, what a key may do, and what an admin changed |
//! | `scopes`, `usage` | Changes windows and queues, and records that |
//! | `quotas`, `ledger` | Named quotas and their spending. Inline limits need neither |
//! | `legacy` | Upgrades the state of a released format |

mod access;
mod admin;
mod apply;
mod audit;
pub(super) mod context;
mod controls;
mod fleet;
mod invariants;
mod jobs;
pub(super) mod ledger;
mod legacy;
mod pauses;
pub(super) mod quotas;
mod rate_checks;
pub(super) mod resolver;
pub(super) mod restore;
mod scopes;
pub(super) mod snapshot;
mod takeover;
mod takes;
mod time_change;
mod timers;
mod triggers;
mod usage;
mod views;

use crate::collections::digest::hash_of;
use crate::collections::violations::Required;
use crate::engine::snapshot::WalkState;
use crate::model::format::{FORMAT_FIRST, Features};
use crate::model::time::Instant;
use crate::parts::access::Access;
use crate::parts::definitions::Definitions;
use crate::parts::fleet::Fleet;
use crate::parts::jobs::Jobs;
use crate::parts::ledger::Ledger;
use crate::parts::receipts::Receipts;
use crate::parts::triggers::Triggers;
use crate::parts::usage::Usage;
use crate::parts::waiters::Waiters;
use crate::parts::windows::Windows;
use crate::schema::header::Header;
use crate::schema::rows::RowKind;
use crate::schema::tables::Tables;
use alloc::boxed::Box;

/// The replicated state machine, which holds all pools of a cluster.
#[derive(Debug, Default)]
pub struct ClusterState {
    pub(crate) header: Header,
    pub(crate) jobs: Jobs,
    pub(crate) waiters: Waiters,
    // Boxed, because futures hold a `ClusterState` by value.
    pub(crate) access: Box<Access>,
    pub(crate) definitions: Box<Definitions>,
    pub(crate) fleet: Box<Fleet>,
    pub(crate) usage: Box<Usage>,
    pub(crate) windows: Box<Windows>,
    pub(crate) receipts: Box<Receipts>,
    pub(crate) ledger: Box<Ledger>,
    pub(crate) triggers: Box<Triggers>,
    walk: Option<WalkState>,
    records_rate_checks: bool,
    /// Set on the partial copy of a dry run, whose counts include jobs that it lacks.
    pub(crate) is_partial: bool,
}

impl ClusterState {
    /// Creates an empty state.
    #[must_use]
    pub fn new() -> ClusterState {
        let mut state = ClusterState::default();
        state.header.format = FORMAT_FIRST;
        state
    }

    /// The rules of the state's format.
    #[must_use]
    pub fn features(&self) -> Features {
        self.header.features()
    }

    /// A checksum that is equal on all replicas that applied the same entries (S37).
    #[must_use]
    pub fn digest(&self) -> u64 {
        let digests = self.parts().map(Tables::digest);
        digests
            .into_iter()
            .fold(hash_of(&self.header), u64::wrapping_add)
    }

    /// Stops recording, so that a benchmark can measure its cost. A replica would diverge.
    pub fn skip_usage_history(&mut self) {
        self.usage.is_disabled = true;
    }

    pub(super) fn now(&self) -> Instant {
        self.header.now()
    }

    fn parts(&self) -> [&dyn Tables; 10] {
        [
            &self.jobs,
            &*self.receipts,
            &*self.windows,
            &self.waiters,
            &*self.usage,
            &*self.ledger,
            &*self.fleet,
            &*self.definitions,
            &*self.access,
            &*self.triggers,
        ]
    }

    fn parts_mut(&mut self) -> [&mut dyn Tables; 10] {
        [
            &mut self.jobs,
            &mut *self.receipts,
            &mut *self.windows,
            &mut self.waiters,
            &mut *self.usage,
            &mut *self.ledger,
            &mut *self.fleet,
            &mut *self.definitions,
            &mut *self.access,
            &mut *self.triggers,
        ]
    }

    fn part_with(&mut self, kind: RowKind) -> Option<&mut dyn Tables> {
        self.parts_mut()
            .into_iter()
            .find(|part| part.stores(kind))
            .required()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_row_belongs_to_one_part() {
        let state = ClusterState::new();
        for kind in RowKind::ALL {
            let owners = state.parts().into_iter().filter(|part| part.stores(*kind));
            assert_eq!(owners.count(), 1, "{kind:?}");
        }
    }
}
