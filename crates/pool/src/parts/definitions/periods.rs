//! When the days, weeks and months of budgets and reports begin and end (S152, S153).
//!
//! From format 5, each zone in use has calendars of its days and months, which reach 40 days back. The
//! months tell the date of each day, so a tenant's billing day needs no calendar of its own.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::Definitions;
use crate::model::calendar::{Period, split_calendar_name};
use crate::model::date::{DAY_US, Date};
use crate::model::job::ScopeNumber;
use crate::model::ledger::Segment;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::time::Instant;

const UTC: &str = "UTC";

impl Definitions {
    fn boundaries(&self, zone: &str, period: Period) -> &[Instant] {
        let calendar = self.tables.calendars.get(&(zone.into(), period));
        calendar.map_or(&[], |calendar| &calendar.boundaries)
    }

    /// How long after midnight UTC the zone's days begin, ignoring daylight saving changes.
    fn lag_us(&self, zone: &str) -> i64 {
        self.boundaries(zone, Period::Month)
            .first()
            .map_or(0, |at| {
                let month = Date(at.us() / DAY_US + 2).month(1);
                at.us() - Date::start_of(month, 1).0 * DAY_US
            })
    }

    /// When a date begins in a zone. Beyond the stored calendar, this may miss a daylight saving
    /// change.
    fn midnight(&self, zone: &str, date: Date) -> Instant {
        let estimate = Instant::from_us(date.0 * DAY_US + self.lag_us(zone));
        let days = self.boundaries(zone, Period::Day);
        let next = days.partition_point(|at| *at < estimate.plus_us(-DAY_US / 4));
        let near = days.get(next).copied();
        near.filter(|at| *at < estimate.plus_us(DAY_US / 4))
            .unwrap_or(estimate)
    }

    pub(crate) fn date_at(&self, zone: &str, at: Instant) -> Date {
        let estimate = (at.us() - self.lag_us(zone)).div_euclid(DAY_US);
        let mut dates = [estimate + 1, estimate].map(Date).into_iter();
        let date = dates.find(|date| self.midnight(zone, *date) <= at);
        date.unwrap_or(Date(estimate - 1))
    }

    /// The day that contains `at`.
    pub(crate) fn day_at(&self, zone: &str, at: Instant) -> Range<Instant> {
        let date = self.date_at(zone, at);
        self.midnight(zone, date)..self.midnight(zone, Date(date.0 + 1))
    }

    /// The month that contains `at`.
    pub(crate) fn month_at(&self, (zone, starts_on): (&str, u8), at: Instant) -> Range<Instant> {
        let month = self.date_at(zone, at).month(starts_on);
        let start_of = |month| self.midnight(zone, Date::start_of(month, starts_on));
        start_of(month)..start_of(month + 1)
    }

    /// The period of a budget that contains `at`, for a tenant with this billing day.
    pub(crate) fn period_at(
        &self,
        (name, period): (&str, Period),
        billing_day: Option<u8>,
        at: Instant,
    ) -> Range<Instant> {
        let (zone, starts_on) = split_calendar_name(name);
        if let Some(day) = billing_day.filter(|_| period == Period::Month) {
            return self.month_at((zone, day), at);
        }
        let end = self.period_end((name, period), at);
        let mut boundaries = self.boundaries(name, period).iter();
        let start = boundaries.rfind(|it| **it <= at).copied();
        let estimate = || match period {
            Period::Month => self.month_at((zone, starts_on), at).start,
            _ => end
                .plus_us(-i64::from(period.nominal_s()) * 1_000_000)
                .min(at),
        };
        start.unwrap_or_else(estimate)..end
    }

