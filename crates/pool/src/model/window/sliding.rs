//! Sliding windows: an exact limit on the starts in any rolling window (S27).
//!
//! Starts with the same timestamp share one history row, called a run. A start at t counts until
//! t + W, exclusive. The window caches its count, so each run is visited twice: when it stops
//! counting and when it is deleted.
//!
//! An override can shorten the counted period, but history is retained for the window's own length
//! (S33). Rows older than that are ignored and deleted incrementally.

use super::{Opening, Runs};
use crate::model::job_spec::RateSettings;
use crate::model::time::Instant;
use core::ops::Bound::{Excluded, Included};
use serde::{Deserialize, Serialize};

/// Maximum stale rows deleted per start. Above 1, so that deletion outpaces insertion.
const FORGET_PER_START_MAX: usize = 8;

/// The counter of a sliding window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sliding {
    /// Starts later than `horizon`.
    pub counted: u32,
    /// Starts at or before this time are excluded from `counted`.
    pub horizon: Instant,
    /// Starts at or before this time are ignored, even if their rows still exist.
    pub forgotten: Instant,
}

fn within(
    window: u64,
    after: Instant,
    until: Instant,
    runs: &Runs,
) -> impl Iterator<Item = (Instant, u32)> {
    // An inverted range would panic.
    let until = until.max(after);
    runs.range((Excluded((window, after)), Included((window, until))))
        .map(|((_, at), starts)| (*at, *starts))
}

/// Saturates, because a one-second override can accumulate seven days of history.
fn sum(runs: impl Iterator<Item = (Instant, u32)>) -> u32 {
    runs.fold(0, |sum, (_, starts)| sum.saturating_add(starts))
}

impl Sliding {
    /// The latest retained start.
    pub(super) fn newest(&self, window: u64, runs: &Runs) -> Option<Instant> {
        let all = (window, Instant::EPOCH)..=(window, Instant::from_us(i64::MAX));
        let newest = runs.range(all).next_back().map(|((_, at), _)| *at);
        newest.filter(|at| *at > self.forgotten)
    }

    pub(super) fn open(effective: &RateSettings, now: Instant) -> Sliding {
        let horizon = now.plus_us(-effective.length_us());
        Sliding {
            counted: 0,
            horizon,
            forgotten: horizon,
        }
    }

    /// Starts that count at `now`.
    pub(super) fn count_at(
        &self,
        window: u64,
        effective: &RateSettings,
        now: Instant,
        runs: &Runs,
    ) -> u32 {
        let horizon = now.plus_us(-effective.length_us());
        let left = within(window, self.horizon, horizon, runs);
        self.counted.saturating_sub(sum(left))
    }

    pub(super) fn opening(
        &self,
        window: u64,
        effective: &RateSettings,
        now: Instant,
        runs: &Runs,
    ) -> Opening {
        let mut counted = self.count_at(window, effective, now, runs);
        if counted < effective.rate {
            return Opening::Open;
        }
        if effective.rate == 0 {
            return Opening::Never;
        }
        let horizon = now.plus_us(-effective.length_us()).max(self.horizon);
        for (at, starts) in within(window, horizon, now, runs) {
            counted = counted.saturating_sub(starts);
            if counted < effective.rate {
                return Opening::At(at.plus_us(effective.length_us()));
            }
        }
        Opening::Never
    }

    /// Advances the count to `now`, and marks history older than `kept_us` as stale.
    fn settle(
        &mut self,
        window: u64,
        effective: &RateSettings,
        kept_us: i64,
        now: Instant,
        runs: &Runs,
    ) {
        self.counted = self.count_at(window, effective, now, runs);
        self.horizon = self.horizon.max(now.plus_us(-effective.length_us()));
        self.forgotten = self.forgotten.max(now.plus_us(-kept_us));
    }

    pub(super) fn take(
        &mut self,
        window: u64,
        effective: &RateSettings,
        kept_us: i64,
        now: Instant,
        runs: &mut Runs,
    ) {
        self.settle(window, effective, kept_us, now, runs);
        self.counted = self.counted.saturating_add(1);
        if runs.change(&(window, now), |starts| *starts += 1).is_none() {
            runs.insert((window, now), 1);
        }
        for _ in 0..FORGET_PER_START_MAX {
            let rest = (window, Instant::EPOCH)..=(window, self.forgotten);
            let Some(key) = runs.range(rest).next().map(|(key, _)| *key) else {
                break;
            };
            runs.remove(&key);
        }
    }

    pub(super) fn refund(&mut self, window: u64, taken_at: Instant, runs: &mut Runs) {
        let key = (window, taken_at);
        let Some(starts) = runs.get(&key).copied() else {
            return;
        };
        if starts == 1 {
            runs.remove(&key);
        } else {
            runs.change(&key, |starts| *starts -= 1);
        }
        if taken_at > self.horizon {
            self.counted = self.counted.saturating_sub(1);
        }
    }

    /// Recounts the history for the new window length.
    pub(super) fn reconfigure(
        &mut self,
        window: u64,
        before: &RateSettings,
        kept_us: i64,
        after: &RateSettings,
        now: Instant,
        runs: &Runs,
    ) {
        self.settle(window, before, kept_us, now, runs);
        self.horizon = now.plus_us(-after.length_us()).max(self.forgotten);
        self.counted = sum(within(window, self.horizon, now, runs));
    }
}
