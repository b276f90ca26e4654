//! Handles the edits that change what a budget counts: its period or its calendar (S150, S153).
//!
//! None of them changes what was spent, so each ends by reloading budgets from the ledger.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Bookkeeper;
use crate::model::calendar::{Period, split_calendar_name};
use crate::model::job::ScopeNumber;
use crate::model::ledger::FormerCalendar;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;

/// The months in which a quota's spending is reported.
pub(crate) struct ReportCalendar {
    zone: Box<str>,
    starts_on: u8,
    /// When the current month began.
    month_start: Instant,
}

impl ReportCalendar {
    pub(crate) fn of(quota: &str, definitions: &Definitions, now: Instant) -> Self {
        let (zone, starts_on) = definitions.report_calendar(quota);
        Self {
            zone: zone.into(),
            starts_on,
            month_start: definitions.month_at((zone, starts_on), now).start,
        }
    }
}

impl Bookkeeper<'_> {
    /// Lets the months that have ended keep their bounds, if an edit has changed a quota's calendar.
    pub(crate) fn keep_ended_months(&mut self, quota: &str, before: ReportCalendar) {
        let has_changed =
            self.definitions.report_calendar(quota) != (&*before.zone, before.starts_on);
        if has_changed && self.has_charges_before(quota, before.month_start) {
            self.add_former_calendar(quota, before);
        }
    }

    /// The same for a tenant whose billing day is about to change. `None` stands for its quota's.
    pub(crate) fn keep_ended_months_of_tenant(
        &mut self,
        quota: &str,
        tenant: &Arc<str>,
        old_day: Option<u8>,
        new_day: Option<u8>,
    ) {
        let (zone, starts_on) = self.definitions.report_calendar(quota);
        let [before, after] = [old_day, new_day].map(|day| {
            let calendar = (zone, day.unwrap_or(starts_on));
            self.definitions.month_at(calendar, self.now()).start
        });
        // A month that has ended may have been invoiced, so it must neither gain nor lose a charge.
        let has_ended_month = self.has_charges_before(quota, before);
        let has_earlier_charges = self.has_spent(quota, Some(tenant), &(Instant::EPOCH..after));
        if has_ended_month && (after < before || has_earlier_charges) {
            let former = FormerCalendar {
                until: self.now(),
                time_zone: None,
                starts_on: old_day,
            };
            self.ledger.add_former_calendar(quota, Some(tenant), former);
        }
    }

    /// Keeps the calendar of a quota that is about to be deleted, for the reports that outlive it.
    pub(crate) fn close_book(&mut self, quota: &str) {
        self.ledger.close_segment(quota);
        if self.ledger.members(quota).next().is_some() {
            let calendar = ReportCalendar::of(quota, self.definitions, self.now());
            self.add_former_calendar(quota, calendar);
        }
    }

    pub(super) fn has_charges_before(&self, quota: &str, at: Instant) -> bool {
        (self.ledger.segments_for(quota)).any(|segment| segment.last < at)
    }

    fn add_former_calendar(&mut self, quota: &str, calendar: ReportCalendar) {
        let former = FormerCalendar {
            until: self.now(),
            time_zone: Some(calendar.zone),
            starts_on: Some(calendar.starts_on),
        };
        self.ledger.add_former_calendar(quota, None, former);
    }

    /// Makes later charges to a quota and its descendants begin new segments, which get the ancestors
    /// and periods of that time.
    pub(crate) fn close_segments(&mut self, pool: ScopeNumber) {
        for pool in self.definitions.subtree(pool) {
            if let Some(stored) = self.definitions.quota_at(pool) {
                self.ledger.close_segment(&stored.quota.name);
            }
        }
    }

    /// A first quota inherits the window that its pool's jobs opened with their own limits (S82).
    pub(crate) fn keep_inherited_counts(&mut self, pool: ScopeNumber, quota: &str) {
        if self.ledger.members(quota).next().is_some() {
            return;
        }
        for rate in self.definitions.rates_in(pool, None) {
            if rate.is_budget()
                && self.gates().stored_count(&rate).is_some()
                && let Some(book) = self.books().open(pool)
                && let Some(sequence) = self.ledger.book(book).map(|book| book.sequence)
            {
                self.adjust_to_window(book, sequence, &rate);
            }
        }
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
}
