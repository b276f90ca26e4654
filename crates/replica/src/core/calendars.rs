//! Computes the period boundaries that the leader puts into the log (S83).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fermata_calendar::{CalendarError, Zone};
use fermata_pool::ledger::DAYS_KEPT_US;
use fermata_pool::named_quota::{BOUNDARIES_MAX, Period, ZoneCalendar, split_calendar_name};
use fermata_pool::time::Instant;

/// The zones opened so far. Only existing ones are kept, so the zone database bounds their number.
#[derive(Debug, Default)]
pub(crate) struct Zones(Mutex<BTreeMap<Box<str>, Zone>>);

impl Zones {
    /// The period boundaries around `now`. They reach back as far as the ledger keeps daily totals,
    /// which includes the start of any current period.
    pub(crate) fn calendar(
        &self,
        (name, period): (&str, Period),
        now: Instant,
    ) -> Result<ZoneCalendar, CalendarError> {
        let (zone, starts_on) = split_calendar_name(name);
        let zone = self.open(zone)?;
        let next = |at: &Instant| {
            let next = Instant::from_us(match period {
                Period::Day => zone.boundaries_after(at.us()).day_us,
                Period::Week => zone.week_after(at.us()),
                Period::Month => zone.day_of_month_after(at.us(), starts_on),
            });
            // Stop at the largest instant, where boundaries no longer advance.
            (next > *at).then_some(next)
        };
        let from = now.plus_us(-DAYS_KEPT_US);
        let boundaries = std::iter::successors(next(&from), next).take(BOUNDARIES_MAX);
        Ok(ZoneCalendar::new(name, period, boundaries.collect()))
    }

    pub(crate) fn open(&self, name: &str) -> Result<Zone, CalendarError> {
        if let Some(zone) = self.lock().get(name) {
            return Ok(zone.clone());
        }
        // These files are no IANA zones, and each host has its own or none.
        if matches!(name, "localtime" | "posixrules") || name.starts_with("posix/") {
            let name = name.to_owned();
            return Err(CalendarError::BadName { name });
        }
        let zone = Zone::named(name)?;
        // Not under `name`, which has any number of spellings.
        self.lock().insert(zone.name().into(), zone.clone());
        Ok(zone)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Box<str>, Zone>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
