//! Supplies the calendars of a quota that is about to be stored (S83).

use super::replica::Replica;
use fermata_calendar::CalendarError;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{Quota, ZoneCalendar};

impl Replica {
    /// The calendars for a command that stores `quota`, one for each of its zones and periods. The
    /// first use of a zone reads its file.
    ///
    /// # Errors
    /// A rate has a time zone that this node cannot open.
    pub fn calendars_for(&self, quota: &Quota) -> Result<Vec<ZoneCalendar>, InvalidField> {
        let core = &self.inner.core;
        let (last_stamp, now) = (core.state.read(|pool| pool.stamp().at), core.now());
        let mut calendars: Vec<ZoneCalendar> = Vec::new();
        for (field, rates) in [
            ("rates", &quota.rates),
            ("per_tenant.rates", &quota.per_tenant.rates),
        ] {
            for (position, rate) in rates.iter().enumerate() {
                let is_new = |period: &_| {
                    let mut known = calendars.iter();
                    known.all(|it| (&*it.time_zone, it.period) != *period)
                };
                let Some(period) = rate.period().filter(is_new) else {
                    continue;
                };
                let calendar = core.zones.calendar(period, last_stamp, now);
                calendars.push(calendar.map_err(|error| {
                    if matches!(error, CalendarError::Read { .. }) {
                        tracing::warn!(%error, "cannot open a time zone");
                    }
                    InvalidField::new(
                        format!("{field}[{position}].time_zone"),
                        format_args!("{:?}", period.0),
                        "an IANA time zone such as Europe/Berlin or UTC",
                    )
                })?);
            }
        }
        Ok(calendars)
    }
}
