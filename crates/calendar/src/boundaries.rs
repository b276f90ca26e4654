//! Computes local boundaries from a list of UTC offsets (S24).
//!
//! Offsets are whole seconds, so boundaries are too. "After t" therefore means "at or after the
//! next whole second".

use crate::offsets::Offsets;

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
        day_us: to_us(next_day(offsets, at_s)),
    }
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

/// The first second after `at_s` with a later local date. Setting the clock back across midnight
/// does not start a new day.
fn next_day(offsets: &Offsets, at_s: i64) -> i64 {
    let mut from_s = at_s + 1;
    let mut span = offsets.span_at(at_s);
    let midnight_s = ((at_s + span.offset_s).div_euclid(DAY_S) + 1) * DAY_S;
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
