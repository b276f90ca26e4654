//! Parses time arguments: `14:00`, `2h` or RFC 3339.
//!
//! Times of day and durations use this machine's time zone and clock, which may differ from the
//! nodes'. Responses show the result in UTC.

use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::named_quotas::Quota;
use fermata_api::time::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

use super::duration::parse_s;
use crate::error::CommandError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    At(Timestamp),
    /// The next occurrence of this local time of day.
    Clock(Time),
}

#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(crate) struct ExpiryArgs {
    /// Expire at the next occurrence of a local time such as 14:00, or at an RFC 3339 timestamp
    /// [default: never]
    #[arg(long, value_name = "TIME", value_parser = until)]
    until: Option<Until>,
    /// Expire after a duration such as 90s, 15m, 2h or 1d
    #[arg(long = "for", id = "duration_s", value_name = "DURATION", value_parser = duration_s)]
    duration_s: Option<u64>,
}

impl ExpiryArgs {
    pub(crate) fn timestamp(&self) -> Result<Option<Timestamp>, CommandError> {
        Ok(match (self.until, self.duration_s) {
            (Some(Until::At(at)), _) => Some(at),
            (Some(Until::Clock(time)), _) => {
                let at = next_local(time).map_err(|error| CommandError::Setting {
                    name: "--until",
                    given: time.to_string(),
                    allowed: format!(
                        "expected an RFC 3339 timestamp because local time is unavailable: {error}"
                    ),
                })?;
                Some(at)
            }
            (None, Some(duration_s)) => Some(after_s(duration_s)),
            (None, None) => None,
        })
    }
}

/// Parses `14:00`, `14:00:30` or an RFC 3339 timestamp.
pub(crate) fn until(text: &str) -> Result<Until, String> {
    if let Some(at) = Timestamp::parse(text) {
        return Ok(Until::At(at));
    }
    let is_clock = text.contains(':') && text.bytes().all(|b| b.is_ascii_digit() || b == b':');
    let time = text.parse().ok().filter(|_| is_clock);
    time.map(Until::Clock).ok_or_else(|| {
        "expected a time of day such as 14:00, or an RFC 3339 timestamp such as \
         2026-03-02T14:00:00Z"
            .to_owned()
    })
}

/// Parses a duration that ends now, a local midnight or an RFC 3339 timestamp.
pub(crate) fn past(text: &str) -> Result<Timestamp, String> {
    let ago = || {
        let ago_ms = duration_s(text).ok()? * 1_000;
        Some(Timestamp::from_unix_ms(
            now().unix_ms().saturating_sub_unsigned(ago_ms),
        ))
    };
    let midnight = || midnight(text, now(), &TimeZone::try_system().ok()?);
    Timestamp::parse(text)
        .or_else(ago)
        .or_else(midnight)
        .ok_or_else(|| {
            "expected a duration such as 12h or 30d, today, yesterday, month, a date such as \
             2026-03-02, or an RFC 3339 timestamp"
                .to_owned()
        })
}

/// A result of [`past`] that can still be moved to a quota's calendar.
#[derive(Clone, Debug)]
pub(crate) struct Past {
    text: String,
    local: Timestamp,
}

impl Past {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            text: text.to_owned(),
            local: past(text)?,
        })
    }

    /// The same midnight in the calendar of the budget that governs the quota, if there is one.
    pub(crate) fn of_quota(&self, quota: &Quota) -> Timestamp {
        let start = Self::calendar(quota).and_then(|(zone, billing_day)| {
            if self.text == "month" {
                month_start(billing_day, now(), &zone)
            } else {
                midnight(&self.text, now(), &zone)
            }
        });
        start.unwrap_or(self.local)
    }

    /// The zone and billing day.
    fn calendar(quota: &Quota) -> Option<(TimeZone, u8)> {
        let calendar = quota.usage.as_ref()?.calendar.as_ref()?;
        Some((TimeZone::get(&calendar.time_zone).ok()?, calendar.starts_on))
    }
}

/// The start of the billing month that contains `now`.
fn month_start(billing_day: u8, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
    let instant = jiff::Timestamp::from_millisecond(now.unix_ms()).ok()?;
    let today = zone.to_datetime(instant).date();
    let mut dates = today.series(jiff::Span::new().days(-1)).take(31);
    let day = billing_day.cast_signed();
    let first = dates.find(|date| date.day() == date.days_in_month().min(day))?;
    midnight(&first.to_string(), now, zone)
}

/// The start of the named day.
fn midnight(day: &str, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
    let now = jiff::Timestamp::from_millisecond(now.unix_ms()).ok()?;
    let today = zone.to_datetime(now).date();
    let date = match day {
        "today" => today,
        "month" => today.first_of_month(),
        "yesterday" => today.yesterday().ok()?,
        // `Date` would also parse a date with a time, and drop the time.
        _ => Date::strptime("%Y-%m-%d", day).ok()?,
    };
    let start = zone.to_ambiguous_timestamp(date.to_datetime(Time::MIN));
    Some(Timestamp::from_unix_ms(
        start.compatible().ok()?.as_millisecond(),
    ))
}

/// Requires a unit, since someone who types `--for 2` rarely means seconds.
fn duration_s(text: &str) -> Result<u64, String> {
    parse_s(text)
        .filter(|_| text.ends_with(char::is_alphabetic))
        .filter(|seconds| (1..=DURATION_S_MAX).contains(seconds))
        .ok_or_else(|| "expected a duration such as 90s, 15m, 2h or 1d, up to 366d".to_owned())
}

