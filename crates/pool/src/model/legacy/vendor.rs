//! How format 4 paces a rate to follow its vendor (S134). Later formats use a `Slowdown`.

use serde::{Deserialize, Serialize};

use crate::model::rate::Rate;
use crate::model::time::{Instant, SECOND_US};
use crate::model::time_change::Rewind;
use crate::model::vendor::{Call, VendorLimit, VendorReading, scale};

/// For how many steps a reading, and a repeated refusal, have an effect.
const READING_STEPS: i64 = 5;
const REFUSAL_STEPS: i64 = 10;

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

/// A window, but at most a minute, so that a long rate recovers as soon as a short one.
fn step_us(rate: &Rate) -> i64 {
    rate.length_us().min(60 * SECOND_US)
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
