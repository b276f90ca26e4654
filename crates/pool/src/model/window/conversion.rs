//! Gives a window any other settings, without returning what was used (S82, S89).

use super::fixed::FixedCounter;
use super::history::History;
use super::meter::{Counter, Meter};
use crate::model::job::JobNumber;
use crate::model::rate::{Rate, RateOverride};
use crate::model::time::{Instant, Stamp};

impl Meter {
    /// The units in use: those counted, or the tokens missing from a bucket.
    pub(crate) fn used(&self, r#override: RateOverride, now: Instant, history: &History) -> u64 {
        let effective = self.settings.under(r#override);
        match &self.counter {
            Counter::Fixed(fixed) => fixed.count,
            Counter::Sliding(sliding) => sliding.count_at(self.number, &effective, now, history),
            Counter::TokenBucket(bucket) => bucket.missing_at(&effective, now),
        }
    }

    /// The units that are known to have been used within the last `length_us`.
    pub(crate) fn used_within(
        &self,
        length_us: i64,
        r#override: RateOverride,
        now: Instant,
        history: &History,
    ) -> u64 {
        let effective = self.settings.under(r#override);
        match &self.counter {
            Counter::Sliding(sliding) => {
                let after = now.plus_us(-length_us.min(self.kept_us(&effective)));
                sliding.since(self.number, after, history)
            }
            _ if effective.length_us() <= length_us => self.used(r#override, now, history),
            _ => 0,
        }
    }

    /// The same window with other settings and override, or `None` if the style differs.
    pub(crate) fn continued(
        mut self,
        settings: Rate,
        (override_before, r#override): (RateOverride, RateOverride),
        stamp: &Stamp,
        history: &History,
    ) -> Option<Meter> {
        let before = self.settings;
        if before.style != settings.style {
            return None;
        }
        if let Counter::TokenBucket(bucket) = &mut self.counter {
            bucket.resize(
                &before.under(override_before),
                &settings.under(r#override),
                stamp.at,
            );
            self.settings = settings;
        } else {
            self.reconfigure(settings, override_before, r#override, stamp, history);
            self.retain(before.length_us(), stamp.at);
        }
        Some(self)
    }

    /// A fixed window that has no number, because it is not stored.
    pub(crate) fn fixed(settings: Rate, count: u64, ends_at: Instant) -> Meter {
        Meter {
            number: 0,
            settings,
            newest: JobNumber(0),
            counter: Counter::Fixed(FixedCounter { count, ends_at }),
            retention: None,
        }
    }

    /// Moves the end of a fixed window (S83).
    pub(crate) fn end_at(&mut self, ends_at: Instant) {
        if let Counter::Fixed(fixed) = &mut self.counter {
            fixed.ends_at = ends_at;
        }
    }
}
