//! Charges the paces of rates, and on format 4 adjusts them to what completions say about the vendor (S134).

use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::calendar::Period;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::named_quota::QuotaRate;
use crate::model::rate::Rate;
use crate::model::time::Instant;
use crate::model::vendor::{Call, Vendor, VendorReading};
use crate::model::window::meter::Charge;
use crate::parts::gates::{Applicant, Need};
use crate::schema::header::StoredQuota;

/// Vendors that name no window count by the minute.
const WINDOW_S_DEFAULT: u64 = 60;

/// The rate that a reading is about: the longest that is no longer than the vendor's window.
fn rate_of<'a>(reading: &VendorReading, needs: &'a [Need<'a>]) -> Option<&'a Need<'a>> {
    let window_s = Some(reading.per_seconds.unwrap_or(WINDOW_S_DEFAULT))
        .filter(|seconds| *seconds < Period::Day.nominal_s().into())?;
    let fitting = needs.iter().filter(|need| {
        need.rate.unit == reading.unit && u64::from(need.rate.settings().window_s) <= window_s
    });
    fitting.max_by_key(|need| need.rate.settings().window_s)
}

impl Pool {
    /// Ends the paces of a quota whose rates or `follow_vendor` change. If its rates are only reordered, each
    /// keeps its pace.
    pub(super) fn move_paces(&mut self, pool: ScopeNumber, old: &StoredQuota, new: &StoredQuota) {
        let (before, after) = (&old.quota.rates, &new.quota.rates);
        let keeps_following = old.quota.options.follow_vendor == new.quota.options.follow_vendor;
        if old.quota.reserve_percent != new.quota.reserve_percent {
            for pool in self.definitions.subtree(pool) {
                self.windows.recheck_slowdown(pool);
            }
        }
        if keeps_following && before == after {
            return;
        }
        let is_reordered = self.features().ignores_order()
            && keeps_following
            && before.len() == after.len()
            && before.iter().all(|rate| after.contains(rate));
        // Slowdowns do not depend on budgets, so raising a budget must not end one.
        let has_short_rates_of = |one: &[QuotaRate], other: &[QuotaRate]| {
            other
                .iter()
                .all(|rate| rate.period().is_some() || one.contains(rate))
        };
        if !(keeps_following
            && has_short_rates_of(before, after)
            && has_short_rates_of(after, before))
        {
            self.end_slowdowns(pool);
        }
        let paces = Vec::from_iter(
            old.scopes(pool)
                .map(|scope| self.windows.remove_pace(scope)),
        );
        for (rate, pace) in before.iter().zip(paces).filter(|_| is_reordered) {
            let position = after.iter().position(|other| other == rate);
            if let Some((position, pace)) = position.zip(pace) {
                self.windows.restore_pace(new.windows[position].0, pace);
            }
        }
    }

    pub(crate) fn spend_pace(&mut self, scope: ScopeNumber, charge: &Charge) {
        let now = self.now();
        if self.windows.pace(scope, now).is_some() {
            let is_awaited = self.waiters.managed().is_awaited(scope);
            self.windows
                .change_pace(scope, charge.settings, now, |pace, rate| {
                    pace.spend(rate, charge.cost, is_awaited, now);
                });
        }
    }

    pub(crate) fn refund_pace(&mut self, scope: ScopeNumber, window: &str, units: u64) {
        let now = self.now();
        if self.windows.pace(scope, now).is_some()
            && let Some(rate) = self.definitions.quota_rate_of(window)
        {
            self.windows
                .change_pace(scope, rate.settings(), now, |pace, rate| {
                    pace.refund(rate, units);
                });
        }
    }

    /// Whether a completion's report may slow down the whole quota. It may not if its key is
    /// restricted to tenants or groups, its backoffs are capped, or it concerns one tenant.
    pub(super) fn may_slow_all_tenants(&self, job: JobNumber, attributes: &[Attribute]) -> bool {
        let key = find_attribute!(attributes, Key);
        let is_capped = self.access.backoff_max_s_of(key).is_some()
            || find_attribute!(self.jobs.attributes(job), BackoffMax).is_some();
        !is_capped && !self.is_confined_id(key) && !attributes.contains(&Attribute::TenantOnly)
    }

    /// Applies the readings and the throttle of an active attempt to the nearest quota that follows its vendor.
    pub(crate) fn follow_vendor(
        &mut self,
        job: &Applicant,
        attributes: &[Attribute],
    ) -> Option<()> {
        let level = job
            .levels()
            .find(|level| level.stored.quota.options.follow_vendor)
            .filter(|_| self.may_slow_all_tenants(job.number(), attributes))?;
        let (began_at, now) = (
            self.jobs.get(job.number())?.current()?.confirmed_at?,
            self.now(),
        );
        let call = |need: &Need<'_>| Call {
            began_at,
            now,
            cost: need.cost,
        };
        let needs = Vec::from_iter(
            job.quota_needs()
                .filter(|need| need.pool == level.pool && need.rate.settings().is_short()),
        );
        let mut is_explained = false;
        for reading in find_attribute!(attributes, Vendor).into_iter().flatten() {
            let Some(need) = rate_of(reading, &needs) else {
                continue;
            };
            is_explained |= reading.is_used_up(need.cost);
            self.adjust_pace(need, |vendor, rate| vendor.read(rate, reading, call(need)));
        }
        let throttle = find_attribute!(attributes, Throttle)?;
        // The pool's ID stands for the whole quota.
        let named = throttle
            .window
            .as_deref()
            .filter(|id| self.windows.number(id) != Some(job.pool));
        for need in needs
            .iter()
            .filter(|need| named.is_none_or(|id| need.window() == id))
        {
            self.adjust_pace(need, |vendor, rate| {
                if !is_explained {
                    vendor.refuse(rate, call(need));
                }
                // Tokens that accrued during the backoff would be spent in one burst after it.
                Some(now.plus_s(throttle.retry_after_s.min(rate.window_s.into())))
            });
        }
        Some(())
    }

    /// `learn` returns the time before which the pace accrues no tokens.
    fn adjust_pace(
        &mut self,
        need: &Need<'_>,
        learn: impl FnOnce(&mut Vendor, &Rate) -> Option<Instant>,
    ) {
        let (Some(scope), declared, now) = (need.scope, need.rate.settings(), self.now()) else {
            return;
        };
        self.windows.change_pace(scope, declared, now, |pace, _| {
            let stop = learn(&mut pace.vendor, &declared);
            pace.spent_until = pace.spent_until.max(stop.unwrap_or_default());
        });
    }
}
