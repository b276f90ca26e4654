//! Calendar periods, and the boundaries that the leader supplies for them (S83).

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::check_key;
use crate::model::limits::InvalidField;
use crate::model::time::Instant;

/// Maximum number of boundaries per calendar.
pub const BOUNDARIES_MAX: usize = 128;

/// A calendar period. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Period {
    /// From midnight.
    Day,
    /// From Monday.
    Week,
    /// From the first day of the month.
    Month,
}

impl Period {
    /// The lowercase name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Period::Day => "day",
            Period::Week => "week",
            Period::Month => "month",
        }
    }

    /// The longest that the period lasts without a clock change, in seconds.
    #[must_use]
    pub const fn nominal_s(self) -> u32 {
        match self {
            Period::Day => 86_400,
            Period::Week => 604_800,
            Period::Month => 2_678_400,
        }
    }
}

/// Consecutive boundaries of one period in one time zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneCalendar {
    /// The IANA zone.
    pub time_zone: Box<str>,
    /// The period.
    pub period: Period,
    /// The instants at which a period ends, in ascending order. The first ones may have passed.
    pub boundaries: Vec<Instant>,
}

impl ZoneCalendar {
    /// Creates a calendar.
    #[must_use]
    pub fn new(time_zone: &str, period: Period, boundaries: Vec<Instant>) -> ZoneCalendar {
        ZoneCalendar {
            time_zone: time_zone.into(),
            period,
            boundaries,
        }
    }

    /// The boundaries later than `at`.
    #[must_use]
    pub fn after(&self, at: Instant) -> &[Instant] {
        &self.boundaries[self.boundaries.partition_point(|it| *it <= at)..]
    }

    pub(crate) fn key(&self) -> (Box<str>, Period) {
        (self.time_zone.clone(), self.period)
    }

    pub(crate) fn check(&self, now: Instant) -> Result<(), InvalidField> {
        check_key("time_zone", &self.time_zone)?;
        if self.boundaries.len() <= BOUNDARIES_MAX
            && self.boundaries.is_sorted_by(|one, next| one < next)
            && !self.after(now).is_empty()
        {
            return Ok(());
        }
        let given = format!("{} instants", self.boundaries.len());
        let allowed = format!("at most {BOUNDARIES_MAX}, ascending to a time later than {now}");
        Err(InvalidField::new("boundaries", given, allowed))
    }
}

/// Stands in a `time_zone` field for the zone's months that begin on this day (S133).
#[must_use]
pub fn calendar_name(zone: &str, starts_on: u8) -> Box<str> {
    if starts_on > 1 {
        format!("{zone}@{starts_on}").into()
    } else {
        zone.into()
    }
}

/// The reverse of [`calendar_name`]. No zone has an `@` in its name.
#[must_use]
pub fn split_calendar_name(name: &str) -> (&str, u8) {
    name.split_once('@')
        .and_then(|(zone, day)| Some((zone, day.parse().ok()?)))
        .unwrap_or((name, 1))
}
