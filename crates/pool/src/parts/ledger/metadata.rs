//! Credits, former calendars and gaps, each kept for as long as the spending that it concerns.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::{Budget, ITEM_BYTES, Index, Ledger, ROW_BYTES};
use crate::model::ledger::{
    CREDITS_MAX, CREDITS_PER_OWNER_MAX, Credit, DAYS_KEPT_US, FormerCalendar, Gap, MONTHS_KEPT_US,
    Metadata,
};
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::time::Instant;

/// A quota, and a tenant or else the empty name.
pub(super) type Key = (Arc<str>, Arc<str>);

/// How many former calendars a quota or tenant keeps, and how many gaps a quota does.
const ITEMS_MAX: usize = 64;
const EXPIRED_PER_ENTRY_MAX: usize = 256;

fn key(quota: &str, tenant: Option<&Arc<str>>) -> Key {
    (quota.into(), tenant.cloned().unwrap_or_default())
}

impl Metadata {
    fn next_expiry(&self) -> Option<Instant> {
        let credits = self.credits.first().map(|it| it.at.plus_us(DAYS_KEPT_US));
        let gaps = self.gaps.iter().map(|(_, range)| range.end);
        let others = gaps.chain(self.calendars.first().map(|it| it.until)).min();
        let others = others.map(|at| at.plus_us(MONTHS_KEPT_US));
        credits.into_iter().chain(others).min()
    }

    fn bytes(&self) -> usize {
        ROW_BYTES + (self.credits.len() + self.calendars.len() + self.gaps.len()) * ITEM_BYTES
    }
}

impl Credit {
    fn is_of(&self, budget: Budget<'_>) -> bool {
        (&*self.unit, self.period) == (budget.unit, budget.period) && self.at >= budget.since
    }
}

impl Index {
    pub(super) fn add_metadata(&mut self, key: &Key, row: &Metadata) {
        self.expiries
            .extend(row.next_expiry().map(|at| (at, key.clone())));
        self.credit_ids
            .extend(row.credits.iter().filter_map(|it| it.request));
        self.credits += row.credits.len();
        self.bytes += row.bytes();
    }

    fn remove_metadata(&mut self, key: &Key, row: &Metadata) {
        if let Some(at) = row.next_expiry() {
            self.expiries.remove(&(at, key.clone()));
        }
        for (id, _) in row.credits.iter().filter_map(|it| it.request) {
            self.credit_ids.remove(&id);
        }
        self.credits -= row.credits.len();
        self.bytes -= row.bytes();
    }
}

impl Ledger {
    fn metadata(&self, quota: &str, tenant: Option<&Arc<str>>) -> Option<&Metadata> {
        let rows = &self.tables.metadata;
        (rows.len() > 0).then(|| rows.get(&key(quota, tenant)))?
    }

    fn change_metadata(&mut self, key: Key, change: impl FnOnce(&mut Metadata)) {
        let old = self.tables.metadata.remove(&key);
        let old = old.inspect(|row| self.index.remove_metadata(&key, row));
        let mut row = old.unwrap_or_default();
        change(&mut row);
        if row != Metadata::default() {
            self.index.add_metadata(&key, &row);
            self.tables.metadata.insert(key, row);
        }
    }

    /// The sum of a budget's credits in its period.
    pub(crate) fn credit(&self, budget: Budget<'_>) -> u64 {
        let credits = self.metadata(budget.quota, budget.tenant).into_iter();
        let credits = credits.flat_map(|row| &row.credits);
        let amounts = credits.filter(|it| it.is_of(budget)).map(|it| it.amount);
        amounts.fold(0, u64::saturating_add)
    }

    /// The hash of the request that granted credits under this hash of an id.
    pub(crate) fn credit_request(&self, id: u64) -> Option<u64> {
        self.index.credit_ids.get(&id).copied()
    }

    pub(crate) fn add_credits(
        &mut self,
        quota: &str,
        tenant: Option<&Arc<str>>,
        credits: Vec<Credit>,
    ) -> Result<(), Refusal> {
        let own = self.metadata(quota, tenant);
        let (own, further) = (own.map_or(0, |it| it.credits.len()), credits.len() - 1);
        check_count(false, own + further, CREDITS_PER_OWNER_MAX)?;
        check_count(false, self.index.credits + further, CREDITS_MAX)?;
        self.change_metadata(key(quota, tenant), |row| row.credits.extend(credits));
        Ok(())
    }