/// The time `duration_s` seconds from now.
pub(crate) fn after_s(duration_s: u64) -> Timestamp {
    let duration_ms = duration_s.saturating_mul(1_000);
    Timestamp::from_unix_ms(now().unix_ms().saturating_add_unsigned(duration_ms))
}

/// The next occurrence of `time` in the system time zone.
pub(crate) fn next_local(time: Time) -> Result<Timestamp, jiff::Error> {
    next(time, now(), &TimeZone::try_system()?)
}

/// Unix time in microseconds, for journals and the demo. Scheduling decisions never use it.
pub(crate) fn now_us() -> i64 {
    jiff::Timestamp::now().as_microsecond()
}

pub(crate) fn now() -> Timestamp {
    Timestamp::from_unix_ms(jiff::Timestamp::now().as_millisecond())
}

/// The first occurrence of `time` after `now`. If daylight saving repeats it, both occurrences
/// count. If it is skipped, the earlier UTC offset applies.
fn next(time: Time, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, jiff::Error> {
    let now = jiff::Timestamp::from_millisecond(now.unix_ms())?;
    let today = zone.to_datetime(now).date();
    let on = |date: Date| zone.to_ambiguous_timestamp(date.to_datetime(time));
    let tomorrow = on(today.tomorrow()?).compatible()?;
    let today = [on(today).compatible()?, on(today).later()?];
    let at = today.into_iter().find(|at| *at > now).unwrap_or(tomorrow);
    Ok(Timestamp::from_unix_ms(at.as_millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_of_day_resolves_to_its_next_occurrence() {
        // Forward on the last Sunday of March at 02:00, back on the last of October at 03:00.
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let cases = [
            (
                "14:00",
                "2026-03-02T12:59:59.999Z",
                "2026-03-02T13:00:00.000Z",
            ),
            (
                "14:00",
                "2026-03-02T13:00:00.000Z",
                "2026-03-03T13:00:00.000Z",
            ),
            (
                "00:00",
                "2026-03-02T12:00:00.000Z",
                "2026-03-02T23:00:00.000Z",
            ),
            (
                "14:00:30",
                "2026-07-02T12:00:29Z",
                "2026-07-02T12:00:30.000Z",
            ),
            ("14:00", "2026-03-28T13:00:00Z", "2026-03-29T12:00:00.000Z"),
            ("02:30", "2026-03-29T00:00:00Z", "2026-03-29T01:30:00.000Z"),
            ("02:30", "2026-10-25T00:00:00Z", "2026-10-25T00:30:00.000Z"),
            ("02:30", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00.000Z"),
            ("02:30", "2026-10-25T01:30:00Z", "2026-10-26T01:30:00.000Z"),
        ];
        for (clock, now, expected) in cases {
            let Ok(Until::Clock(time)) = until(clock) else {
                panic!("{clock} is a time of day");
            };
            let now = Timestamp::parse(now).expect("an instant");
            let at = next(time, now, &berlin).expect("in range");
            assert_eq!(at.to_string(), expected, "{clock} after {now}");
        }
    }

    #[test]
    fn timestamps_parse_and_malformed_times_fail() {
        let at = Timestamp::parse("2026-03-02T14:00:00+01:00");
        assert_eq!(until("2026-03-02T14:00:00+01:00").ok(), at.map(Until::At));
        for wrong in [
            "",
            "14",
            "24:00",
            "14:60",
            "2pm",
            "14:00Z",
            "2026-03-02",
            "T14:00",
        ] {
            assert!(until(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn named_days_start_at_local_midnight() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let now = Timestamp::parse("2026-03-29T22:30:00Z").expect("a time");
        for (day, expected) in [
            ("today", "2026-03-29T22:00:00Z"),
            ("yesterday", "2026-03-28T23:00:00Z"),
            ("2026-03-02", "2026-03-01T23:00:00Z"),
        ] {
            assert_eq!(midnight(day, now, &berlin), Timestamp::parse(expected));
        }
        for text in ["30", "2026-03-02T14:00", "2026-02-30"] {
            assert!(past(text).is_err(), "{text}");
        }
    }

    #[test]
    fn billing_month_starts_on_its_day_or_the_last_one() {
        let kolkata = TimeZone::posix("IST-5:30").expect("a zone");
        for (day, now, expected) in [
            (1, "2026-03-31T18:29:59Z", "2026-02-28T18:30:00Z"),
            (1, "2026-03-31T18:30:00Z", "2026-03-31T18:30:00Z"),
            (15, "2026-01-14T12:00:00Z", "2025-12-14T18:30:00Z"),
            (31, "2026-03-30T12:00:00Z", "2026-02-27T18:30:00Z"),
        ] {
            let now = Timestamp::parse(now).expect("a time");
            assert_eq!(month_start(day, now, &kolkata), Timestamp::parse(expected));
        }
    }

    #[test]
    fn duration_requires_a_unit() {
        let cases = [
            ("1s", 1),
            ("90s", 90),
            ("15m", 900),
            ("2h", 7_200),
            ("1h30m", 5_400),
            ("366d", 31_622_400),
        ];
        for (text, seconds) in cases {
            assert_eq!(duration_s(text), Ok(seconds));
        }
        for wrong in [
            "",
            "5",
            "m",
            "0m",
            "-1m",
            "1.5h",
            "1w",
            "367d",
            "1h30",
            "18446744073709551615d",
        ] {
            assert!(duration_s(wrong).is_err(), "{wrong:?}");
        }
    }
}
