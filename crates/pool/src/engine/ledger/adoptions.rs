//! Gives a new ancestor what a quota has spent in the periods that are still open (S150).

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::{Bookkeeper, legacy};
use crate::model::date::DAY_US;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{Adoption, DAYS_KEPT_US, Gap};
use crate::model::named_quota::pool_of;
use crate::model::time::Instant;
use crate::parts::ledger::ReportEnd;

/// A new parent counts its children's spending this far back, which covers the period of any budget.
const ADOPTED_US: i64 = 32 * DAY_US;

impl Bookkeeper<'_> {
    /// The months that the ancestor or its tenants have ended stay as they are.
    pub(crate) fn adopt(&mut self, quota: &str, ancestor: ScopeNumber) {
        let Some(stored) = self.definitions.quota_at(ancestor) else {
            return;
        };
        let (name, now) = (Arc::from(&*stored.quota.name), self.now());
        let (features, calendar) = (
            self.header.features(),
            self.definitions.report_calendar(&name),
        );
        let month_start = self.definitions.month_at(calendar, now).start;
        // Some tenant's month may end at any midnight.
        let last_month_end = if features.adopts_own_months() {
            self.definitions.day_at(calendar.0, now).start
        } else {
            month_start
        };
        let series = self.usage.series_named(&pool_of(&name));
        let is_new = series.is_none_or(|(_, series)| series.created_at >= last_month_end);
        let keeps_months = features.keeps_closed_months();
        let mut since = if is_new || keeps_months {
            now.plus_us(-ADOPTED_US)
        } else {
            legacy::adopted_since(self, &stored.quota, month_start)
        };
        if features.adopts_own_months()
            && let Some(start) = self.earliest_month_to_adopt(quota, ancestor, since)
        {
            // Older days may have been merged across the start of that month.
            since = start.max(now.plus_us(-DAYS_KEPT_US));
            if self.has_spent(quota, None, &(start..since)) {
                self.ledger.add_gap(&name, Gap::Expired, start..since);
            }
        }
        let adoption = (keeps_months && !is_new).then(|| Adoption {
            ancestor: Arc::clone(&name),
            at: now,
            month_start,
        });
        if is_new && self.has_charges_before(quota, since) {
            self.ledger
                .add_gap(&name, Gap::Expired, Instant::EPOCH..since);
        }
        if self.ledger.adopt(quota, &name, since, adoption.as_ref()) {
            self.reload_quota(ancestor);
        }
    }

    /// A new billing day can make an open month two months long. Returns the start of the earliest such month,
    /// of the ancestor or of one of its tenants, in which `quota` has spent before `until`.
    fn earliest_month_to_adopt(
        &self,
        quota: &str,
        ancestor: ScopeNumber,
        until: Instant,
    ) -> Option<Instant> {
        let name = &self.definitions.quota_at(ancestor)?.quota.name;
        let tenants = self.ledger.tenants_with_former_calendars(name).map(Some);
        let starts = [None].into_iter().chain(tenants).filter_map(|tenant| {
            let start = self.open_month_start(ancestor, name, tenant)?;
            (start < until && self.has_spent(quota, tenant, &(start..until))).then_some(start)
        });
        starts.min()
    }

    /// When the open month of a quota or tenant began, if a former calendar decided that (S153).
    fn open_month_start(
        &self,
        pool: ScopeNumber,
        quota: &str,
        tenant: Option<&Arc<str>>,
    ) -> Option<Instant> {
        let definitions = self.definitions;
        let (zone, of_quota) = definitions.report_calendar(quota);
        let day = tenant.and_then(|tenant| definitions.billing_day(pool, tenant));
        let current = definitions
            .date_at(zone, self.now())
            .month(day.unwrap_or(of_quota));
        let former = self.ledger.former_calendars(quota, tenant).iter();
        let last_months = Vec::from_iter(former.map(|former| {
            let zone = former.time_zone.as_deref().unwrap_or(zone);
            let day = former.starts_on.unwrap_or(of_quota);
            let month = definitions.date_at(zone, former.until).month(day);
            (month, definitions.month_at((zone, day), former.until).start)
        }));
        let months = last_months.iter().map(|(month, _)| *month);
        let open = months.fold(current, i64::max);
        let (_, start) = last_months.iter().find(|(month, _)| *month == open)?;
        Some(*start)
    }

    pub(super) fn has_spent(
        &self,
        quota: &str,
        tenant: Option<&Arc<str>>,
        range: &Range<Instant>,
    ) -> bool {
        self.ledger.members(quota).any(|book| {
            let reader = self.ledger.reader(quota, book, ReportEnd::OPEN);
            reader.is_some_and(|reader| reader.spent(tenant, range).is_some())
        })
    }
}
