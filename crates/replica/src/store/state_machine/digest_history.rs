//! Recent state digests, for comparison with other nodes (S37).

use std::collections::VecDeque;

/// Well over a second of entries at peak throughput.
const HISTORY_ENTRIES_MAX: usize = 4_096;

/// The state digest after each recently applied entry. Indexes must be recorded consecutively.
#[derive(Debug, Default)]
pub(crate) struct DigestHistory {
    /// Index of the oldest digest.
    first: u64,
    digests: VecDeque<u64>,
}

impl DigestHistory {
    pub(crate) fn record(&mut self, index: u64, digest: u64) {
        if self.digests.is_empty() {
            self.first = index;
        }
        if self.digests.len() == HISTORY_ENTRIES_MAX {
            self.digests.pop_front();
            self.first += 1;
        }
        self.digests.push_back(digest);
    }

    /// The digest after entry `index`; `None` if it is too old or not applied yet.
    pub(crate) fn at(&self, index: u64) -> Option<u64> {
        let place = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.digests.get(place).copied()
    }

    /// The last applied index and its digest.
    pub(crate) fn last(&self) -> Option<(u64, u64)> {
        let digest = *self.digests.back()?;
        Some((self.first + self.digests.len() as u64 - 1, digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_keeps_latest_entries() {
        let mut history = DigestHistory::default();
        assert_eq!((history.at(0), history.last()), (None, None));
        let last = 7 + HISTORY_ENTRIES_MAX as u64;
        for index in 7..=last {
            history.record(index, index * 10);
        }
        assert_eq!(history.digests.len(), HISTORY_ENTRIES_MAX);
        assert_eq!(history.last(), Some((last, last * 10)));
        assert_eq!(
            (history.at(6), history.at(7), history.at(8)),
            (None, None, Some(80))
        );
        assert_eq!(
            (history.at(last), history.at(last + 1)),
            (Some(last * 10), None)
        );
    }
}
