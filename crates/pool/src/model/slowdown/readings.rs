//! Follows the limits that a vendor's headers state (S159).

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::schedule::{Bounds, PriorityClass, Schedule};
use super::{Slowdown, start_interval_us};
use crate::model::named_quota::RATES_MAX;
use crate::model::rate::Rate;
use crate::model::time::{Instant, SECOND_US};
use crate::model::time_change::Rewind;
use crate::model::vendor::{Call, VendorLimit, VendorReading, WINDOW_UNKNOWN, scale};

const MINUTE_US: i64 = 60 * SECOND_US;
/// A longer limit is a budget, which nobody expects to be spread evenly.
const WINDOW_US_MAX: i64 = 86_399 * SECOND_US;
/// A later reset may be the end of a day. This allows for an hour and some clock skew.
const INFERRED_WINDOW_S_MAX: u64 = 3_700;
/// For how many windows, or minutes if that is less, a reading has an effect.
const READING_STEPS: i64 = 5;
/// An idle quota saves up this fraction of a window.
const CREDIT_DIVISOR: i64 = 20;
/// A longer stop than this fraction of a window leaves a hole in a sliding one, and a burst follows it.
const STOP_DIVISOR: i64 = 5;

/// The shared rates in effect of one unit that are shorter than a day.
pub(crate) struct OwnRates(pub(crate) Vec<Rate>);

impl OwnRates {
    /// The window of a reading that names none.
    fn default_window_us(&self) -> i64 {
        let lengths = self.0.iter().map(|rate| rate.length_us());
        lengths
            .filter(|length_us| *length_us <= MINUTE_US)
            .max()
            .unwrap_or(MINUTE_US)
    }

    /// The most that they allow in this time. A longer rate can be used in one burst.
    fn most_within(&self, window_us: i64) -> u64 {
        let counts = self.0.iter().map(|rate| {
            scale(
                rate.count,
                window_us.max(rate.length_us()),
                rate.length_us(),
            )
        });
        counts.min().unwrap_or(u64::MAX)
    }
}

/// One limit of the vendor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReportedLimit {
    pub(crate) unit: Box<str>,
    /// As in the latest reading.
    per_seconds: Option<u64>,
    limit: u64,
    window_us: i64,
    /// The units per window at which jobs start.
    count: u64,
    /// When the call of the latest reading began.
    read_at: Instant,
    /// Set once a reading has slowed the quota.
    pub(super) until: Option<Instant>,
    pub(super) stopped_until: Instant,
    urgent: Schedule,
    batch: Schedule,
}

impl Slowdown {
    /// Follows one of the readings in a `report`.
    pub(crate) fn read(
        &mut self,
        reading: &VendorReading,
        report: &[VendorReading],
        own: &OwnRates,
        call: Call,
    ) {
        // A client can name a window in one response and not in the next.
        let is_superseded = |limit: &ReportedLimit| {
            limit.unit == reading.unit && !report.iter().any(|other| limit.matches(other))
        };
        let position = self.limits.iter().position(|limit| limit.matches(reading));
        if let Some(position) = position.or_else(|| self.limits.iter().position(is_superseded)) {
            self.limits[position].read(reading, own, call);
        } else if self.limits.len() < RATES_MAX {
            let mut limit = ReportedLimit {
                unit: reading.unit.clone(),
                ..ReportedLimit::default()
            };
            self.limits
                .extend(limit.read(reading, own, call).map(|()| limit));
        }
    }
}

impl ReportedLimit {
    fn matches(&self, reading: &VendorReading) -> bool {
        self.unit == reading.unit && self.per_seconds == reading.per_seconds
    }

    fn lasts_us(&self) -> i64 {
        READING_STEPS * self.window_us.min(MINUTE_US)
    }

    fn is_active(&self, at: Instant) -> bool {
        self.until.is_some_and(|until| at < until)
    }

