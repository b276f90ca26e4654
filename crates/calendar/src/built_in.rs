//! The built-in zones.
//!
//! chrono-tz does not expose its transitions, so they are found by probing once a day and
//! bisecting. Two that cancel out within a day would be missed, but the shortest span in the
//! database is four days (Freetown, 1939).

use chrono::{DateTime, Offset, TimeZone};
use chrono_tz::{IANA_TZDB_VERSION, Tz};

use crate::offsets::Offsets;
use crate::{CalendarError, TzdbSource, Zone};

/// The tzdb release of the built-in zones, such as `2025b`.
pub(crate) const VERSION: &str = IANA_TZDB_VERSION;

/// 1900-01-01T00:00:00Z. Earlier instants use the offset at this one.
const FIRST_S: i64 = -2_208_988_800;

/// 2101-01-01T00:00:00Z. The built-in zones have no transitions after 2099.
const LAST_S: i64 = 4_133_980_800;

const PROBE_EVERY_S: i64 = 86_400;

pub(crate) fn named(name: &str) -> Result<Zone, CalendarError> {
    open(name).ok_or_else(|| CalendarError::Unknown {
        name: name.to_owned(),
        directory: None,
    })
}

/// Returns `None` for an unknown name.
pub(crate) fn open(name: &str) -> Option<Zone> {
    let zone: Tz = name.parse().ok()?;
    Some(Zone::new(
        name,
        TzdbSource::BuiltIn { version: VERSION },
        offsets(zone),
    ))
}

fn offsets(zone: Tz) -> Offsets {
    let mut before_s = FIRST_S;
    let mut before = offset_at(zone, before_s);
    let mut offsets = Offsets::new(before);
    while before_s < LAST_S {
        let probe_s = before_s + PROBE_EVERY_S;
        let probed = offset_at(zone, probe_s);
        if probed != before {
            offsets.push(find_transition(zone, before_s, probe_s), probed);
        }
        (before_s, before) = (probe_s, probed);
    }
    offsets
}

/// Bisects for the transition in `(before_s, after_s]`.
fn find_transition(zone: Tz, mut before_s: i64, mut after_s: i64) -> i64 {
    let before = offset_at(zone, before_s);
    while after_s - before_s > 1 {
        let middle_s = before_s + (after_s - before_s) / 2;
        if offset_at(zone, middle_s) == before {
            before_s = middle_s;
        } else {
            after_s = middle_s;
        }
    }
    after_s
}

fn offset_at(zone: Tz, at_s: i64) -> i64 {
    // DateTime covers all of FIRST_S..=LAST_S.
    let at = DateTime::from_timestamp(at_s, 0).unwrap_or_default();
    i64::from(
        zone.offset_from_utc_datetime(&at.naive_utc())
            .fix()
            .local_minus_utc(),
    )
}
