//! What a vendor's headers say, and how format 4 follows them (S134). Later formats use a `slowdown`.

use alloc::boxed::Box;
use alloc::format;

use serde::{Deserialize, Serialize};

use super::named_quota::RATES_MAX;
use super::rate::Rate;
use super::time::{Instant, SECOND_US};
use crate::model::id::check_unit;
use crate::model::limits::{COUNT_MAX, InvalidField, WINDOW_S_MAX, within};
use crate::model::time_change::Rewind;

/// The `per_seconds` of a reading whose window is not known (S159).
pub(crate) const WINDOW_UNKNOWN: u64 = 0;

/// For how many steps a reading, and a repeated refusal, have an effect.
const READING_STEPS: i64 = 5;
const REFUSAL_STEPS: i64 = 10;

/// What one response said about one of the vendor's limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VendorReading {
    /// What the limit counts.
    pub unit: Box<str>,
    /// The units per window.
    pub limit: u64,
    /// The units that were left.
    pub remaining: Option<u64>,
    /// The time until more are available.
    pub reset_ms: Option<u64>,
    /// The window, if the vendor names it. With 0, it is inferred from `reset_ms`.
    pub per_seconds: Option<u64>,
}

/// How far a rate is slowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VendorLimit {
    /// The vendor's limit for the rate's length, unless only refusals are known.
    pub limit: Option<u64>,
    /// The units per window at which jobs start.
    pub count: u64,
    /// When this ends without further reports.
    pub until: Instant,
}

/// What is known of the vendor behind one rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vendor {
    reported: Option<VendorLimit>,
    guessed: Option<VendorLimit>,
    /// When the call of the latest reading began.
    read_at: Instant,
    refused_at: Instant,
    /// When the limit that is inferred from refusals last changed.
    guessed_at: Instant,
}

/// An attempt that has just ended.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) began_at: Instant,
    pub(crate) now: Instant,
    pub(crate) cost: u64,
}

/// A window, but at most a minute, so that a long rate recovers as soon as a short one.
fn step_us(rate: &Rate) -> i64 {
    rate.length_us().min(60 * SECOND_US)
}

pub(super) fn scale(units: u64, to_us: i64, from_us: i64) -> u64 {
    u64::try_from(u128::from(units) * to_us as u128 / from_us as u128)
        .unwrap_or(u64::MAX)
        .max(1)
}

impl VendorReading {
    pub(crate) fn check_all(readings: &[Self]) -> Result<(), InvalidField> {
        within("vendor", readings.len() as u64, 0, RATES_MAX as u64)?;
        readings
            .iter()
            .enumerate()
            .try_for_each(|(position, reading)| {
                check_unit("unit", &reading.unit)
                    .and_then(|()| within("limit", reading.limit, 1, COUNT_MAX))
                    .and_then(|()| {
                        within(
                            "per_seconds",
                            reading.per_seconds.unwrap_or(1),
                            WINDOW_UNKNOWN,
                            WINDOW_S_MAX,
                        )
                    })
                    .map_err(|error| error.under(&format!("vendor[{position}]")))
            })
    }

    /// Whether another call of this cost is likely to be refused.
    pub(crate) fn is_used_up(&self, cost: u64) -> bool {
        self.remaining
            .is_some_and(|left| left <= cost.max(self.limit / 50))
    }
}

impl Vendor {
    /// The lower of what the vendor reported and what its refusals suggest.
    pub(crate) fn limit(&self) -> Option<VendorLimit> {
        self.reported
            .into_iter()
            .chain(self.guessed)
            .min_by_key(|limit| limit.count)
    }

    /// Forgets what has expired, and raises the inferred limit by a twentieth once per step.
    pub(crate) fn advance(&mut self, rate: &Rate, now: Instant) {
        self.reported.take_if(|limit| limit.until <= now);
        self.guessed.take_if(|limit| limit.until <= now);
        if let Some(guess) = &mut self.guessed
            && now.since_us(self.guessed_at) >= step_us(rate)
        {
            guess.count = (guess.count + (guess.count / 20).max(1)).min(rate.count);
            self.guessed_at = now;
        }
    }

    /// Follows a reading, unless it is stale. Returns the end of a pause if the limit is used up.
    pub(crate) fn read(
        &mut self,
        rate: &Rate,
        reading: &VendorReading,
        call: Call,
    ) -> Option<Instant> {
        let window_us = reading.per_seconds.map_or(rate.length_us(), |seconds| {
            seconds.cast_signed() * SECOND_US
        });
        let age_us = call.now.since_us(call.began_at);
        if call.began_at < self.read_at || age_us > window_us {
            return None;
        }
        self.read_at = call.began_at;
        let (limit, is_used_up) = (
            scale(reading.limit, rate.length_us(), window_us),
            reading.is_used_up(call.cost),
        );
        // What remains must last for a tenth of the window, after the time that the report took.
        let left = reading.remaining.filter(|_| !is_used_up);
        let count = left.map_or(limit, |left| {
            limit.min(scale(left, rate.length_us(), window_us / 10 + age_us))
        });
        // A reading with more room raises the pace but does not end it, or a backlog would use up
        // the limit at once.
        let until = if is_used_up || count < rate.count {
            call.now.plus_us(READING_STEPS * step_us(rate))
        } else {
            self.reported?.until
        };
        self.reported = Some(VendorLimit {
            limit: Some(limit),
            count: count.min(rate.count),
            until,
        });
        // Some vendors name the time at which the whole limit is back, long after the next units are.
        let pause_us = reading.reset_ms.map_or(window_us / 20, |ms| {
            ms.min(window_us.cast_unsigned() / 3_000).cast_signed() * 1_000
        });
        is_used_up.then(|| call.began_at.plus_us(pause_us))
    }

    /// Lowers the inferred limit by a fifth if the refusal is a repeated one, to no less than a
    /// tenth of the rate.
    pub(crate) fn refuse(&mut self, rate: &Rate, call: Call) {
        // The calls that were under way at the last refusal are part of it.
        if call.began_at <= self.refused_at {
            return;
        }
        let lasts_us = REFUSAL_STEPS * step_us(rate);
        if call.now.since_us(self.refused_at) <= lasts_us {
            let count = self.limit().map_or(rate.count, |limit| limit.count);
            self.guessed = Some(VendorLimit {
                limit: None,
                count: (count * 4 / 5).max(rate.count.div_ceil(10)),
                until: call.now.plus_us(lasts_us),
            });
            self.guessed_at = call.now;
        }
        self.refused_at = call.now;
    }

    pub(crate) fn rewind(&mut self, rewind: Rewind) {
        let limits = self.reported.iter_mut().chain(&mut self.guessed);
        rewind.shift(limits.map(|limit| &mut limit.until));
        rewind.shift([
            &mut self.read_at,
            &mut self.refused_at,
            &mut self.guessed_at,
        ]);
    }
}
