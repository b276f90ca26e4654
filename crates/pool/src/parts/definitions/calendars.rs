//! The boundaries of days, weeks and months. The leader supplies them through the log, because the
//! nodes' time zone databases may differ (S83).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use crate::model::calendar::{Period, ZoneCalendar};
use crate::model::format::Features;
use crate::model::id::QuotaWindow;
use crate::model::named_quota::Quota;
use crate::model::rate::RateOverride;
use crate::model::time::{Instant, Stamp};
use crate::parts::definitions::Definitions;

impl Definitions {
    /// The zones and periods that quotas need but have no calendar for, as after the upgrade to
    /// format 4.
    pub(crate) fn missing_calendars(&self, features: Features) -> BTreeSet<(Box<str>, Period)> {
        let needed = self
            .quotas_by_pool()
            .flat_map(|(_, stored)| stored.quota.calendars(features));
        let mut missing = BTreeSet::from_iter(needed.map(|(zone, period)| (zone.into(), period)));
        for calendar in self.calendars() {
            missing.remove(&calendar.key());
        }
        missing
    }

    /// The calendars that quotas use (S83).
    pub(crate) fn calendars(&self) -> impl Iterator<Item = &ZoneCalendar> {
        self.tables.calendars.iter().map(|(_, calendar)| calendar)
    }

    pub(crate) fn time_changes(&self) -> u64 {
        self.tables.time_changes.get(&()).copied().unwrap_or(0)
    }

    pub(crate) fn count_time_change(&mut self) {
        self.tables.time_changes.insert((), self.time_changes() + 1);
    }

    pub(crate) fn has_calendar(&self, calendar: &ZoneCalendar) -> bool {
        self.tables.calendars.get(&calendar.key()).is_some()
    }

    /// Stores a calendar. Returns the new end of the current period, if it has moved.
    pub(crate) fn put_calendar(
        &mut self,
        calendar: &ZoneCalendar,
        now: Instant,
        features: Features,
    ) -> Option<Instant> {
        let period = (&*calendar.time_zone, calendar.period);
        let before = self
            .has_calendar(calendar)
            .then(|| self.period_end(period, now));
        let mut stored = calendar.clone();
        if let Some(old) = self
            .tables
            .calendars
            .get(&calendar.key())
            .filter(|_| features.has_ledger())
        {
            // The ledger needs to know when the current period began.
            let past = old.boundaries.iter().copied().filter(|at| *at <= now);
            let start = past
                .max()
                .filter(|_| stored.boundaries.first().is_some_and(|at| *at > now));
            stored.boundaries.splice(..0, start);
        }
        self.tables.calendars.insert(calendar.key(), stored);
        let after = self.period_end(period, now);
        (before? != after).then_some(after)
    }

    /// The end of the period that contains `at` (S83).
    pub(crate) fn period_end(&self, (zone, period): (&str, Period), at: Instant) -> Instant {
        let calendar = self.tables.calendars.get(&(zone.into(), period));
        let known = calendar.and_then(|calendar| calendar.after(at).first().copied());
        known.unwrap_or(at.plus_s(u64::from(period.nominal_s()) + 86_400))
    }

    /// The end of a quota's day of usage. It is that of UTC unless the quota's zone has a calendar.
    pub(crate) fn midnight_after(&self, quota: &Quota, at: Instant) -> Instant {
        let calendar = quota
            .time_zone()
            .and_then(|zone| self.tables.calendars.get(&(zone.into(), Period::Day)));
        let known = calendar.and_then(|calendar| calendar.after(at).first().copied());
        known.unwrap_or(Stamp::utc(at).boundaries.day)
    }

    /// [`Definitions::window_end`] for a window ID.
    pub(crate) fn end_of_window(&self, id: &str, period: (&str, Period), at: Instant) -> Instant {
        let window = QuotaWindow::parse(id);
        let holder = window
            .as_ref()
            .and_then(|it| Some((&*it.quota, it.tenant?)));
        self.window_end(period, holder, at)
    }

    /// The timestamp from which a window takes its boundary: with the end of its period in place
    /// of the next day, if it has a period that no override replaces.
    pub(crate) fn stamp_for(
        &self,
        window: &str,
        r#override: RateOverride,
        mut stamp: Stamp,
    ) -> Stamp {
        if self.tables.calendars.len() > 0
            && let Some(rate) = self.quota_rate_of(window)
            && !r#override.changes_length_of(&rate.settings())
            && let Some(period) = rate.period()
        {
            stamp.boundaries.day = self.end_of_window(window, period, stamp.at);
        }
        stamp
    }
}
