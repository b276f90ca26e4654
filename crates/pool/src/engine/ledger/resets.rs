//! Records resets of budgets in the ledger, so that they outlast edits (S150).

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Bookkeeper;
use crate::model::calendar::Period;
use crate::model::date::DAY_US;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::ledger::Reset;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::parts::ledger::ResetTarget;

/// No month is longer, even with a daylight saving change.
const MONTH_US_MAX: i64 = 32 * DAY_US;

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

    /// Records the reset for every target, even one that has no budget yet. A wrong charge is in
    /// both the total and its tenant's account, and must not reappear in a budget that is added
    /// later.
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
        let (quota, now) = (&stored.quota, self.now());
        let mut named = Vec::new();
        for target in targets {
            for rate in self
                .rates_at(quota, *target)
                .into_iter()
                .filter(|it| covers(it))
            {
                let (tenant, is_of_all) = match target {
                    ResetTarget::Tenant(name) => (Some(*name), false),
                    other => (None, matches!(other, ResetTarget::AllTenants)),
                };
                let Some(period) = self.definitions.period_of(pool, tenant, rate, now) else {
                    continue;
                };
                let varies = is_of_all
                    && rate.is_budget_of(&rate.unit, Period::Month)
                    && self.definitions.has_billing_days(pool);
                named.push((&rate.unit, period.start, varies));
            }
        }
        for (unit, since, varies) in BTreeSet::from_iter(named) {
            for target in targets {
                let is_of_all = matches!(target, ResetTarget::AllTenants);
                let since = if varies && is_of_all {
                    now.plus_us(-MONTH_US_MAX)
                } else {
                    since
                };
                for book in Vec::from_iter(self.ledger.members(&quota.name)) {
                    let reset = Reset {
                        quota: Arc::from(&*quota.name),
                        since,
                        sequence: 0,
                        skipped: Vec::new(),
                        unit: unit.clone(),
                        spared: self.spared(book, *target, quota, unit, covers),
                    };
                    self.ledger.reset(book, *target, reset);
                }
            }
        }
    }

    fn rates_at<'a>(&self, quota: &'a Quota, target: ResetTarget<'_>) -> Vec<&'a QuotaRate> {
        match target {
            ResetTarget::Shared => quota.rates.iter().collect(),
            ResetTarget::Tenant(name) => self
                .definitions
                .rates_of(quota, Some(name))
                .iter()
                .collect(),
            ResetTarget::AllTenants => quota.tenant_rates().collect(),
        }
    }

    /// The budgets of a unit that count a book's spending, other than those of `quota` that are reset.
    fn spared(
        &self,
        book: u32,
        target: ResetTarget<'_>,
        quota: &Quota,
        unit: &str,
        covers: &dyn Fn(&QuotaRate) -> bool,
    ) -> Vec<(Arc<str>, Period)> {
        let mut spared = BTreeSet::new();
        for name in self
            .ledger
            .quotas_of(book, self.now().plus_us(-MONTH_US_MAX))
        {
            let Ok((_, other)) = self.definitions.quota_named(&name) else {
                continue;
            };
            for rate in self.rates_at(&other.quota, target) {
                let is_reset = *name == *quota.name && covers(rate);
                if let Some((_, period)) =
                    rate.period().filter(|_| *rate.unit == *unit && !is_reset)
                {
                    spared.insert((Arc::clone(&name), period));
                }
            }
        }
        spared.into_iter().collect()
    }
}
