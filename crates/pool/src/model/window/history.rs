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
    /// An index of `runs` by window. Most reads need only the oldest or newest run, so they skip the B-tree.
    spans: PagedMap<Span>,
}

/// The number of a window's runs, and the times of the first and last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    len: u64,
    oldest: Instant,
    newest: Instant,
}

impl History {
    fn units(&self, key: (u64, Instant), stored: u32) -> u64 {
        let large = (stored == LARGE).then(|| self.large_runs.get(&key).copied());
        large.flatten().unwrap_or(stored.into())
    }

    fn span(&self, window: u64) -> Option<&Span> {
        debug_assert_eq!(self.spans.len() == 0, self.runs.len() == 0, "no index yet");
        self.spans.get(window)
    }

    pub(crate) fn oldest(&self, window: u64) -> Option<Instant> {
        self.span(window).map(|span| span.oldest)
    }

    pub(crate) fn newest(&self, window: u64) -> Option<Instant> {
        self.span(window).map(|span| span.newest)
    }

    /// The runs later than `after`, up to and including `until`.
    pub(crate) fn between(
        &self,
        window: u64,
        after: Instant,
        until: Instant,
    ) -> impl DoubleEndedIterator<Item = (Instant, u64)> {
        let overlaps = |span: &&Span| after < until && after < span.newest && span.oldest <= until;
        let range = (Excluded((window, after)), Included((window, until)));
        let runs = self.span(window).filter(overlaps);
        let runs = runs.map(|_| self.runs.range(range)).into_iter().flatten();
        runs.map(|(key, stored)| (key.1, self.units(*key, *stored)))
    }

    /// The window's first run at or after `from`.
    pub(crate) fn first_from(&self, window: u64, from: Instant) -> Option<(Instant, u64)> {
        self.newest(window).filter(|newest| *newest >= from)?;
        let (key, stored) = self.runs.range((window, from)..).next()?;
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
                self.unindex_run(window, at);
            }
        } else if self.runs.change(&key, |units| *units = stored).is_none() {
            self.runs.insert(key, stored);
            index_run(&mut self.spans, window, at);
        }
    }

    /// Updates the window's span. Call it after removing the run from `runs`.
    fn unindex_run(&mut self, window: u64, at: Instant) {
        let Some(span) = self.spans.get_mut(window).filter(|span| span.len > 1) else {
            self.spans.remove(window);
            return;
        };
        span.len -= 1;
        let time = |((_, at), _): (&(u64, Instant), _)| *at;
        if at == span.oldest {
            span.oldest = self.runs.range((window, at)..).next().map_or(at, time);
        } else if at == span.newest {
            span.newest = self.runs.range(..(window, at)).next_back().map_or(at, time);
        }
    }

    pub(crate) fn len_of(&self, window: u64) -> u64 {
        self.span(window).map_or(0, |span| span.len)
    }

    pub(crate) fn rebuild_index(&mut self) {
        for ((window, at), _) in self.runs.iter() {
            index_run(&mut self.spans, *window, *at);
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

fn index_run(spans: &mut PagedMap<Span>, window: u64, at: Instant) {
    if let Some(span) = spans.get_mut(window) {
        span.len += 1;
        (span.oldest, span.newest) = (span.oldest.min(at), span.newest.max(at));
    } else {
        let span = Span {
            len: 1,
            oldest: at,
            newest: at,
        };
        spans.insert(window, span);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::digest::hash_of;
    use alloc::collections::BTreeMap;
    use alloc::vec::Vec;

    #[test]
    fn reads_match_a_scan_of_all_runs() {
        let (mut history, mut all) = (History::default(), BTreeMap::new());
        for step in 0..5_000_u64 {
            let random = |salt: u8, below: u64| hash_of(&(step, salt)) % below;
            let time = |salt| Instant::from_us(random(salt, 6).cast_signed());
            let (window, at, units) = (random(0, 3), time(1), random(2, 2) * step);
            history.set(window, at, units);
            all.insert((window, at), units);

            let runs = all.iter().filter(|(key, it)| key.0 == window && **it > 0);
            let runs = Vec::from_iter(runs.map(|(key, units)| (key.1, *units)));
            assert_eq!(history.len_of(window), runs.len() as u64);
            assert_eq!(history.oldest(window), runs.first().map(|run| run.0));
            assert_eq!(history.newest(window), runs.last().map(|run| run.0));
            let (after, until) = (time(3), time(4));
            let first = runs.iter().copied().find(|run| run.0 >= after);
            assert_eq!(history.first_from(window, after), first);
            let between = runs.into_iter().filter(|it| after < it.0 && it.0 <= until);
            assert!(history.between(window, after, until).eq(between));
        }
    }
}
