//! Supplies the calendars that a command carries (S83).

use fermata_calendar::{CalendarError, Zone};
use fermata_pool::ClusterState;
use fermata_pool::command::TimeChange;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{Period, Quota, ZoneCalendar, split_calendar_name};
use fermata_pool::time::Instant;

use super::replica::Replica;
use crate::cluster::peer_status;
use crate::core::clock;

impl Replica {
    /// Opens a time zone with this node's rules. The first use of a zone reads its file.
    ///
    /// # Errors
    /// The zone is unknown, or its file cannot be read.
    pub fn zone(&self, name: &str) -> Result<Zone, CalendarError> {
        self.inner.core.zones.open(name)
    }

    /// The calendars for a command that stores `quota`, one for each of its zones and periods. The
    /// first use of a zone reads its file.
    ///
    /// # Errors
    /// A rate has a time zone that this node cannot open.
    pub fn calendars_for(&self, quota: &Quota) -> Result<Vec<ZoneCalendar>, InvalidField> {
        let core = &self.inner.core;
        let now = core.now();
        let mut calendars: Vec<ZoneCalendar> = Vec::new();
        let of_plans = quota
            .options
            .plans
            .iter()
            .map(|plan| (format!("plans.{}.rates", plan.name), &plan.limits.rates));
        let own = [
            ("rates".to_owned(), &quota.rates),
            ("per_tenant.rates".to_owned(), &quota.per_tenant.rates),
        ];
        for (field, rates) in own.into_iter().chain(of_plans) {
            for (position, rate) in rates.iter().enumerate() {
                let is_new = |period: &_| {
                    let mut known = calendars.iter();
                    known.all(|it| (&*it.time_zone, it.period) != *period)
                };
                let Some(period) = rate.period().filter(is_new) else {
                    continue;
                };
                let calendar = core.zones.calendar(period, now);
                calendars.push(calendar.map_err(|error| {
                    if matches!(error, CalendarError::Read { .. }) {
                        tracing::warn!(%error, "cannot open a time zone");
                    }
                    InvalidField::new(
                        format!("{field}[{position}].time_zone"),
                        format_args!("{:?}", split_calendar_name(period.0).0),
                        "an IANA time zone such as Europe/Berlin or UTC",
                    )
                })?);
            }
        }
        for period in quota.calendars(core.state.read(ClusterState::features)) {
            if calendars
                .iter()
                .all(|known| (&*known.time_zone, known.period) != period)
            {
                calendars.extend(core.zones.calendar(period, now));
            }
        }
        Ok(calendars)
    }

    /// The change that sets cluster time to the clocks of a majority. `None` if no majority agrees.
    pub async fn time_change(&self) -> Option<TimeChange> {
        let core = &self.inner.core;
        peer_status::resample_clocks(core).await;
        let to = clock::stamp(&core.zone, core.with_readings(|it| it.agreed_us())?);
        let stored = self.read(|state| Vec::from_iter(state.calendars().cloned()));
        let calendars = stored
            .iter()
            .filter_map(|it| core.zones.calendar((&it.time_zone, it.period), to.at).ok());
        Some(TimeChange::new(to, calendars.collect()))
    }

    /// The boundaries of a period from the last 40 days on. Empty if the zone cannot be opened.
    #[must_use]
    pub fn recent_boundaries(&self, period: (&str, Period)) -> Vec<Instant> {
        self.inner
            .core
            .zones
            .calendar(period, self.now())
            .map_or_default(|calendar| calendar.boundaries)
    }

    /// When the next month begins after `at`, if months begin on this day. `None` if the zone cannot be opened.
    #[must_use]
    pub fn month_after(&self, (zone, starts_on): (&str, u8), at: Instant) -> Option<Instant> {
        let zone = self.inner.core.zones.open(zone).ok()?;
        Some(Instant::from_us(
            zone.day_of_month_after(at.us(), starts_on),
        ))
    }
}
