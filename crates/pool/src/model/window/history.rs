//! The history of all sliding windows: the units charged, by window number and time.

use crate::collections::paged::PagedMap;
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
    /// The number of runs of each window that has any.
    lengths: PagedMap<u64>,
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
            if self.runs.remove(&key).is_some() {
                count_run(&mut self.lengths, window, -1);
            }
        } else if self.runs.change(&key, |units| *units = stored).is_none() {
            self.runs.insert(key, stored);
            count_run(&mut self.lengths, window, 1);
        }
    }

    pub(crate) fn len_of(&self, window: u64) -> u64 {
        self.lengths.get(window).copied().unwrap_or(0)
    }

    pub(crate) fn rebuild_index(&mut self) {
        for ((window, _), _) in self.runs.iter() {
            count_run(&mut self.lengths, *window, 1);
        }
    }

    pub(crate) fn copy_of(&self, windows: impl Iterator<Item = u64>) -> History {
        let mut copy = History::default();
        for window in windows {
            for (key, stored) in self.runs.range((window, Instant::EPOCH)..=(window, END)) {
                copy.set(window, key.1, self.units(*key, *stored));
            }
        }
        copy
    }
}

fn count_run(lengths: &mut PagedMap<u64>, window: u64, by: i64) {
    match lengths.get(window).unwrap_or(&0).saturating_add_signed(by) {
        0 => lengths.remove(window),
        length => lengths.insert(window, length),
    };
}
