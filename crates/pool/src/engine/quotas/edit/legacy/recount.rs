//! On format 4, starts a changed period with what the usage history has for it (S129).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::engine::quotas::edit::windows::RateEdit;
use crate::engine::quotas::edit::{QuotaEdit, QuotaEditor};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{ScopeNumber, State};
use crate::model::limits::Style;
use crate::model::named_quota::{Quota, QuotaRate, pool_of};
use crate::model::series::Step;
use crate::model::time::Instant;
use crate::model::window::meter::Charge;
use crate::parts::usage::legacy::TENANTS_PER_DAY_MAX;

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

/// The tenants of one plan in a quota, or only one of them.
#[derive(Clone, Copy)]
struct Tenants<'a> {
    pool: ScopeNumber,
    quota: &'a Quota,
    plan: &'a str,
    only: Option<&'a Arc<str>>,
}

/// The leader's `PeriodStarts` has an instant for each of the new definition's periods.
pub(in crate::engine::quotas::edit) fn recount_quota(
    editor: &mut QuotaEditor<'_>,
    pool: ScopeNumber,
    edit: &QuotaEdit,
    attributes: &[Attribute],
) {
    let Some((old, starts)) = edit
        .old_quota()
        .zip(find_attribute!(attributes, PeriodStarts))
    else {
        return;
    };
    let quota = &edit.new;
    for rate in changed(&old.rates, &quota.rates) {
        if let Some(since) = editor.start_of_window(quota, rate, starts) {
            editor.recount_shared(pool, quota, rate, since);
        }
    }
    for (plan, _) in quota.tenant_limits() {
        let tenants = Tenants {
            pool,
            quota,
            plan,
            only: None,
        };
        editor.recount_plan(tenants, old.rates_of_plan(plan), starts);
    }
}

/// Recounts the tenant of `edit`, which has moved to `plan`.
pub(in crate::engine::quotas::edit) fn recount_tenant(
    editor: &mut QuotaEditor<'_>,
    pool: ScopeNumber,
    edit: RateEdit<'_>,
    plan: &str,
    attributes: &[Attribute],
) {
    if let Some(starts) = find_attribute!(attributes, PeriodStarts) {
        let tenant = edit.tenant.map(Arc::from);
        let tenants = Tenants {
            pool,
            quota: edit.new,
            plan,
            only: tenant.as_ref(),
        };
        editor.recount_plan(tenants, edit.before, starts);
    }
}

impl QuotaEditor<'_> {
    /// Recounts tenants whose rates were `before`.
    fn recount_plan(&mut self, tenants: Tenants<'_>, before: &[QuotaRate], starts: &[Instant]) {
        for rate in changed(before, tenants.quota.rates_of_plan(tenants.plan)) {
            // Only totals by day cover every tenant.
            if !rate.settings().is_short()
                && let Some(since) = self.start_of_window(tenants.quota, rate, starts)
            {
                self.recount_tenants(tenants, rate, since);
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
            .map(|number| self.jobs.job_options(number))
            .map(|options| (options.tenant.clone(), options.cost_of_rate(unit, unit)))
    }

    fn recount_shared(
        &mut self,
        pool: ScopeNumber,
        quota: &Quota,
        rate: &QuotaRate,
        since: Instant,
    ) {
        let (id, now) = (pool_of(&quota.name), self.now());
        let minutes = self
            .usage
            .reader(&id, Step::Minute)
            .filter(|reader| reader.recorded_since(now) <= since);
        let Some(reader) = minutes.or_else(|| self.usage.reader(&id, Step::Hour)) else {
            return;
        };
        let recorded = reader.units(&rate.unit, since..now.plus_us(1));
        let used = self
            .unconfirmed(pool, &rate.unit)
            .map(|(_, cost)| cost)
            .fold(recorded, u64::saturating_add);
        let window = quota.window_id(rate, None);
        if let Some(scope) = self.windows.number(&window) {
            self.scopes().reset(scope);
            self.charge_recorded(&window, rate, used);
        }
    }

    fn recount_tenants(&mut self, tenants: Tenants<'_>, rate: &QuotaRate, since: Instant) {
        let Tenants {
            pool,
            quota,
            plan,
            only,
        } = tenants;
        let range = Step::Hour.start_of(since)..self.now().plus_us(1);
        let Some(reader) = self.usage.reader(&pool_of(&quota.name), Step::Hour) else {
            return;
        };
        let recorded = reader.tenants(&range, only);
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
                &quota.name,
                Some(plan),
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
            self.scopes().reset(scope);
        }
        for (tenant, units) in used.iter().take(TENANTS_PER_DAY_MAX as usize) {
            self.charge_recorded(&quota.window_id(rate, Some(tenant)), rate, *units);
            self.windows.mark_for_packing(&quota.name, tenant);
        }
    }

    fn charge_recorded(&mut self, window: &str, rate: &QuotaRate, cost: u64) {
        if cost > 0 {
            self.scopes().charge_named(
                window,
                &Charge {
                    job: None,
                    settings: rate.settings(),
                    cost,
                },
            );
        }
    }
}
