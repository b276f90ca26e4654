//! Computes local boundaries from a list of UTC offsets (S24).
//!
//! Offsets are whole seconds, so boundaries are too. "After t" therefore means "at or after the
//! next whole second".

use chrono::{DateTime, Datelike};

use crate::offsets::{CYCLE_S, Offsets};

const MICROS_PER_SECOND: i64 = 1_000_000;
const MINUTE_S: i64 = 60;
const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 86_400;

/// The start of the next local second, minute, hour and day, in Unix microseconds. Each is strictly
/// after the given instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boundaries {
    /// The next second.
    pub second_us: i64,
    /// The next minute: the clock reads :00, or jumps forward into another minute.
    pub minute_us: i64,
    /// The next hour: the clock reads :00:00, or jumps forward into another hour.
    pub hour_us: i64,
    /// The next day: the local date advances.
    pub day_us: i64,
}

pub(crate) fn after(offsets: &Offsets, at_us: i64) -> Boundaries {
    let real_s = at_us.div_euclid(MICROS_PER_SECOND);
    let (at_s, cycles_s) = offsets.within_list(real_s);
    let to_us = |boundary_s: i64| (boundary_s + cycles_s).saturating_mul(MICROS_PER_SECOND);
    Boundaries {
        second_us: to_us(at_s + 1),
        minute_us: to_us(next_reading(offsets, at_s, MINUTE_S)),
        hour_us: to_us(next_reading(offsets, at_s, HOUR_S)),
        day_us: to_us(next_date(offsets, at_s, |today| today + 1)),
    }
}

pub(crate) fn week_after(offsets: &Offsets, at_us: i64) -> i64 {
    // Day 0 was a Thursday.
    date_after(offsets, at_us, |today| {
        today + 7 - (today + 3).rem_euclid(7)
    })
}

pub(crate) fn month_after(offsets: &Offsets, at_us: i64, starts_on: u8) -> i64 {
    // The day on which the period begins in a day's month, and the first of the next month.
    let month_of = |day: i64| {
        // DateTime covers one cycle of the calendar, but not every instant.
        let date =
            DateTime::from_timestamp((day * DAY_S).rem_euclid(CYCLE_S), 0).unwrap_or_default();
        let (first, days) = (day - i64::from(date.day0()), date.num_days_in_month());
        (
            first + i64::from(starts_on.clamp(1, days)) - 1,
            first + i64::from(days),
        )
    };
    date_after(offsets, at_us, |today| match month_of(today) {
        (start, _) if start > today => start,
        (_, next) => month_of(next).0,
    })
}

fn date_after(offsets: &Offsets, at_us: i64, target: impl Fn(i64) -> i64) -> i64 {
    let (at_s, cycles_s) = offsets.within_list(at_us.div_euclid(MICROS_PER_SECOND));
    (next_date(offsets, at_s, target) + cycles_s).saturating_mul(MICROS_PER_SECOND)
}

/// The first second after `at_s` at which local time is a multiple of `unit_s` or jumps forward
/// into another unit. A backward jump is a boundary only if it lands on a multiple.
fn next_reading(offsets: &Offsets, at_s: i64, unit_s: i64) -> i64 {
    let mut from_s = at_s + 1;
    let mut span = offsets.span_at(at_s);
    loop {
        let reading_s = from_s + (-(from_s + span.offset_s)).rem_euclid(unit_s);
        let Some(next) = offsets.span_after(&span) else {
            return reading_s;
        };
        if reading_s < next.start_s {
            return reading_s;
        }
        let unit_before = (next.start_s - 1 + span.offset_s).div_euclid(unit_s);
        let unit_after = (next.start_s + next.offset_s).div_euclid(unit_s);
        if unit_after > unit_before {
            return next.start_s;
        }
        from_s = next.start_s;
        span = next;
    }
}

/// The first second after `at_s` whose local date is `target(today)` or later, in days since 1970.
/// Setting the clock back across midnight does not start a new day.
fn next_date(offsets: &Offsets, at_s: i64, target: impl Fn(i64) -> i64) -> i64 {
    let mut from_s = at_s + 1;
    let mut span = offsets.span_at(at_s);
    let midnight_s = target((at_s + span.offset_s).div_euclid(DAY_S)) * DAY_S;
    loop {
        let begins_s = from_s.max(midnight_s - span.offset_s);
        match offsets.span_after(&span) {
            Some(next) if begins_s >= next.start_s => {
                from_s = next.start_s;
                span = next;
            }
            _ => return begins_s,
        }
    }
}