    /// The zone and billing day that a quota's reports follow: those of the nearest monthly budget, or
    /// else of the nearest budget. A shared budget goes before a tenant's.
    pub(crate) fn governing_calendar(&self, pool: ScopeNumber) -> Option<(&str, u8)> {
        let budgets = self
            .quotas_above(pool)
            .enumerate()
            .flat_map(|(depth, quota)| {
                let rates = quota.all_rates().enumerate();
                rates.filter_map(move |(position, rate)| {
                    let (name, period) = rate.period()?;
                    let is_tenants = position >= quota.rates.len();
                    Some((period != Period::Month, depth, is_tenants, name))
                })
            });
        budgets.min().map(|(.., name)| split_calendar_name(name))
    }

    /// The same for a quota that may not exist or have no budget.
    pub(crate) fn report_calendar(&self, quota: &str) -> (&str, u8) {
        let pool = self.pool_of_quota(quota);
        pool.and_then(|pool| self.governing_calendar(pool))
            .unwrap_or((UTC, 1))
    }

    /// A pool's quota, and then its ancestors.
    pub(crate) fn quotas_above(&self, pool: ScopeNumber) -> impl Iterator<Item = &Quota> {
        let stored = self.lineage(pool).filter_map(|pool| self.quota_at(pool));
        stored.map(|stored| &stored.quota)
    }

    /// A new segment for the charges of a quota, and the next time at which a day or period ends that
    /// any of its ancestors counts or reports by.
    pub(crate) fn new_segment(&self, quota: &str, now: Instant) -> (Segment, Instant) {
        let pool = self.pool_of_quota(quota).unwrap_or_default();
        let mut quotas = Vec::from_iter(self.quotas_above(pool).map(|it| Arc::from(&*it.name)));
        quotas.sort_unstable();
        let periods = BTreeSet::from_iter(self.quotas_above(pool).flat_map(Quota::periods));
        let of_budgets = periods.iter().map(|(name, _)| split_calendar_name(name).0);
        let of_reports = quotas.iter().map(|name| &**name).chain([quota]);
        let of_reports = of_reports.map(|name| self.report_calendar(name).0);
        let zones = BTreeSet::from_iter(of_budgets.chain(of_reports));
        let dates = || zones.iter().map(|zone| self.date_at(zone, now));
        let midnights = zones.iter().map(|zone| self.day_at(zone, now).end);
        let ends = midnights.chain(periods.iter().map(|period| self.period_end(*period, now)));
        let segment = Segment {
            first: now,
            last: now,
            dates: dates().min().zip(dates().max()).unwrap_or_default(),
            quotas: quotas.clone(),
            copied_to: Vec::new(),
        };
        (segment, ends.min().unwrap_or(now))
    }

    /// Whether each of a quota's calendars knows when its current period began. Those of UTC can be computed.
    pub(crate) fn knows_period_starts(&self, quota: &Quota, now: Instant) -> bool {
        let mut periods = quota.periods().chain(quota.zone_calendars());
        periods.all(|(name, period)| {
            let first = self.boundaries(name, period).first();
            split_calendar_name(name).0 == UTC || first.is_some_and(|at| *at <= now)
        })
    }

    /// The current period of one of a quota's budgets, or of a tenant's. `None` for any other rate.
    pub(crate) fn period_of(
        &self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        rate: &QuotaRate,
        at: Instant,
    ) -> Option<Range<Instant>> {
        let period = rate.period()?;
        let day = tenant.and_then(|tenant| self.billing_day(pool, tenant));
        Some(self.period_at(period, day, at))
    }

    /// The end of a budget's period, for a window of this quota and tenant.
    pub(crate) fn window_end(
        &self,
        period: (&str, Period),
        holder: Option<(&str, &str)>,
        at: Instant,
    ) -> Instant {
        let holder = holder.filter(|_| self.tables.billing_days.len() > 0);
        let day = holder.and_then(|(quota, tenant)| {
            self.billing_day(self.pool_of_quota(quota)?, &tenant.into())
        });
        match day {
            Some(_) => self.period_at(period, day, at).end,
            None => self.period_end(period, at),
        }
    }
}
