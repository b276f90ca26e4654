//! The name of a billing month, such as `2026-11`.

use std::fmt;

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime};
use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::time::Timestamp;

/// A month of the years 1970 to 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Month {
    /// The year.
    pub year: u16,
    /// From 1 to 12.
    pub month: u8,
}

impl Month {
    /// Parses `YYYY-MM`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (year, month) = text.split_once('-')?;
        let parsed = Self {
            year: year.parse().ok()?,
            month: month.parse().ok()?,
        };
        let is_valid = (1970..=9999).contains(&parsed.year) && (1..=12).contains(&parsed.month);
        (is_valid && parsed.to_string() == text).then_some(parsed)
    }

    /// The month of UTC that contains a time.
    #[must_use]
    pub fn of(at: Timestamp) -> Self {
        let date = DateTime::from_timestamp_millis(at.unix_ms()).unwrap_or_default();
        Self {
            year: date.year().try_into().unwrap_or_default(),
            month: date.month().try_into().unwrap_or_default(),
        }
    }

    /// A later or earlier month.
    #[must_use]
    pub fn plus(self, months: i32) -> Self {
        let index = (i32::from(self.year) * 12 + i32::from(self.month) - 1).saturating_add(months);
        Self {
            year: index.div_euclid(12).try_into().unwrap_or_default(),
            month: (index.rem_euclid(12) + 1).try_into().unwrap_or_default(),
        }
    }

    /// When it begins in UTC.
    #[must_use]
    pub fn start(self) -> Timestamp {
        let date = NaiveDate::from_ymd_opt(self.year.into(), self.month.into(), 1);
        let midnight = date.unwrap_or_default().and_time(NaiveTime::MIN);
        Timestamp::from_unix_ms(midnight.and_utc().timestamp_millis())
    }
}

impl fmt::Display for Month {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:04}-{:02}", self.year, self.month)
    }
}

impl Serialize for Month {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Month {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let expected = &"a year and month, such as 2026-11";
        Self::parse(&text).ok_or_else(|| D::Error::invalid_value(Unexpected::Str(&text), expected))
    }
}

#[cfg(test)]
mod tests {
    use super::Month;

    #[test]
    fn only_canonical_months_parse() {
        assert_eq!(Month::parse("2026-01").unwrap().to_string(), "2026-01");
        for text in ["2026-1", "2026-13", "26-11", "2026-11-01", "+2026-11", ""] {
            assert_eq!(Month::parse(text), None, "{text}");
        }
    }
}
