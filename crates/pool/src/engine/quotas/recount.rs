//! On format 4, starts a changed period with what the usage history has for it (S129).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::engine::Pool;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{ScopeNumber, State};
use crate::model::limits::Style;
use crate::model::named_quota::{Quota, QuotaRate, pool_of};
use crate::model::series::Step;
use crate::model::time::Instant;
use crate::model::window::meter::Charge;
use crate::parts::usage::TENANTS_PER_DAY_MAX;

/// The new rates of an already counted unit that have a calendar period, or replace one.
fn changed<'a>(
    before: &'a [QuotaRate],
    after: &'a [QuotaRate],
) -> impl Iterator<Item = &'a QuotaRate> {
    let is_in = |rates: &[QuotaRate], rate: &QuotaRate| {
        rates
            .iter()
            .any(|other| other.has_window_of(rate) && other.starts_on() == rate.starts_on())
    };
    after.iter().filter(move |new| {
        let follows = |old: &QuotaRate| {
            old.unit == new.unit
                && (new.period().is_some() || (old.period().is_some() && !is_in(after, old)))
        };
        new.settings().style != Style::TokenBucket
            && !is_in(before, new)
            && before.iter().any(follows)
    })
}

impl Pool {
    /// When the leader says that each period began, unless the ledger makes that needless.
    pub(super) fn period_starts<'a>(&self, attributes: &'a [Attribute]) -> Option<&'a [Instant]> {
        let starts = find_attribute!(attributes, PeriodStarts)?;
        (!self.features().has_ledger()).then_some(starts)
    }

    /// `starts` has an instant for each of the new quota's periods.
    pub(super) fn recount_periods(
        &mut self,
        pool: ScopeNumber,
        (old, new): (&Quota, &Quota),
        starts: &[Instant],
    ) {
        for rate in changed(&old.rates, &new.rates) {
            if let Some(since) = self.start_of_window(new, rate, starts) {
                self.recount_shared(pool, new, rate, since);
            }
        }
        for (plan, _) in new.tenant_limits() {
            self.recount_plan((pool, new), old.rates_of_plan(plan), (plan, None), starts);
        }
    }

    /// Recounts the tenants of a plan, or only one of them, whose rates were `before`.
    pub(super) fn recount_plan(
        &mut self,
        (pool, quota): (ScopeNumber, &Quota),
        before: &[QuotaRate],
        (plan, only): (&str, Option<&Arc<str>>),
        starts: &[Instant],
    ) {
        for rate in changed(before, quota.rates_of_plan(plan)) {
            // Only totals by day cover every tenant.
            if !rate.settings().is_short()
                && let Some(since) = self.start_of_window(quota, rate, starts)
            {
                self.recount_tenants((pool, quota), (plan, only), rate, since);
            }
        }
    }

    fn start_of_window(
        &self,
        quota: &Quota,
        rate: &QuotaRate,
        starts: &[Instant],
    ) -> Option<Instant> {
        let (now, settings) = (self.now(), rate.settings());
        let Some(period) = rate.period() else {
            let elapsed_us = if settings.style == Style::Fixed {
                now.us() % settings.length_us()
            } else {
                settings.length_us()
            };
            return Some(now.plus_us(-elapsed_us));
        };
        let (_, start) = quota.periods().zip(starts).find(|(of, _)| *of == period)?;
        // The period may have ended since the leader looked.
        let calendar = self
            .definitions
            .calendars()
            .find(|calendar| (&*calendar.time_zone, calendar.period) == period)?;
        let passed = calendar.boundaries.iter().copied().filter(|at| *at <= now);
        Some(
            passed
                .fold(*start, Instant::max)
                .clamp(Step::Hour.horizon(now), now),
        )
    }

    /// The costs of the starts that the history will count once they are confirmed.
    fn unconfirmed(
        &self,
        pool: ScopeNumber,
        unit: &str,
    ) -> impl Iterator<Item = (Option<Arc<str>>, u64)> {
        let running = self
            .definitions
            .subtree(pool)
            .flat_map(|pool| self.jobs.states().running_in(pool));
        let starting = running.filter(|number| {
            self.jobs
                .get(*number)
                .is_some_and(|job| matches!(job.state, State::Starting(_)))
        });
        starting
            .map(|number| self.jobs.launch_options(number))
            .map(|options| (options.tenant.clone(), options.cost_of_rate(unit, unit)))
    }

    fn recount_shared(
        &mut self,
        pool: ScopeNumber,
        quota: &Quota,
        rate: &QuotaRate,
        since: Instant,
    ) -> Option<()> {
        let (id, now) = (pool_of(&quota.name), self.now());
        let minutes = self
            .usage
            .reader(&id, Step::Minute)
            .filter(|reader| reader.recorded_since(now) <= since);
        let reader = minutes.or_else(|| self.usage.reader(&id, Step::Hour))?;
        let recorded = reader.units(&rate.unit, since..now.plus_us(1));
        let used = self
            .unconfirmed(pool, &rate.unit)
            .map(|(_, cost)| cost)
            .fold(recorded, u64::saturating_add);
        let window = quota.window_id(rate, None);
        self.reset_scope(self.windows.number(&window)?);
        self.charge_recorded(&window, rate, used);
        Some(())
    }

    fn recount_tenants(
        &mut self,
        (pool, quota): (ScopeNumber, &Quota),
        (plan, only): (&str, Option<&Arc<str>>),
        rate: &QuotaRate,
        since: Instant,
    ) -> Option<()> {
        let range = Step::Hour.start_of(since)..self.now().plus_us(1);
        let recorded = self
            .usage
            .reader(&pool_of(&quota.name), Step::Hour)?
            .tenants(&range, only);
        let mut used = BTreeMap::from_iter(
            recorded
                .into_iter()
                .map(|(tenant, counts)| (Arc::clone(tenant), counts.units_of(&rate.unit))),
        );
        for (tenant, cost) in self.unconfirmed(pool, &rate.unit) {
            if let Some(sum) = tenant.map(|tenant| used.entry(tenant).or_default()) {
                *sum = sum.saturating_add(cost);
            }
        }
        let is_meant = |tenant: &str| {
            only.is_none_or(|only| **only == *tenant)
                && self.definitions.plan_of(&quota.name, tenant) == plan
        };
        let mut used = Vec::from_iter(used.into_iter().filter(|(tenant, _)| is_meant(tenant)));
        used.sort_by_key(|(_, units)| Reverse(*units));

        if only.is_none() {
            self.windows.reset_tenant_rates(
                (&quota.name, Some(plan)),
                Vec::from([rate.clone()]),
                self.header.stamp,
            );
        }
        let expanded = self.windows.tenants_with_window(&quota.name, rate, "");
        for scope in Vec::from_iter(
            expanded
                .filter(|(tenant, _)| is_meant(tenant))
                .map(|(_, scope)| scope),
        ) {
            self.reset_scope(scope);
        }
        for (tenant, units) in used.iter().take(TENANTS_PER_DAY_MAX as usize) {
            self.charge_recorded(&quota.window_id(rate, Some(tenant)), rate, *units);
            self.windows.mark_for_packing(&quota.name, tenant);
        }
        Some(())
    }

    fn charge_recorded(&mut self, window: &str, rate: &QuotaRate, cost: u64) {
        if cost > 0 {
            let scope = self.windows.ensure_scope(window, &mut self.header);
            self.charge(
                scope,
                &Charge {
                    job: None,
                    settings: rate.settings(),
                    cost,
                },
            );
        }
    }
}
