//! Lets croner search in a [`Zone`](crate::Zone), so that schedules and windows follow the same zone rules.

use std::cmp::Ordering;

use croner::{CivilDate, CivilDateTime, CivilTime, CronDateTime, CronError, Resolution, Weekday};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use crate::offsets::Offsets;

/// More than any offset, and less than half the time between two transitions.
const DAY_S: i64 = 86_400;

/// An instant, with its wall clock time in a zone.
#[derive(Clone, Copy)]
pub(crate) struct LocalTime<'a> {
    offsets: &'a Offsets,
    /// Unix seconds.
    pub(crate) at_s: i64,
    wall: DateTime,
}

impl<'a> LocalTime<'a> {
    /// `None` outside the years -9999 to 9999.
    pub(crate) fn new(offsets: &'a Offsets, at_s: i64) -> Option<Self> {
        let wall = Timestamp::from_second(at_s.checked_add(offsets.offset_at(at_s))?).ok()?;
        Some(Self {
            offsets,
            at_s,
            wall: Offset::UTC.to_datetime(wall),
        })
    }
}

/// A wall clock time as Unix seconds, as if it were in UTC.
fn seconds_of(civil: CivilDateTime) -> Option<i64> {
    let parts = [
        civil.month(),
        civil.day(),
        civil.hour(),
        civil.minute(),
        civil.second(),
    ];
    let [month, day, hour, minute, second] = parts.map(|part| part as i8);
    let year = civil.year().try_into().ok()?;
    let wall = DateTime::new(year, month, day, hour, minute, second, 0).ok()?;
    Some(Offset::UTC.to_timestamp(wall).ok()?.as_second())
}

impl CronDateTime for LocalTime<'_> {
    fn to_civil(&self) -> CivilDateTime {
        let wall = self.wall;
        let parts = [
            wall.month(),
            wall.day(),
            wall.hour(),
            wall.minute(),
            wall.second(),
        ];
        let [month, day, hour, minute, second] = parts.map(|part| part as u32);
        CivilDateTime::new(
            CivilDate::from_parts_unchecked(wall.year().into(), month, day),
            CivilTime::from_parts_unchecked(hour, minute, second),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.wall.weekday().to_sunday_zero_offset() as u32)
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let wall_s = seconds_of(civil).ok_or(CronError::InvalidDate)?;
        // The offsets before and after any transition nearby are the only candidates.
        let [earlier, later] = [wall_s - DAY_S, wall_s + DAY_S].map(|probe_s| {
            let offset_s = self.offsets.offset_at(probe_s);
            let at_s = wall_s - offset_s;
            Self::new(self.offsets, at_s).filter(|_| self.offsets.offset_at(at_s) == offset_s)
        });
        Ok(match (earlier, later) {
            (Some(earlier), Some(later)) if earlier.at_s != later.at_s => {
                Resolution::Ambiguous(earlier, later)
            }
            (Some(only), _) | (None, Some(only)) => Resolution::Single(only),
            (None, None) => Resolution::Gap,
        })
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        Self::new(self.offsets, self.at_s.checked_add(seconds)?)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.at_s.cmp(&other.at_s)
    }
}
