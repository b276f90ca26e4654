//! Timestamps: RFC 3339 in UTC, with milliseconds.
//!
//! Nodes count in microseconds and round up for display (S30), so a client that waits until a
//! displayed time is never early. Where the exact time matters, a field ending in `_us` has it.

use std::fmt;

use chrono::{DateTime, Datelike, Timelike};
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The latest RFC 3339 time, 9999-12-31T23:59:59.999Z.
const UNIX_MS_MAX: i64 = 253_402_300_799_999;

/// A Unix time in milliseconds, from 1970 to the end of 9999.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    unix_ms: i64,
}

impl Timestamp {
    /// Converts Unix milliseconds, clamping to the years 1970 to 9999.
    #[must_use]
    pub fn from_unix_ms(unix_ms: i64) -> Self {
        Self {
            unix_ms: unix_ms.clamp(0, UNIX_MS_MAX),
        }
    }

    /// Converts Unix microseconds, rounding up (S30).
    #[must_use]
    pub fn from_unix_us_rounded_up(unix_us: i64) -> Self {
        let whole = unix_us.div_euclid(1_000);
        let part = i64::from(unix_us.rem_euclid(1_000) != 0);
        Self::from_unix_ms(whole + part)
    }

    /// Milliseconds of Unix time.
    #[must_use]
    pub fn unix_ms(self) -> i64 {
        self.unix_ms
    }

    /// Microseconds of Unix time.
    #[must_use]
    pub fn unix_us(self) -> i64 {
        self.unix_ms * 1_000
    }

    /// Parses an RFC 3339 time with any offset, rounding up to milliseconds.
    ///
    /// Returns `None` if the text is invalid or outside the years 1970 to 9999.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let instant = DateTime::parse_from_rfc3339(text).ok()?;
        let part = i64::from(!instant.timestamp_subsec_nanos().is_multiple_of(1_000_000));
        let unix_ms = instant.timestamp_millis() + part;
        (0..=UNIX_MS_MAX)
            .contains(&unix_ms)
            .then_some(Self { unix_ms })
    }

    /// Formats on the stack, because every job in a response has several timestamps.
    fn with_text<T>(self, then: impl FnOnce(&str) -> T) -> T {
        // The constructors keep the value within chrono's range.
        let at = DateTime::from_timestamp_millis(self.unix_ms).unwrap_or_default();
        let (at, millis) = (at.naive_utc(), at.timestamp_subsec_millis());
        let mut text = *b"0000-00-00T00:00:00.000Z";
        for (digits, mut value) in [
            (0..4, at.year().unsigned_abs()),
            (5..7, at.month()),
            (8..10, at.day()),
            (11..13, at.hour()),
            (14..16, at.minute()),
            (17..19, at.second()),
            (20..23, millis),
        ] {
            for digit in text[digits].iter_mut().rev() {
                *digit = b'0' + (value % 10) as u8;
                value /= 10;
            }
        }
        then(str::from_utf8(&text).unwrap_or_default())
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_text(|text| formatter.write_str(text))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.with_text(|text| serializer.serialize_str(text))
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Rfc3339;

        impl Visitor<'_> for Rfc3339 {
            type Value = Timestamp;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(
                    "an RFC 3339 timestamp from 1970 to 9999, such as 2026-03-02T12:00:17.000Z",
                )
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Timestamp, E> {
                Timestamp::parse(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
            }
        }

        deserializer.deserialize_str(Rfc3339)
    }
}

#[cfg(test)]
mod tests {
    use chrono::SecondsFormat;

    use super::*;

    #[test]
    fn text_matches_chrono() {
        let spread = (0..UNIX_MS_MAX).step_by(253_402_300_799);
        for unix_ms in spread.chain([UNIX_MS_MAX]) {
            let expected = DateTime::from_timestamp_millis(unix_ms).unwrap();
            assert_eq!(
                Timestamp::from_unix_ms(unix_ms).to_string(),
                expected.to_rfc3339_opts(SecondsFormat::Millis, true)
            );
        }
    }
}
