//! Handles the edits that change what a budget counts: its period, or the quotas under it (S150,
//! S153).
//!
//! None of them changes what was spent, so each ends by reloading budgets from the ledger.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::calendar::{Period, split_calendar_name};
use crate::model::date::DAY_US;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{FormerCalendar, Gap};
use crate::model::named_quota::{Quota, QuotaRate, pool_of};
use crate::model::time::Instant;
use crate::schema::header::StoredQuota;

/// A new parent counts its children's spending this far back, which covers any current period.
const ADOPTED_US: i64 = 32 * DAY_US;

/// What the quotas under an edited one had before the edit.
pub(crate) struct BeforeEdit(Vec<Before>);

struct Before {
    pool: ScopeNumber,
    calendar: (Box<str>, u8),
    /// When the current month of that calendar began.
    month_start: Instant,
    /// The units that its costs could name, former units first.
    units: Vec<Box<str>>,
}

impl Quota {
    /// The unit and calendar of each budget, by plan. `None` stands for the shared ones.
    fn budget_shapes(&self) -> BTreeSet<(Option<&str>, &str, (&str, Period))> {
        let of_tenants = self.tenant_limits().flat_map(|(plan, limits)| {
            let rates = limits.rates.iter();
            rates.map(move |rate| (Some(plan), rate))
        });
        let rates = self.rates.iter().map(|rate| (None, rate)).chain(of_tenants);
        rates
            .filter_map(|(plan, rate)| Some((plan, &*rate.unit, rate.period()?)))
            .collect()
    }
}

impl Pool {
    pub(crate) fn before_edit(&self, pool: ScopeNumber) -> BeforeEdit {
        let pools = self.definitions.subtree(pool);
        let before = pools.filter(|_| self.keeps_ledger()).filter_map(|pool| {
            let quota = &self.definitions.quota_at(pool)?.quota;
            let (zone, starts_on) = self.definitions.report_calendar(&quota.name);
            let mut units = quota.former_units.clone();
            for unit in self.definitions.quotas_above(pool).flat_map(Quota::units) {
                if units.iter().all(|known| **known != *unit) {
                    units.push(unit.into());
                }
            }
            Some(Before {
                pool,
                calendar: (zone.into(), starts_on),
                month_start: self
                    .definitions
                    .month_at((zone, starts_on), self.now())
                    .start,
                units,
            })
        });
        BeforeEdit(before.collect())
    }

    /// Call this after storing a quota and carrying its windows over.
    pub(crate) fn after_edit(
        &mut self,
        pool: ScopeNumber,
        (old, before): (Option<&StoredQuota>, BeforeEdit),
        former_ancestors: &[ScopeNumber],
    ) -> Option<()> {
        let new = Arc::clone(
            self.definitions
                .quota_at(pool)
                .filter(|_| self.keeps_ledger())?,
        );
        let ancestors = self.definitions.ancestors_of(pool).to_vec();
        let has_new_budgets =
            old.is_none_or(|it| it.quota.budget_shapes() != new.quota.budget_shapes());
        for before in before.0 {
            self.definitions.retain_units(before.pool, before.units);
            self.note_calendar_change(before.pool, before.calendar, before.month_start);
        }
        if has_new_budgets || ancestors != former_ancestors {
            self.close_segments(pool);
        }
        if old.is_none() {
            self.keep_inherited_counts(pool, &new.quota);
        }
        // A credit stays with its budget, whose window may now have another scope.
        for (scope, _) in old.iter().flat_map(|old| &old.windows) {
            if old.is_some_and(|old| old.quota.rates != new.quota.rates) {
                self.change_credit(*scope, None);
            }
        }
        if has_new_budgets {
            self.reload_quota(pool);
        } else if old.is_some_and(|old| old.quota.rates != new.quota.rates) {
            self.reload_shared(pool);
        }
        for ancestor in ancestors {
            if !former_ancestors.contains(&ancestor) {
                self.adopt(&new.quota.name, ancestor);
            }
        }
        Some(())
    }

    /// Keeps the calendar of a quota that is about to be deleted, for the reports that outlive it.
    pub(crate) fn before_deletion(&mut self, quota: &str) {
        self.ledger.close_segment(quota);
        if self.ledger.members(quota).next().is_some() {
            let (zone, starts_on) = self.definitions.report_calendar(quota);
            self.add_former_calendar(quota, (zone.into(), starts_on));
        }
    }

    /// Months that have ended keep their bounds when a quota's calendar changes.
    fn note_calendar_change(
        &mut self,
        pool: ScopeNumber,
        (zone, starts_on): (Box<str>, u8),
        month_start: Instant,
    ) -> Option<()> {
        let quota = self.definitions.quota_at(pool)?.quota.name.clone();
        if self.definitions.report_calendar(&quota) != (&*zone, starts_on)
            && self
                .ledger
                .segments_for(&quota)
                .any(|it| it.last < month_start)
        {
            self.add_former_calendar(&quota, (zone, starts_on));
        }
        Some(())
    }

    fn add_former_calendar(&mut self, quota: &str, (zone, starts_on): (Box<str>, u8)) {
        let former = FormerCalendar {
            until: self.now(),
            time_zone: Some(zone),
            starts_on: Some(starts_on),
        };
        self.ledger.add_former_calendar((quota, None), former);
    }

