//! The header of the state, and the rows that hold a definition with its revision.

use crate::model::command::Term;
use crate::model::definitions::{Category, Event, Settings};
use crate::model::format::Features;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::Quota;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_revision;
use crate::model::stats::Stats;
use crate::model::time::{Instant, Stamp};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The cluster-wide values of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The format version of the state and its rules. Starts at 1 and never decreases.
    pub format: u32,
    /// The current leader term (S39).
    pub term: Term,
    /// The number of takeovers.
    pub takeovers: u64,
    /// The latest timestamp.
    pub stamp: Stamp,
    /// The sequence counters.
    pub last: LastNumbers,
    /// The last pick of `round_robin` for submissions without an event (S18).
    pub last_pick: Option<Arc<str>>,
    /// Unfinished jobs.
    pub unfinished: u64,
    /// The settings.
    pub settings: Settings,
    /// Counts the edits of the settings.
    pub settings_revision: u64,
    /// The counters.
    pub stats: Stats,
}

/// The last number allocated in each sequence. Numbers are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after their tables")]
pub struct LastNumbers {
    pub job: u64,
    pub spec: u64,
    pub scope: u64,
    pub worker: u32,
    pub window: u64,
    pub kind: u64,
    pub audit: u64,
    /// The highest revision of any deleted definition. New definitions start above it, so a stale
    /// conditional update cannot match a recreated one.
    pub deleted_revision: u64,
}

/// A row of the event table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEvent {
    /// The definition.
    pub event: Event,
    /// Increases with each update.
    pub revision: u64,
    /// The last pick of `round_robin` (S18).
    pub last_pick: Option<Arc<str>>,
}

/// A row of the category table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCategory {
    /// The definition.
    pub category: Category,
    /// Increases with each update.
    pub revision: u64,
}

/// A row of the quota table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredQuota {
    /// The definition.
    pub quota: Quota,
    /// Increases with each update.
    pub revision: u64,
    /// The scope and window ID of each rate.
    pub(crate) windows: Vec<(ScopeNumber, Box<str>)>,
}

impl StoredQuota {
    /// The quota's pool and the scopes of its rates.
    pub(crate) fn scopes(&self, pool: ScopeNumber) -> impl Iterator<Item = ScopeNumber> {
        let buckets = self.windows.iter().skip(1).map(|(scope, _)| *scope);
        core::iter::once(pool).chain(buckets)
    }
}

impl Header {
    /// The time of the latest entry.
    pub(crate) fn now(&self) -> Instant {
        self.stamp.at
    }

    pub(crate) fn features(&self) -> Features {
        Features::of(self.format)
    }

    /// Checks the precondition and returns the new revision. `before` is `None` on creation.
    pub(crate) fn next_revision(
        &self,
        before: Option<u64>,
        if_revision: Option<u64>,
    ) -> Result<u64, Refusal> {
        check_revision(if_revision, before.unwrap_or(0))?;
        Ok(before.unwrap_or(self.last.deleted_revision) + 1)
    }

    /// Ensures that a recreated definition starts above the deleted revision.
    pub(crate) fn retire_revision(&mut self, revision: u64) {
        let last = &mut self.last.deleted_revision;
        *last = revision.max(*last);
    }
}
