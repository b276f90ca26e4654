//! The time of the next start, as in the generic cell rate algorithm.

use serde::{Deserialize, Serialize};

use crate::model::time::Instant;
use crate::model::time_change::Rewind;

/// How a job's priority affects its spacing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PriorityClass {
    /// Whether its priority is negative.
    pub(crate) is_batch: bool,
    /// The largest reserve among its quotas.
    pub(crate) reserve_percent: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Schedule {
    pub(super) next_at: Instant,
    /// What settlements returned after their intervals had passed. It shortens the next intervals.
    saved_us: i64,
}

/// The bounds of a schedule.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    /// How much idle time later starts can make up for.
    pub(super) credit_us: i64,
    /// How far ahead the next start can be.
    pub(super) window_us: i64,
}

/// Settlements save up this fraction of a window.
const SAVED_DIVISOR: i64 = 20;

impl Schedule {
    /// Adds an interval, or returns part of one if it is negative.
    pub(super) fn add(&mut self, interval_us: i64, bounds: Bounds, now: Instant) {
        if interval_us < 0 {
            let pending_us = self.next_at.since_us(now).min(-interval_us);
            self.next_at = self.next_at.plus_us(-pending_us);
            self.saved_us =
                (self.saved_us - interval_us - pending_us).min(bounds.window_us / SAVED_DIVISOR);
        } else {
            let saved_us = self.saved_us.min(interval_us);
            self.saved_us -= saved_us;
            let from = self.next_at.max(now.plus_us(-bounds.credit_us));
            self.next_at = from
                .plus_us(interval_us - saved_us)
                .min(now.plus_us(bounds.window_us));
        }
    }

    /// Discards the credit, which would be spent in one burst after a stop.
    pub(super) fn resume_at(&mut self, at: Instant) {
        (self.next_at, self.saved_us) = (self.next_at.max(at), 0);
    }

    pub(super) fn rewind(&mut self, rewind: Rewind) {
        rewind.shift([&mut self.next_at]);
    }
}
