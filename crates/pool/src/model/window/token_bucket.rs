//! Token buckets in exact integer arithmetic (S28).
//!
//! One token is W units, where W is the window in microseconds, and each microsecond adds `rate`
//! units. Exactly `rate` tokens therefore arrive per window, with no rounding drift. Only a change
//! of window length rescales the units, rounding down (S33).
//!
//! The largest bucket, 10^12 tokens over seven days, has 6·10^23 units. Rescaling multiplies that
//! by up to 6·10^11, which still fits in 128 bits.

use super::Opening;
use crate::model::limits::COUNT_MAX;
use crate::model::rate::Rate;
use crate::model::time::Instant;
use crate::model::time_change::Rewind;
use serde::{Deserialize, Serialize};

/// The contents of a token bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenBucket {
    /// The level in units, as of `at`.
    pub units: u64,
    /// The time of the last update.
    pub at: Instant,
}

/// [`TokenBucket`] in 128 bits. The level is negative after an overrun (S65).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TokenCounter {
    #[serde(with = "halves")]
    units: i128,
    at: Instant,
}

/// The state digest has no 128-bit integers.
mod halves {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(units: &i128, serializer: S) -> Result<S::Ok, S::Error> {
        ((*units >> 64) as i64, *units as u64).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i128, D::Error> {
        let (high, low) = <(i64, u64)>::deserialize(from)?;
        Ok((i128::from(high) << 64) | i128::from(low))
    }
}

/// Units of one token.
fn token(effective: &Rate) -> i128 {
    effective.length_us().into()
}

/// Units of a full bucket.
fn capacity(effective: &Rate) -> i128 {
    i128::from(effective.burst) * token(effective)
}

impl From<TokenBucket> for TokenCounter {
    fn from(TokenBucket { units, at }: TokenBucket) -> TokenCounter {
        let units = units.into();
        TokenCounter { units, at }
    }
}

impl TokenCounter {
    pub(super) fn narrow(self) -> Option<TokenBucket> {
        Some(TokenBucket {
            units: self.units.try_into().ok()?,
            at: self.at,
        })
    }

    pub(super) fn open(effective: &Rate, now: Instant) -> TokenCounter {
        TokenCounter {
            units: capacity(effective),
            at: now,
        }
    }

    fn units_at(&self, effective: &Rate, now: Instant) -> i128 {
        let refill = i128::from(now.since_us(self.at)) * i128::from(effective.count);
        (self.units + refill).min(capacity(effective))
    }

    /// Whole tokens at `now`; 0 while the bucket owes some.
    pub(super) fn tokens_at(&self, effective: &Rate, now: Instant) -> u64 {
        u64::try_from(self.units_at(effective, now) / token(effective)).unwrap_or(0)
    }

    /// The whole tokens that are there now or arrive until `then`, if the bucket never overflows.
    pub(super) fn supply_until(&self, effective: &Rate, now: Instant, then: Instant) -> u64 {
        let refill = i128::from(then.since_us(now)) * i128::from(effective.count);
        let tokens = (self.units_at(effective, now) + refill).max(0) / token(effective);
        u64::try_from(tokens).unwrap_or(u64::MAX)
    }

    /// When the level reaches `units`, which may be in the past.
    fn reaches(&self, units: i128, effective: &Rate) -> Option<Instant> {
        if units <= self.units {
            return Some(self.at);
        }
        let per_us = Some(u128::from(effective.count)).filter(|count| *count > 0)?;
        let wait_us = units.abs_diff(self.units).div_ceil(per_us);
        Some(self.at.plus_us(i64::try_from(wait_us).unwrap_or(i64::MAX)))
    }

    pub(super) fn opening(&self, needed: u64, effective: &Rate, now: Instant) -> Opening {
        let needed = i128::from(needed) * token(effective);
        if self.units_at(effective, now) >= needed {
            return Opening::Open;
        }
        // Instants are clamped, and a deadline that has passed would fire forever.
        let at = self.reaches(needed, effective).filter(|at| *at > now);
        at.map_or(Opening::Never, Opening::At)
    }

    pub(super) fn full_at(&self, effective: &Rate) -> Instant {
        self.reaches(capacity(effective), effective)
            .unwrap_or(Instant::from_us(i64::MAX))
    }

    /// Adds or removes whole tokens.
    pub(super) fn add(&mut self, tokens: i128, effective: &Rate, now: Instant) {
        let units = self.units_at(effective, now) + tokens * token(effective);
        let debt_max = i128::from(COUNT_MAX) * token(effective);
        *self = TokenCounter {
            units: units.clamp(-debt_max, capacity(effective)),
            at: now,
        };
    }

    /// The tokens missing from a full bucket, rounded up.
    pub(super) fn missing_at(&self, effective: &Rate, now: Instant) -> u64 {
        let missing = capacity(effective).abs_diff(self.units_at(effective, now));
        u64::try_from(missing.div_ceil(token(effective).unsigned_abs())).unwrap_or(u64::MAX)
    }

    /// Like [`TokenCounter::reconfigure`], but keeps the missing tokens instead of those left (S82).
    pub(super) fn resize(&mut self, before: &Rate, after: &Rate, now: Instant) {
        let deficit = self.units_at(before, now) - capacity(before);
        *self = TokenCounter {
            units: capacity(after) + (deficit * token(after)).div_euclid(token(before)),
            at: now,
        };
    }

    pub(super) fn reconfigure(&mut self, before: &Rate, after: &Rate, now: Instant) {
        let rescaled = (self.units_at(before, now) * token(after)).div_euclid(token(before));
        *self = TokenCounter {
            units: rescaled.min(capacity(after)),
            at: now,
        };
    }

    pub(super) fn rewind(&mut self, rewind: Rewind) {
        rewind.shift([&mut self.at]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::limits::{Align, Style};

    /// Uses values that `f64` cannot represent exactly.
    #[test]
    fn large_buckets_do_not_round() {
        let effective = Rate {
            count: 1,
            window_s: 604_800,
            style: Style::TokenBucket,
            align: Align::Utc,
            burst: COUNT_MAX,
        };
        let full = capacity(&effective);
        let bucket = TokenCounter {
            units: full - 3,
            at: Instant::EPOCH,
        };
        let units = (0..5).map(|us| bucket.units_at(&effective, Instant::EPOCH.plus_us(us)));
        let units: alloc::vec::Vec<i128> = units.collect();
        assert_eq!(units, [full - 3, full - 2, full - 1, full, full]);
        assert_eq!(bucket.full_at(&effective), Instant::EPOCH.plus_us(3));
    }
}
