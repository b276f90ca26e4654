//! Time as data.
//!
//! The state machine never reads a clock. The leader writes a [`Stamp`] into each entry, with the
//! time and the next local second, minute, hour and day boundaries. A replica's own clock and time
//! zone therefore have no effect (S36, S37).
//!
//! Instants are microseconds of Unix time, without leap seconds. Displayed times round up to
//! milliseconds, so a client that waits until then is never early (S30).

use core::fmt;
use serde::{Deserialize, Serialize};

/// Microseconds in a second.
pub const SECOND_US: i64 = 1_000_000;

/// The end of the year 9999, in microseconds. Instants are clamped to it, so adding a valid
/// duration cannot overflow.
pub const INSTANT_US_MAX: i64 = 253_402_300_800 * SECOND_US;

/// A point in time: microseconds since 1970-01-01T00:00:00Z.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Instant(i64);

impl Instant {
    /// The Unix epoch, which precedes any real timestamp.
    pub const EPOCH: Instant = Instant(0);

    /// The end of something that time alone does not end.
    pub(crate) const FOREVER: Instant = Instant(INSTANT_US_MAX);

    /// Converts Unix microseconds, clamping to `0..=INSTANT_US_MAX`.
    #[must_use]
    pub const fn from_us(us: i64) -> Instant {
        if us < 0 {
            Instant(0)
        } else if us > INSTANT_US_MAX {
            Instant(INSTANT_US_MAX)
        } else {
            Instant(us)
        }
    }

    /// Converts Unix milliseconds.
    #[must_use]
    pub const fn from_ms(ms: i64) -> Instant {
        Instant::from_us(ms.saturating_mul(1_000))
    }

    /// Microseconds since 1970.
    #[must_use]
    pub const fn us(self) -> i64 {
        self.0
    }

    /// Milliseconds since 1970, rounded up (S30).
    #[must_use]
    pub const fn ms_up(self) -> i64 {
        (self.0 + 999).div_euclid(1_000)
    }

    /// Adds microseconds, saturating at [`INSTANT_US_MAX`].
    #[must_use]
    pub const fn plus_us(self, us: i64) -> Instant {
        Instant::from_us(self.0.saturating_add(us))
    }

    /// Adds seconds, saturating at [`INSTANT_US_MAX`].
    #[must_use]
    pub const fn plus_s(self, seconds: u64) -> Instant {
        const SECONDS_MAX: u64 = (INSTANT_US_MAX / SECOND_US) as u64;
        let seconds = if seconds > SECONDS_MAX {
            SECONDS_MAX
        } else {
            seconds
        };
        self.plus_us(seconds as i64 * SECOND_US)
    }

    /// Microseconds from `earlier` to this instant; 0 if it is not earlier.
    #[must_use]
    pub const fn since_us(self, earlier: Instant) -> i64 {
        if self.0 > earlier.0 {
            self.0 - earlier.0
        } else {
            0
        }
    }
}

/// Format 1 audit records store this text, so it must not change.
impl fmt::Display for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.ms_up();
        let (days, of_day) = (ms.div_euclid(86_400_000), ms.rem_euclid(86_400_000));
        let (year, month, day) = civil_from_days(days);
        write!(
            f,
            "{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}.{:03}Z",
            of_day / 3_600_000,
            of_day / 60_000 % 60,
            of_day / 1_000 % 60,
            of_day % 1_000
        )
    }
}

/// Converts days since 1970 to a proleptic Gregorian date, using 400-year cycles that start on 1
/// March.
pub(crate) const fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let shifted = days + 719_468;
    let era = shifted.div_euclid(146_097);
    let day_of_era = shifted.rem_euclid(146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 {
        month_from_march + 3
    } else {
        month_from_march - 9
    };
    let year = year_of_era + era * 400 + if month <= 2 { 1 } else { 0 };
    (year, month, day)
}

/// The clock boundaries strictly after an instant, in the leader's time zone (S24).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Boundaries {
    /// The next local second.
    pub second: Instant,
    /// The next local minute.
    pub minute: Instant,
    /// The next local hour.
    pub hour: Instant,
    /// The start of the next local day.
    pub day: Instant,
}

impl Boundaries {
    /// The boundaries of UTC after an instant.
    #[must_use]
    pub const fn utc(at: Instant) -> Boundaries {
        Boundaries {
            second: next_multiple(at, 1),
            minute: next_multiple(at, 60),
            hour: next_multiple(at, 3_600),
            day: next_multiple(at, 86_400),
        }
    }
}

/// The end of the window `[k·W, (k+1)·W)` of Unix time that holds an instant (S25).
#[must_use]
pub(crate) const fn next_multiple(at: Instant, window_s: u32) -> Instant {
    let length = window_s as i64 * SECOND_US;
    Instant::from_us((at.us().div_euclid(length) + 1) * length)
}

/// Computes the local boundaries after an instant. Only predictions use it; entries carry their own
/// boundaries.
pub type Calendar<'a> = &'a dyn Fn(Instant) -> Boundaries;

/// The timestamp of a log entry (S36).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Stamp {
    /// The later of the leader's clock and the previous timestamp.
    pub at: Instant,
    /// The local boundaries after `at`.
    pub boundaries: Boundaries,
}

impl Stamp {
    /// Creates a timestamp with UTC boundaries.
    #[must_use]
    pub const fn utc(at: Instant) -> Stamp {
        Stamp {
            at,
            boundaries: Boundaries::utc(at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn displays_as_rfc_3339_rounded_up() {
        assert_eq!(Instant::from_us(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Instant::from_us(1).to_string(), "1970-01-01T00:00:00.001Z");
        assert_eq!(
            Instant::from_ms(1_772_452_817_250).to_string(),
            "2026-03-02T12:00:17.250Z"
        );
        assert_eq!(
            Instant::from_ms(951_782_399_999).to_string(),
            "2000-02-28T23:59:59.999Z"
        );
        assert_eq!(
            Instant::from_ms(951_825_600_000).to_string(),
            "2000-02-29T12:00:00.000Z"
        );
    }

    #[test]
    fn no_allowed_sum_overflows() {
        let last = Instant::from_us(i64::MAX);
        assert_eq!(last.us(), INSTANT_US_MAX);
        assert_eq!(last.plus_s(u64::MAX), last);
        assert_eq!(next_multiple(last, 604_800), last);
    }
}
