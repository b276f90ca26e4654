//! Fixed windows: counters that reset at clock boundaries (S24, S25).
//!
//! Up to twice the rate can start in a short time around a boundary (S45). Use another style if
//! that is unacceptable.

use super::Opening;
use crate::model::job_spec::RateSettings;
use crate::model::limits::Align;
use crate::model::time::{Instant, Stamp, next_multiple};
use serde::{Deserialize, Serialize};

/// The counter of a fixed window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fixed {
    /// Starts counted. May exceed the rate after an override lowers it.
    pub count: u32,
    /// When the window expires.
    pub ends_at: Instant,
}

impl Fixed {
    pub(super) fn open(effective: &RateSettings, stamp: &Stamp) -> Fixed {
        Fixed {
            count: 0,
            ends_at: boundary(effective, stamp),
        }
    }

    pub(super) fn opening(&self, effective: &RateSettings) -> Opening {
        if self.count < effective.rate {
            Opening::Open
        } else if effective.rate == 0 {
            Opening::Never
        } else {
            Opening::At(self.ends_at)
        }
    }

    pub(super) fn reconfigure(
        &mut self,
        before: &RateSettings,
        after: &RateSettings,
        stamp: &Stamp,
    ) {
        if before.window_s != after.window_s {
            self.ends_at = boundary(after, stamp);
        }
    }
}

/// The next boundary for the effective window length.
fn boundary(effective: &RateSettings, stamp: &Stamp) -> Instant {
    match (effective.align, effective.window_s) {
        (Align::Local, 1) => stamp.boundaries.second,
        (Align::Local, 60) => stamp.boundaries.minute,
        (Align::Local, 3_600) => stamp.boundaries.hour,
        (Align::Local, 86_400) => stamp.boundaries.day,
        (_, window_s) => next_multiple(stamp.at, window_s),
    }
}
