//! The history of all sliding windows: the units charged, by window number and time.

use crate::collections::table::Table;
use crate::model::time::Instant;
use core::ops::Bound::{Excluded, Included};

/// The last instant.
pub(crate) const END: Instant = Instant::from_us(i64::MAX);

/// A row of [`History::runs`] with this value has its units in [`History::large_runs`].
const LARGE: u32 = u32::MAX;

/// Charges with the same time share one row, called a run.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) runs: Table<(u64, Instant), u32>,
    /// Since format 2.
    pub(crate) large_runs: Table<(u64, Instant), u64>,
}

impl History {
    fn units(&self, key: (u64, Instant), stored: u32) -> u64 {
        let large = (stored == LARGE).then(|| self.large_runs.get(&key).copied());
        large.flatten().unwrap_or(stored.into())
    }

    /// The runs later than `after`, up to and including `until`.
    pub(crate) fn between(
        &self,
        window: u64,
        after: Instant,
        until: Instant,
    ) -> impl DoubleEndedIterator<Item = (Instant, u64)> {
        // An inverted range would panic.
        let range = (
            Excluded((window, after)),
            Included((window, until.max(after))),
        );
        let runs = self.runs.range(range);
        runs.map(|(key, stored)| (key.1, self.units(*key, *stored)))
    }

    /// The window's first run at or after `from`.
    pub(crate) fn first_from(&self, window: u64, from: Instant) -> Option<(Instant, u64)> {
        let (key, stored) = self.runs.range((window, from)..=(window, END)).next()?;
        Some((key.1, self.units(*key, *stored)))
    }

    /// Sets the units of a run. 0 removes it.
    pub(crate) fn set(&mut self, window: u64, at: Instant, units: u64) {
        let key = (window, at);
        let stored = u32::try_from(units).unwrap_or(LARGE);
        if stored == LARGE {
            self.large_runs.insert(key, units);
        } else if self.large_runs.len() > 0 {
            self.large_runs.remove(&key);
        }
        if units == 0 {
            self.runs.remove(&key);
        } else if self.runs.change(&key, |it| *it = stored).is_none() {
            self.runs.insert(key, stored);
        }
    }
}
