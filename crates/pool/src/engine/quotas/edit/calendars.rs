//! Stores the period boundaries that the leader supplies (S83).

use alloc::format;
use alloc::vec::Vec;

use super::QuotaEditor;
use crate::model::calendar::{ZoneCalendar, split_calendar_name};
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{Quota, QuotaRate, TenantLimits};
use crate::model::outcome::{Outcome, Refusal};

impl QuotaEditor<'_> {
    /// Checks that each period of a quota has a valid calendar.
    pub(super) fn check_calendars(
        &self,
        quota: &Quota,
        calendars: &[ZoneCalendar],
    ) -> Result<(), InvalidField> {
        calendars.iter().try_for_each(|it| it.check(self.now()))?;
        let is_given = |period| {
            calendars
                .iter()
                .any(|it| (&*it.time_zone, it.period) == period)
        };
        match quota.periods().find(|period| !is_given(*period)) {
            Some((zone, period)) => {
                let given = format!("none for a {} in {zone:?}", period.word());
                Err(InvalidField::new("calendars", given, "one for each period"))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn set_calendar(&mut self, calendar: &ZoneCalendar) -> Result<Outcome, Refusal> {
        calendar.check(self.now()).map_err(Refusal::Invalid)?;
        if self.definitions.has_calendar(calendar)
            || self
                .definitions
                .missing_calendars(self.header.features())
                .contains(&calendar.key())
        {
            self.store_calendar(calendar);
        }
        Ok(Outcome::Done)
    }

    /// Stores those of the leader's calendars that a definition needs.
    pub(super) fn store_calendars_of(&mut self, quota: &Quota, calendars: &[ZoneCalendar]) {
        for calendar in calendars {
            let mut needed = quota.calendars(self.header.features());
            if needed.any(|period| period == (&*calendar.time_zone, calendar.period)) {
                self.store_calendar(calendar);
            }
        }
    }

    /// Stores a calendar. If that moves the next boundary, open windows move with it.
    fn store_calendar(&mut self, calendar: &ZoneCalendar) {
        let (now, period) = (self.now(), (&*calendar.time_zone, calendar.period));
        let Some(ends_at) = self
            .definitions
            .put_calendar(calendar, now, self.header.features())
        else {
            return;
        };
        let has_period = |rate: &QuotaRate| rate.period() == Some(period);
        let mut scopes: Vec<ScopeNumber> = Vec::new();
        for (_, stored) in self.definitions.quotas_by_pool() {
            let name = &*stored.quota.name;
            let rates = stored.quota.rates.iter().zip(&stored.windows);
            scopes.extend(
                rates
                    .filter(|(rate, _)| has_period(rate))
                    .map(|(_, it)| it.0),
            );
            for (plan, TenantLimits { rates, .. }) in stored.quota.tenant_limits() {
                if rates.iter().any(has_period) {
                    // An edit of the other rates would extend those whose calendar has run out.
                    let edits_all = !self.header.features().moves_only_own_period();
                    let edited = rates.iter().filter(|rate| edits_all || has_period(rate));
                    let edited = Vec::from_iter(edited.cloned());
                    self.windows.edit_tenants(
                        name,
                        plan,
                        &edited,
                        &edited,
                        self.header,
                        self.definitions,
                    );
                }
                for rate in rates.iter().filter(|rate| has_period(rate)) {
                    let tenants = self.windows.tenants_with_window(name, rate, "");
                    scopes.extend(
                        tenants
                            .filter(|(tenant, _)| self.definitions.plan_of(name, tenant) == plan)
                            .map(|(_, scope)| scope),
                    );
                }
            }
        }
        for number in scopes {
            let scope = self.windows.scope(number);
            let r#override = scope.map(|it| self.windows.rate_override(number, it));
            if let Some(window) = scope.and_then(|it| self.windows.live_window(number, it, now))
                && r#override.is_some_and(|it| !it.changes_length_of(&window.settings))
            {
                self.scopes().end_window_at(number, ends_at);
            }
        }
        if self.keeps_ledger() {
            self.bookkeeper()
                .reload_zone(split_calendar_name(period.0).0);
        }
    }
}
