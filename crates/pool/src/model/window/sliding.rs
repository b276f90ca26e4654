//! Sliding windows: an exact limit on the starts in any rolling window (S27).
//!
//! Starts with the same timestamp share one history row, called a run. A start at t counts until
//! t + W, exclusive. The window caches its count, so each run is visited twice: when it stops
//! counting and when it is deleted.
//!
//! An override can shorten the counted period, but history is retained for the window's own length
//! (S33). Rows older than that are ignored and deleted incrementally.
//!
//! A run may lie slightly in the future (S63). Charges join it until then, so a charge is always in
//! the first run at or after its own time.

use super::Opening;
use super::history::{END, History};
use crate::model::limits::SLIDING_RATE_MAX;
use crate::model::rate::Rate;
use crate::model::time::Instant;
use crate::model::time_change::Rewind;
use serde::{Deserialize, Serialize};

/// A window that counts many units rounds times up to this fraction of its length (S63).
const SLICES: i64 = 100_000;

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

/// [`Sliding`] in 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SlidingCounter {
    counted: u64,
    horizon: Instant,
    forgotten: Instant,
}

fn sum(runs: impl Iterator<Item = (Instant, u64)>) -> u64 {
    runs.fold(0, |sum, (_, units)| sum.saturating_add(units))
}

/// The run that a charge joins or begins, while `counted` units count (S63).
fn run_for(
    window: u64,
    counted: u64,
    effective: &Rate,
    now: Instant,
    history: &History,
) -> (Instant, u64) {
    history.first_from(window, now).unwrap_or_else(|| {
        let slice_us = if counted < SLIDING_RATE_MAX {
            1
        } else {
            effective.length_us() / SLICES
        };
        (now.plus_us((-now.us()).rem_euclid(slice_us)), 0)
    })
}

impl From<Sliding> for SlidingCounter {
    fn from(sliding: Sliding) -> SlidingCounter {
        SlidingCounter {
            counted: sliding.counted.into(),
            horizon: sliding.horizon,
            forgotten: sliding.forgotten,
        }
    }
}

impl SlidingCounter {
    pub(super) fn narrow(self) -> Option<Sliding> {
        Some(Sliding {
            counted: self.counted.try_into().ok()?,
            horizon: self.horizon,
            forgotten: self.forgotten,
        })
    }

    /// The count and horizon, if the window retains only what it counts.
    pub(super) fn pack(self) -> Option<(u64, Instant)> {
        (self.horizon == self.forgotten).then_some((self.counted, self.horizon))
    }

    pub(super) fn unpack((counted, horizon): (u64, Instant)) -> SlidingCounter {
        SlidingCounter {
            counted,
            horizon,
            forgotten: horizon,
        }
    }

    /// The latest retained run.
    pub(super) fn newest(&self, window: u64, history: &History) -> Option<Instant> {
        history.newest(window).filter(|at| *at > self.forgotten)
    }

    /// The retained units that are later than `after`.
    pub(super) fn since(&self, window: u64, after: Instant, history: &History) -> u64 {
        sum(history.between(window, after.max(self.forgotten), END))
    }

    pub(super) fn open(effective: &Rate, now: Instant) -> SlidingCounter {
        let horizon = now.plus_us(-effective.length_us());
        SlidingCounter {
            counted: 0,
            horizon,
            forgotten: horizon,
        }
    }

    /// Units that count at `now`.
    pub(super) fn count_at(
        &self,
        window: u64,
        effective: &Rate,
        now: Instant,
        history: &History,
    ) -> u64 {
        let horizon = now.plus_us(-effective.length_us());
        if horizon <= self.horizon {
            return self.counted;
        }
        let left = history.between(window, self.horizon, horizon);
        self.counted.saturating_sub(sum(left))
    }

    /// The units left at `then`, or `None` if a charge made `now` no longer counts by then.
    pub(super) fn left_at(
        &self,
        window: u64,
        effective: &Rate,
        (now, then): (Instant, Instant),
        history: &History,
    ) -> Option<u64> {
        let counted = |at| self.count_at(window, effective, at, history);
        let (charged_at, _) = run_for(window, counted(now), effective, now, history);
        let still_counts = charged_at.plus_us(effective.length_us()) > then;
        still_counts.then(|| effective.count.saturating_sub(counted(then)))
    }

    pub(super) fn opening(
        &self,
        window: u64,
        needed: u64,
        effective: &Rate,
        now: Instant,
        history: &History,
    ) -> Opening {
        let counted_max = effective.count.saturating_sub(needed);
        let mut counted = self.count_at(window, effective, now, history);
        if counted <= counted_max {
            return Opening::Open;
        }
        let horizon = now.plus_us(-effective.length_us()).max(self.horizon);
        for (at, units) in history.between(window, horizon, END) {
            counted = counted.saturating_sub(units);
            if counted <= counted_max {
                return Opening::At(at.plus_us(effective.length_us()));
            }
        }
        Opening::Never
    }

    /// Advances the count to `now`, and marks history older than `kept_us` as stale.
    pub(super) fn advance(
        &mut self,
        window: u64,
        effective: &Rate,
        kept_us: i64,
        now: Instant,
        history: &History,
    ) {
        self.counted = self.count_at(window, effective, now, history);
        self.horizon = self.horizon.max(now.plus_us(-effective.length_us()));
        self.forgotten = self.forgotten.max(now.plus_us(-kept_us));
    }

    /// Adds units. The counter must have been advanced to `now`.
    pub(super) fn charge(
        &mut self,
        window: u64,
        cost: u64,
        effective: &Rate,
        now: Instant,
        history: &mut History,
    ) {
        let (at, units) = run_for(window, self.counted, effective, now, history);
        history.set(window, at, units.saturating_add(cost));
        self.counted = self.counted.saturating_add(cost);
        for _ in 0..FORGET_PER_START_MAX {
            match history.oldest(window) {
                Some(at) if at <= self.forgotten => history.set(window, at, 0),
                _ => break,
            }
        }
    }

    /// Removes units that were charged at `taken_at`. Runs up to `stale_until` may be gone.
    pub(super) fn refund(
        &mut self,
        window: u64,
        (taken_at, refund): (Instant, u64),
        stale_until: Instant,
        history: &mut History,
    ) {
        let Some((at, units)) = history.first_from(window, taken_at) else {
            return;
        };
        // If the charge's own run was deleted, this one belongs to later charges.
        if at > taken_at && taken_at <= stale_until.max(self.forgotten) {
            return;
        }
        history.set(window, at, units.saturating_sub(refund));
        if at > self.horizon {
            self.counted = self.counted.saturating_sub(refund);
        }
    }

    /// Recounts the history for a new window length.
    pub(super) fn recount(&mut self, window: u64, after: &Rate, now: Instant, history: &History) {
        self.horizon = now.plus_us(-after.length_us()).max(self.forgotten);
        self.counted = sum(history.between(window, self.horizon, END));
    }

    pub(super) fn rewind(&mut self, rewind: Rewind) {
        rewind.shift([&mut self.horizon, &mut self.forgotten]);
    }
}
