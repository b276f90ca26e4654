//! Token buckets in exact integer arithmetic (S28).
//!
//! One token is W units, where W is the window in microseconds, and each microsecond adds `rate`
//! units. Exactly `rate` tokens therefore arrive per window, with no rounding drift. Only a change
//! of window length rescales the units, rounding down (S33).
//!
//! The largest bucket, a million tokens over seven days, has 6·10^17 units and fits in 64 bits.
//! Products with time use 128 bits.

use super::Opening;
use crate::model::job_spec::RateSettings;
use crate::model::time::Instant;
use serde::{Deserialize, Serialize};

/// The contents of a token bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenBucket {
    /// The level in units, as of `at`.
    pub units: u64,
    /// The time of the last update.
    pub at: Instant,
}

/// Units of one token.
fn token(effective: &RateSettings) -> u64 {
    effective.length_us().unsigned_abs()
}

/// Units of a full bucket.
fn capacity(effective: &RateSettings) -> u64 {
    u64::from(effective.burst) * token(effective)
}

impl TokenBucket {
    pub(super) fn open(effective: &RateSettings, now: Instant) -> TokenBucket {
        TokenBucket {
            units: capacity(effective),
            at: now,
        }
    }

    fn units_at(&self, effective: &RateSettings, now: Instant) -> u64 {
        let elapsed_us = u128::from(now.since_us(self.at).unsigned_abs());
        let refilled = u128::from(self.units) + elapsed_us * u128::from(effective.rate);
        u64::try_from(refilled).map_or(capacity(effective), |units| units.min(capacity(effective)))
    }

    /// Whole tokens at `now`.
    pub(super) fn tokens_at(&self, effective: &RateSettings, now: Instant) -> u32 {
        u32::try_from(self.units_at(effective, now) / token(effective)).unwrap_or(u32::MAX)
    }

    /// When the level reaches `units`, which may be in the past.
    fn reaches(&self, units: u64, effective: &RateSettings) -> Option<Instant> {
        let missing = units.saturating_sub(self.units);
        if missing == 0 {
            return Some(self.at);
        }
        let wait_us = missing.div_ceil(u64::from(effective.rate).max(1));
        (effective.rate > 0).then(|| self.at.plus_us(i64::try_from(wait_us).unwrap_or(i64::MAX)))
    }

    pub(super) fn opening(&self, effective: &RateSettings, now: Instant) -> Opening {
        if self.units_at(effective, now) >= token(effective) {
            return Opening::Open;
        }
        match self.reaches(token(effective), effective) {
            Some(at) if effective.burst > 0 => Opening::At(at),
            _ => Opening::Never,
        }
    }

    pub(super) fn full_at(&self, effective: &RateSettings) -> Instant {
        self.reaches(capacity(effective), effective)
            .unwrap_or(Instant::from_us(i64::MAX))
    }

    pub(super) fn take(&mut self, effective: &RateSettings, now: Instant) {
        let units = self
            .units_at(effective, now)
            .saturating_sub(token(effective));
        *self = TokenBucket { units, at: now };
    }

    pub(super) fn refund(&mut self, effective: &RateSettings, now: Instant) {
        let units = self.units_at(effective, now) + token(effective);
        *self = TokenBucket {
            units: units.min(capacity(effective)),
            at: now,
        };
    }

    pub(super) fn reconfigure(
        &mut self,
        before: &RateSettings,
        after: &RateSettings,
        now: Instant,
    ) {
        let units = u128::from(self.units_at(before, now));
        let rescaled = units * u128::from(token(after)) / u128::from(token(before));
        let units = u64::try_from(rescaled).map_or(capacity(after), |it| it.min(capacity(after)));
        *self = TokenBucket { units, at: now };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::limits::{Align, Style};

    /// Uses values that `f64` cannot represent exactly.
    #[test]
    fn nothing_is_rounded_however_large_the_bucket_is() {
        let effective = RateSettings {
            rate: 1,
            window_s: 604_800,
            style: Style::TokenBucket,
            align: Align::Utc,
            burst: 1_000_000,
        };
        let full = capacity(&effective);
        let bucket = TokenBucket {
            units: full - 3,
            at: Instant::EPOCH,
        };
        let units = (0..5).map(|us| bucket.units_at(&effective, Instant::EPOCH.plus_us(us)));
        let units: alloc::vec::Vec<u64> = units.collect();
        assert_eq!(units, [full - 3, full - 2, full - 1, full, full]);
        assert_eq!(bucket.full_at(&effective), Instant::EPOCH.plus_us(3));
    }
}