    /// Gives a tenant another billing day, or with `None` its quota's. The caller reloads its budgets.
    pub(crate) fn change_billing_day(
        &mut self,
        (pool, quota): (ScopeNumber, &str),
        tenant: &Arc<str>,
        day: Option<u8>,
    ) {
        let old = self.definitions.billing_day(pool, tenant);
        if old == day {
            return;
        }
        let (zone, starts_on) = self.definitions.report_calendar(quota);
        let [before, after] = [old, day].map(|day| {
            let calendar = (zone, day.unwrap_or(starts_on));
            self.definitions.month_at(calendar, self.now()).start
        });
        // A month that has ended may have been invoiced, so it must neither gain nor lose a charge.
        let has_ended_month = self.ledger.segments_for(quota).any(|it| it.last < before);
        let has_earlier_charges = self.ledger.members(quota).any(|book| {
            let reader = self.ledger.reader(quota, book);
            reader.is_some_and(|it| it.tenant(tenant, &(Instant::EPOCH..after)).is_some())
        });
        if has_ended_month && (after < before || has_earlier_charges) {
            let former = FormerCalendar {
                until: self.now(),
                time_zone: None,
                starts_on: old,
            };
            self.ledger
                .add_former_calendar((quota, Some(tenant)), former);
        }
        self.definitions.set_billing_day(pool, tenant, day);
    }

    fn close_segments(&mut self, pool: ScopeNumber) {
        for pool in self.definitions.subtree(pool) {
            if let Some(stored) = self.definitions.quota_at(pool) {
                self.ledger.close_segment(&stored.quota.name);
            }
        }
    }

    /// A first quota inherits the window that its pool's jobs opened with their own limits (S82).
    fn keep_inherited_counts(&mut self, pool: ScopeNumber, quota: &Quota) {
        if self.ledger.members(&quota.name).next().is_some() {
            return;
        }
        for rate in quota.rates.iter().filter(|rate| rate.period().is_some()) {
            if self.stored_count((pool, None), rate).is_some()
                && let Some(book) = self.open_book(pool)
                && let Some(sequence) = self.ledger.book(book).map(|it| it.sequence)
            {
                self.adjust_to_window((book, sequence), (pool, None), rate);
            }
        }
    }

    /// Gives a new ancestor what a quota has spent in the ancestor's current periods. The months that
    /// it has ended stay as they are.
    fn adopt(&mut self, quota: &str, ancestor: ScopeNumber) -> Option<()> {
        let (stored, now) = (Arc::clone(self.definitions.quota_at(ancestor)?), self.now());
        let name = Arc::from(&*stored.quota.name);
        let calendar = self.definitions.report_calendar(&name);
        let month_start = self.definitions.month_at(calendar, now).start;
        let series = self.usage.series_named(&pool_of(&name));
        let is_new = series.is_none_or(|(_, series)| series.created_at >= month_start);
        let starts = stored.quota.periods();
        let starts = starts.map(|period| self.definitions.period_at(period, None, now).start);
        let since = starts.fold(month_start, Instant::min);
        let since = if is_new {
            now.plus_us(-ADOPTED_US)
        } else {
            since
        };
        if is_new && self.ledger.segments_for(quota).any(|it| it.last < since) {
            self.ledger
                .add_gap(&name, Gap::Expired, Instant::EPOCH..since);
        }
        if self.ledger.adopt(quota, &name, since) {
            self.reload_quota(ancestor);
        }
        Some(())
    }

    /// Reloads the budgets of a time zone after its calendar's boundaries have moved.
    pub(crate) fn reload_zone(&mut self, zone: &str) {
        let is_in_zone = |(name, _): (&str, Period)| split_calendar_name(name).0 == zone;
        let quotas = self.definitions.quotas_by_pool();
        let pools = quotas.filter(|(_, stored)| stored.quota.periods().any(is_in_zone));
        for pool in Vec::from_iter(pools.map(|(pool, _)| pool)) {
            self.close_segments(pool);
            self.reload_quota(pool);
        }
    }

    pub(super) fn reload_shared(&mut self, pool: ScopeNumber) -> Option<()> {
        for rate in &Arc::clone(self.definitions.quota_at(pool)?).quota.rates {
            self.reload_budget((pool, None), rate);
        }
        Some(())
    }

    /// Reloads the shared budgets, and those of the tenants that need scopes. Other tenants reload
    /// theirs on their next use.
    pub(crate) fn reload_quota(&mut self, pool: ScopeNumber) -> Option<()> {
        self.reload_shared(pool);
        let stored = Arc::clone(self.definitions.quota_at(pool)?);
        let quota = Some(&stored.quota).filter(|quota| quota.has_tenant_budgets())?;
        let rates = quota.distinct_tenant_rates().into_iter();
        let budgets: Vec<QuotaRate> = rates.filter(|it| it.period().is_some()).cloned().collect();
        let expanded = budgets.iter().flat_map(|rate| {
            let tenants = self.windows.tenants_with_window(&quota.name, rate, "");
            tenants.map(|(tenant, _)| Arc::from(tenant))
        });
        let pools = self.definitions.subtree(pool);
        let queues = pools.flat_map(|pool| self.waiters.queues_in(pool, None));
        let credited = self.ledger.credited_tenants(&quota.name).cloned();
        let tenants = expanded.chain(queues.filter_map(|key| key.tenant));
        let tenants = BTreeSet::from_iter(tenants.chain(credited));
        if self.has_all_tenants(&quota.name) {
            self.windows
                .reset_tenant_rates((&quota.name, None), budgets, self.header.stamp);
        }
        for tenant in tenants {
            self.reload_tenant(pool, &tenant);
        }
        Some(())
    }
}
