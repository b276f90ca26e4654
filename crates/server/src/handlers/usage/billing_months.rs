//! When the billing months of a quota and its tenants begin (S153).
//!
//! A month ends by the time zone and billing day that were in effect at the time, and the next
//! month begins at that instant. Changing them therefore alters no invoiced month and skips no day.

use std::ops::Range;
use std::sync::Arc;

use fermata_api::usage::Month;
use fermata_pool::ClusterState;
use fermata_pool::ledger::FormerCalendar;
use fermata_pool::time::{Instant, SECOND_US};
use fermata_replica::Replica;

/// The months that the ledger keeps, and one on either side.
const MONTHS_BACK: i32 = 15;

pub(super) struct BillingMonths<'a> {
    replica: &'a Replica,
    quota: &'a str,
    former: Vec<FormerCalendar>,
    /// `None` if the quota has no budget.
    pub(super) time_zone: Option<Box<str>>,
    starts_on: u8,
}

impl<'a> BillingMonths<'a> {
    pub(super) fn of(replica: &'a Replica, state: &ClusterState, quota: &'a str) -> Self {
        let former = state.former_calendars(quota, None).to_vec();
        // A deleted quota keeps its last calendar.
        let last = former.last().filter(|_| state.quota(quota).is_none());
        let last = last.and_then(|it| it.time_zone.as_deref().zip(it.starts_on));
        let current = state.governing_calendar(quota).or(last);
        Self {
            replica,
            quota,
            time_zone: current.map(|(zone, _)| zone.into()),
            starts_on: current.map_or(1, |(_, day)| day),
            former,
        }
    }

    fn end_by(&self, zone: &str, starts_on: u8, month: Month) -> Option<Instant> {
        // Two days before the earliest date on which the next month can begin, in any zone.
        let days = i64::from(starts_on.min(28)) - 3;
        let before = Instant::from_ms(month.plus(1).start().unix_ms());
        let before = before.plus_us(days * 86_400 * SECOND_US);
        self.replica.month_after((zone, starts_on), before)
    }

    /// The calendar by which a month ends.
    fn calendar_of(&self, month: Month) -> (&str, u8) {
        let former = self.former.iter().find_map(|former| {
            let (zone, starts_on) = (former.time_zone.as_deref()?, former.starts_on?);
            (self.end_by(zone, starts_on, month)? <= former.until).then_some((zone, starts_on))
        });
        former.unwrap_or((self.time_zone.as_deref().unwrap_or("UTC"), self.starts_on))
    }

    fn end(&self, month: Month) -> Option<Instant> {
        let (zone, starts_on) = self.calendar_of(month);
        self.end_by(zone, starts_on, month)
    }

    /// `None` if this node cannot open a zone.
    pub(super) fn range(&self, month: Month) -> Option<Range<Instant>> {
        Some(self.end(month.plus(-1))?..self.end(month)?)
    }

    /// The starts of the months that the ledger can have, and of the next.
    pub(super) fn starts(&self, current: Month) -> Vec<Instant> {
        let months = (-MONTHS_BACK..=1).map(|months| current.plus(months));
        months.filter_map(|month| self.end(month)).collect()
    }

    /// The month of a tenant that has or had its own billing day.
    pub(super) fn of_tenant(
        &self,
        state: &ClusterState,
        tenant: &Arc<str>,
        month: Month,
    ) -> Option<Range<Instant>> {
        let former = state.former_calendars(self.quota, Some(tenant));
        let day = state.billing_day(self.quota, tenant);
        if day.is_none() && former.is_empty() {
            return None;
        }
        let end = |month| {
            let (zone, of_quota) = self.calendar_of(month);
            let end_on = |day: Option<u8>| self.end_by(zone, day.unwrap_or(of_quota), month);
            let mut former = former.iter();
            let ended = former.find_map(|it| end_on(it.starts_on).filter(|end| *end <= it.until));
            ended.or_else(|| end_on(day))
        };
        Some(end(month.plus(-1))?..end(month)?)
    }
}
