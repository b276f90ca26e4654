//! Records resets of budgets in the ledger, so that they outlast edits (S150).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Bookkeeper, legacy};
use crate::model::calendar::Period;
use crate::model::date::DAY_US;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::ledger::{MonthStarts, RateChange, Reset, ResetBudgets};
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::time::Instant;
use crate::parts::ledger::ResetTarget;

/// No month is longer, even with a daylight saving change.
pub(super) const MONTH_US_MAX: i64 = 32 * DAY_US;

impl Bookkeeper<'_> {
    /// Records a reset of the budgets that `covers` selects: one tenant's, or else the shared ones and
    /// those of all tenants. The caller closes their windows.
    pub(crate) fn post_reset(
        &mut self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        covers: &dyn Fn(&QuotaRate) -> bool,
    ) {
        match tenant {
            Some(tenant) => self.post_reset_of(pool, &[ResetTarget::Tenant(tenant)], covers),
            None => self.post_reset_of(
                pool,
                &[ResetTarget::Shared, ResetTarget::AllTenants],
                covers,
            ),
        }
    }

    /// The same for a reset by ID: of one window, or of a pool with all its windows.
    pub(crate) fn post_reset_by_id(&mut self, id: &str) {
        let Some(window) = QuotaWindow::parse(id) else {
            let quota = self.definitions.quota_of_pool(id);
            if let Some(pool) = quota.and_then(|quota| self.definitions.pool_of_quota(&quota.name))
            {
                self.post_reset(pool, None, &|_| true);
            }
            return;
        };
        let tenant = window.tenant.map(Arc::from);
        let target = tenant
            .as_ref()
            .map_or(ResetTarget::Shared, ResetTarget::Tenant);
        if let Some(pool) = self.definitions.pool_of_quota(&window.quota) {
            self.post_reset_of(pool, &[target], &|rate| rate.is_named_by(&window));
        }
    }

    fn post_reset_of(
        &mut self,
        pool: ScopeNumber,
        targets: &[ResetTarget<'_>],
        covers: &dyn Fn(&QuotaRate) -> bool,
    ) {
        let Some(stored) = self
            .definitions
            .quota_at(pool)
            .filter(|_| self.keeps_ledger())
        else {
            return;
        };
        let quota = &stored.quota;
        if !self.header.features().resets_only_named_budgets() {
            return legacy::post_reset(self, pool, quota, targets, covers);
        }
        for &target in targets {
            // Budgets whose periods began together share a row.
            let mut named = BTreeMap::<_, BTreeSet<_>>::new();
            for (plan, rate) in self
                .rates_at(quota, target)
                .filter(|(_, rate)| covers(rate))
            {
                if let Some(((_, period), start)) =
                    rate.period().zip(self.reset_start(pool, target, rate))
                {
                    let budgets = named.entry((&rate.unit, start)).or_default();
                    budgets.insert((Arc::from(plan), period));
                    // A tenant whose plan lacks the budget may get it within the period (S225).
                    if matches!(target, ResetTarget::AllTenants)
                        && self.header.features().resets_every_plan()
                    {
                        let plans = quota.tenant_limits();
                        let lacking = plans
                            .filter(|(_, it)| !it.rates.iter().any(|own| own.has_window_of(rate)));
                        budgets.extend(lacking.map(|(plan, _)| (Arc::from(plan), period)));
                    }
                }
            }
            for ((unit, (since, months)), budgets) in named {
                let reset = Reset {
                    quota: Arc::from(&*quota.name),
                    since,
                    sequence: 0,
                    skipped: Vec::new(),
                    unit: unit.clone(),
                    budgets: ResetBudgets::Only(budgets),
                };
                for book in Vec::from_iter(self.ledger.members(&quota.name)) {
                    self.ledger
                        .reset(book, target, reset.clone(), months.as_ref());
                }
            }
        }
    }

    /// The rates of a target. Those of all tenants come with the names of their plans.
    pub(super) fn rates_at<'a>(
        &self,
        quota: &'a Quota,
        target: ResetTarget<'_>,
    ) -> impl Iterator<Item = (&'a str, &'a QuotaRate)> + use<'a> {
        let plans = match target {
            ResetTarget::Shared => Vec::from([("", &*quota.rates)]),
            ResetTarget::Tenant(name) => {
                Vec::from([("", self.definitions.rates_of(quota, Some(name)))])
            }
            ResetTarget::AllTenants => quota
                .tenant_limits()
                .map(|(plan, limits)| (plan, &*limits.rates))
                .collect(),
        };
        let plans = plans.into_iter();
        plans.flat_map(|(plan, rates)| rates.iter().map(move |rate| (plan, rate)))
    }

    /// When the current period of a budget began, for any of the target's tenants, and for each if they differ.
    fn reset_start(
        &self,
        pool: ScopeNumber,
        target: ResetTarget<'_>,
        rate: &QuotaRate,
    ) -> Option<(Instant, Option<MonthStarts>)> {
        let (definitions, now) = (self.definitions, self.now());
        if !self.has_billing_days(pool, target, rate) {
            let period = definitions.period_of(pool, target.tenant(), rate, now)?;
            return Some((period.start, None));
        }
        if !self.header.features().resets_own_months() {
            return Some((now.plus_us(-MONTH_US_MAX), None));
        }
        let month = rate.period()?;
        let starts =
            MonthStarts::billing_days().map(|day| definitions.period_at(month, day, now).start);
        let starts = Vec::from_iter(starts);
        Some((*starts.iter().min()?, Some(MonthStarts(starts))))
    }

    /// Whether the months of a budget begin on different days for the target's tenants.
    pub(super) fn has_billing_days(
        &self,
        pool: ScopeNumber,
        target: ResetTarget<'_>,
        rate: &QuotaRate,
    ) -> bool {
        matches!(target, ResetTarget::AllTenants)
            && rate.is_budget_of(&rate.unit, Period::Month)
            && self.definitions.has_billing_days(pool)
    }

    /// Passes resets on to the budgets that an edit puts in the place of those they named.
    pub(crate) fn pass_on_resets(&mut self, old: &Quota, new: &Quota) {
        let features = self.header.features();
        let of_plan = |plan| RateChange {
            features,
            before: old.rates_of_plan(plan),
            after: new.rates_of_plan(plan),
        };
        let plans = || new.tenant_limits().map(|(plan, _)| (plan, of_plan(plan)));
        let shared = RateChange {
            before: &old.rates,
            after: &new.rates,
            features,
        };
        if !shared.changes_budgets() && !plans().any(|(_, change)| change.changes_budgets()) {
            return;
        }
        let (name, definitions) = (&*new.name, self.definitions);
        self.ledger.edit_resets(name, |target, reset| match target {
            ResetTarget::Shared => reset.follow(name, "", shared),
            ResetTarget::Tenant(tenant) => {
                reset.follow(name, "", of_plan(definitions.plan_of(name, tenant)));
            }
            ResetTarget::AllTenants => {
                plans().for_each(|(plan, change)| reset.follow(name, plan, change));
            }
        });
    }
}
