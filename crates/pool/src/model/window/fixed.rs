//! Fixed windows: counters that reset at clock boundaries (S24, S25).
//!
//! Up to twice the rate can start in a short time around a boundary (S45). Use another style if
//! that is unacceptable.

use super::Opening;
use crate::model::limits::Align;
use crate::model::rate::Rate;
use crate::model::time::{Instant, Stamp, next_multiple};
use crate::model::time_change::Rewind;
use serde::{Deserialize, Serialize};

/// The counter of a fixed window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fixed {
    /// Starts counted. May exceed the rate after an override lowers it.
    pub count: u32,
    /// When the window expires.
    pub ends_at: Instant,
}

/// [`Fixed`] in 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FixedCounter {
    pub(super) count: u64,
    pub(super) ends_at: Instant,
}

impl From<Fixed> for FixedCounter {
    fn from(Fixed { count, ends_at }: Fixed) -> FixedCounter {
        let count = count.into();
        FixedCounter { count, ends_at }
    }
}

impl FixedCounter {
    pub(super) fn narrow(self) -> Option<Fixed> {
        Some(Fixed {
            count: self.count.try_into().ok()?,
            ends_at: self.ends_at,
        })
    }

    pub(super) fn open(effective: &Rate, stamp: &Stamp) -> FixedCounter {
        FixedCounter {
            count: 0,
            ends_at: boundary(effective, stamp),
        }
    }

    pub(super) fn opening(&self, needed: u64, effective: &Rate) -> Opening {
        if self.count.saturating_add(needed) <= effective.count {
            Opening::Open
        } else {
            Opening::At(self.ends_at)
        }
    }

    pub(super) fn reconfigure(&mut self, before: &Rate, after: &Rate, stamp: &Stamp) {
        if before.window_s != after.window_s {
            self.ends_at = boundary(after, stamp);
        }
    }

    /// An open window keeps its count until the first boundary after the new time.
    pub(super) fn rewind(&mut self, rewind: Rewind, effective: &Rate, stamp: &Stamp) {
        if self.ends_at > rewind.from {
            self.ends_at = boundary(effective, stamp);
        } else {
            rewind.shift([&mut self.ends_at]);
        }
    }
}

/// The next boundary for the effective window length.
fn boundary(effective: &Rate, stamp: &Stamp) -> Instant {
    match (effective.align, effective.window_s) {
        (Align::Local, 1) => stamp.boundaries.second,
        (Align::Local, 60) => stamp.boundaries.minute,
        (Align::Local, 3_600) => stamp.boundaries.hour,
        // For a calendar period, the caller puts the period's end in place of the day's (S83).
        (Align::Local, 86_400..) => stamp.boundaries.day,
        (_, window_s) => next_multiple(stamp.at, window_s),
    }
}