    pub(crate) fn withdraw_credits(&mut self, budget: Budget<'_>) {
        self.change_metadata(key(budget.quota, budget.tenant), |row| {
            let credits = row.credits.iter_mut().filter(|it| it.is_of(budget));
            credits.for_each(|credit| credit.amount = 0);
        });
    }

    pub(crate) fn credited_tenants<'a>(
        &'a self,
        quota: &'a str,
    ) -> impl Iterator<Item = &'a Arc<str>> {
        let rows = self.metadata_of_tenants(quota);
        rows.filter_map(|(tenant, row)| (!row.credits.is_empty()).then_some(tenant))
    }

    /// The tenants of a quota whose billing day has changed.
    pub(crate) fn tenants_with_former_calendars<'a>(
        &'a self,
        quota: &'a str,
    ) -> impl Iterator<Item = &'a Arc<str>> {
        let rows = self.metadata_of_tenants(quota);
        rows.filter_map(|(tenant, row)| (!row.calendars.is_empty()).then_some(tenant))
    }

    fn metadata_of_tenants<'a>(
        &'a self,
        quota: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Metadata)> {
        let rows = self.tables.metadata.range(key(quota, None)..);
        rows.take_while(move |((of, _), _)| **of == *quota)
            .filter_map(|((_, tenant), row)| (!tenant.is_empty()).then_some((tenant, row)))
    }

    pub(crate) fn former_calendars(
        &self,
        quota: &str,
        tenant: Option<&Arc<str>>,
    ) -> &[FormerCalendar] {
        let row = self.metadata(quota, tenant);
        row.map_or(&[], |row| &row.calendars)
    }

    pub(crate) fn add_former_calendar(
        &mut self,
        quota: &str,
        tenant: Option<&Arc<str>>,
        calendar: FormerCalendar,
    ) {
        self.change_metadata(key(quota, tenant), |Metadata { calendars, .. }| {
            calendars.push(calendar);
            // The one that was in use most briefly is the least likely to have ended a month.
            let used_us = |it: &usize| calendars[*it].until.since_us(calendars[it - 1].until);
            let briefest = (1..calendars.len()).min_by_key(used_us);
            if let Some(briefest) = briefest.filter(|_| calendars.len() > ITEMS_MAX) {
                calendars.remove(briefest);
            }
        });
    }

    /// The gaps of a quota that overlap a range.
    pub(crate) fn gaps(
        &self,
        quota: &str,
        range: &Range<Instant>,
    ) -> impl Iterator<Item = &(Gap, Range<Instant>)> + use<'_> {
        let (gaps, range) = (self.metadata(quota, None).into_iter(), range.clone());
        gaps.flat_map(|row| &row.gaps)
            .filter(move |(_, gap)| gap.start < range.end && range.start < gap.end)
    }

    pub(crate) fn add_gap(&mut self, quota: &str, gap: Gap, range: Range<Instant>) {
        let covers = |(known, of): &(Gap, Range<Instant>)| {
            *known == gap && of.start <= range.start && range.end <= of.end
        };
        if self.gaps(quota, &range).any(covers) {
            return;
        }
        self.change_metadata(key(quota, None), |Metadata { gaps, .. }| {
            let is_full = gaps.len() >= ITEMS_MAX;
            match gaps.iter_mut().rfind(|(known, _)| is_full && *known == gap) {
                Some((_, last)) => *last = last.start.min(range.start)..last.end.max(range.end),
                None => gaps.push((gap, range)),
            }
        });
    }

    pub(super) fn expire_metadata(&mut self, now: Instant) {
        for _ in 0..EXPIRED_PER_ENTRY_MAX {
            let Some((_, key)) = self.index.expiries.first().filter(|it| it.0 <= now) else {
                break;
            };
            self.change_metadata(key.clone(), |row| {
                let is_kept = |at: Instant| at.plus_us(MONTHS_KEPT_US) > now;
                row.credits.retain(|it| it.at.plus_us(DAYS_KEPT_US) > now);
                row.calendars.retain(|it| is_kept(it.until));
                row.gaps.retain(|(_, range)| is_kept(range.end));
            });
        }
    }

    pub(super) fn rewind_metadata(&mut self, to: Instant) {
        for key in Vec::from_iter(self.tables.metadata.iter().map(|(key, _)| key.clone())) {
            self.change_metadata(key, |row| {
                let credits = row.credits.iter_mut().map(|it| &mut it.at);
                let calendars = row.calendars.iter_mut().map(|it| &mut it.until);
                credits.chain(calendars).for_each(|at| *at = to.min(*at));
                for (_, range) in &mut row.gaps {
                    *range = range.start.min(to)..range.end.min(to.plus_us(1));
                }
            });
        }
    }
}
