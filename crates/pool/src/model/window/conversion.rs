//! Gives a window any other settings, without returning what was used (S82, S89).

use super::history::History;
use super::meter::{Counter, Meter};
use crate::model::rate::{Rate, RateOverride};
use crate::model::time::{Instant, Stamp};

impl Meter {
    /// The units in use: those counted, or the tokens missing from a bucket.
    pub(crate) fn used(&self, sizes: RateOverride, now: Instant, history: &History) -> u64 {
        let effective = self.settings.under(sizes);
        match &self.counter {
            Counter::Fixed(fixed) => fixed.count,
            Counter::Sliding(sliding) => sliding.count_at(self.number, &effective, now, history),
            Counter::TokenBucket(bucket) => bucket.missing_at(&effective, now),
        }
    }

    /// The same window with other settings and override, or `None` if the style differs.
    pub(crate) fn continued(
        mut self,
        settings: Rate,
        (sizes_before, sizes): (RateOverride, RateOverride),
        stamp: &Stamp,
        history: &History,
    ) -> Option<Meter> {
        let before = self.settings;
        if before.style != settings.style {
            return None;
        }
        if let Counter::TokenBucket(bucket) = &mut self.counter {
            bucket.resize(
                &before.under(sizes_before),
                &settings.under(sizes),
                stamp.at,
            );
            self.settings = settings;
        } else {
            self.reconfigure(settings, sizes_before, sizes, stamp, history);
            self.retain(before.length_us(), stamp.at);
        }
        Some(self)
    }

    /// Moves the end of a fixed window (S83).
    pub(crate) fn end_at(&mut self, ends_at: Instant) {
        if let Counter::Fixed(fixed) = &mut self.counter {
            fixed.ends_at = ends_at;
        }
    }
}