    /// A limit is forgotten when its effect ends, so that one wrong header is too.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        now < self.until.unwrap_or(self.read_at.plus_us(self.lasts_us()))
    }

    fn window_of(&self, reading: &VendorReading, own: &OwnRates) -> Option<i64> {
        match reading.per_seconds {
            None => Some(own.default_window_us()),
            // No window is shorter than the time until its reset, so this errs toward speed. Vendors round
            // that time up.
            Some(WINDOW_UNKNOWN) => {
                let seconds =
                    Some(reading.reset_ms? / 1_000).filter(|it| *it <= INFERRED_WINDOW_S_MAX)?;
                let is_same = self.matches(reading) && self.limit == reading.limit;
                let longest_us = if is_same { self.window_us } else { SECOND_US };
                Some(longest_us.max(seconds.cast_signed() * SECOND_US))
            }
            Some(seconds) => {
                Some(seconds.cast_signed() * SECOND_US).filter(|it| *it <= WINDOW_US_MAX)
            }
        }
    }

    /// `None` if the reading is stale, or about no short window.
    fn read(&mut self, reading: &VendorReading, own: &OwnRates, call: Call) -> Option<()> {
        let (window_us, age_us) = (
            self.window_of(reading, own)?,
            call.now.since_us(call.began_at),
        );
        if call.began_at < self.read_at {
            return None;
        }
        // After a whole window, the limit still holds, but what remained says nothing.
        let remaining = reading.remaining.filter(|_| age_us <= window_us);
        // A long window's last units are worth using, because the wait for more is long too.
        let is_used_up = remaining.is_some_and(|left| {
            left < call.cost.max(1) || (window_us <= MINUTE_US && reading.is_used_up(call.cost))
        });
        // What remains must last for a tenth of the window, after the time that the report took.
        let count = remaining
            .filter(|_| !is_used_up)
            .map_or(reading.limit, |left| {
                reading
                    .limit
                    .min(scale(left, window_us, window_us / 10 + age_us))
            });
        let has_half = reading
            .remaining
            .is_none_or(|left| left > reading.limit / 2);
        if has_half {
            self.lift_stop(call.now);
        }
        if self.is_active(call.now) && self.stopped_until <= call.now {
            self.rescale(count, window_us, call.now);
        }
        (self.per_seconds, self.limit, self.read_at) =
            (reading.per_seconds, reading.limit, call.began_at);
        (self.count, self.window_us) = (count, window_us);
        if is_used_up {
            self.stop(reading, call);
        }
        let is_doubtful = reading.per_seconds == Some(WINDOW_UNKNOWN) && has_half;
        // A reading with more room raises the count but does not end the spacing, or a backlog
        // would use up the limit at once.
        if is_used_up || (count < own.most_within(window_us) && !is_doubtful) {
            self.until = Some(call.now.max(self.stopped_until).plus_us(self.lasts_us()));
        }
        Some(())
    }

    fn lift_stop(&mut self, now: Instant) {
        if now < self.stopped_until {
            (self.stopped_until, self.urgent.next_at, self.batch.next_at) = (now, now, now);
        }
    }

    /// Converts the rest of the current interval to a new count.
    fn rescale(&mut self, count: u64, window_us: i64, now: Instant) {
        for schedule in [&mut self.urgent, &mut self.batch] {
            if now < schedule.next_at {
                let rest_us = scale(
                    schedule.next_at.since_us(now).cast_unsigned(),
                    window_us,
                    self.window_us,
                );
                let rest_us = scale(rest_us, self.count.cast_signed(), count.cast_signed());
                schedule.next_at =
                    now.plus_us(rest_us.min(window_us.cast_unsigned()).cast_signed());
            }
        }
    }

    fn stop(&mut self, reading: &VendorReading, call: Call) {
        // A reset that is a window away may be when the whole limit is back, long after the next units are. But
        // until the quota is slowed, an inferred window may be only the last part of the real one.
        let counts_down = reading
            .reset_ms
            .is_some_and(|ms| ms < self.window_us.cast_unsigned() / 1_000 * 9 / 10);
        let is_first = reading.per_seconds == Some(WINDOW_UNKNOWN) && !self.is_active(call.now);
        let is_until_reset = reading.remaining == Some(0) && (counts_down || is_first);
        let most_us = if is_until_reset {
            self.window_us + SECOND_US
        } else {
            self.window_us / STOP_DIVISOR
        };
        let stop_us = reading
            .reset_ms
            .map_or(self.window_us / CREDIT_DIVISOR, |ms| {
                ms.min(most_us.cast_unsigned() / 1_000).cast_signed() * 1_000
            });
        // The call reached the vendor some time after it began, and one that comes early is refused.
        let from = if is_until_reset {
            call.now
        } else {
            call.began_at
        };
        self.stopped_until = self.stopped_until.max(from.plus_us(stop_us));
        self.urgent.resume_at(self.stopped_until);
        self.batch.resume_at(self.stopped_until);
    }

    /// Work with a priority of 0 or more may start ahead of the schedule by the reserve.
    pub(super) fn opens_at(&self, class: PriorityClass) -> Instant {
        let next_at = if class.is_batch {
            self.batch.next_at.max(self.urgent.next_at)
        } else {
            self.urgent
                .next_at
                .plus_us(-self.window_us / 100 * class.reserve_percent)
        };
        next_at
            .max(self.stopped_until)
            .min(self.until.unwrap_or_default())
    }

    /// Counts a cost in place of an `earlier` one, which is 0 for a start.
    pub(crate) fn charge(&mut self, units: u64, earlier: u64, class: PriorityClass, now: Instant) {
        if !self.is_active(now) || units == earlier {
            return;
        }
        let interval = |units| start_interval_us(units, self.count, self.window_us);
        let interval_us = interval(units) - interval(earlier);
        let bounds = Bounds {
            credit_us: self.window_us / CREDIT_DIVISOR,
            window_us: self.window_us,
        };
        self.urgent.add(interval_us, bounds, now);
        // Work of negative priority leaves the reserve of the vendor's limit unused.
        self.batch.add(
            interval_us * 100 / (100 - class.reserve_percent),
            bounds,
            now,
        );
    }

    /// Its effect in terms of one of the quota's rates.
    pub(crate) fn applied_to(&self, rate: &Rate, at: Instant) -> Option<VendorLimit> {
        let scaled = |units| scale(units, rate.length_us(), self.window_us);
        Some(VendorLimit {
            until: self.until.filter(|until| at < *until)?,
            limit: Some(scaled(self.limit)),
            count: scaled(self.count).min(rate.count),
        })
    }

    pub(super) fn rewind(&mut self, rewind: Rewind) {
        rewind.shift([&mut self.read_at, &mut self.stopped_until]);
        rewind.shift(&mut self.until);
        self.urgent.rewind(rewind);
        self.batch.rewind(rewind);
    }
}
