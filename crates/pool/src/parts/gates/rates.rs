//! Reads the count of a quota's rate, wherever it is kept (S120, S150).
//!
//! The window of a budget caches the ledger's count. A shared one is always current, and so is a tenant's
//! that has a scope. Any other is *unloaded* by an edit that changes what it counts, and is read from the
//! ledger until its next charge.

use alloc::sync::Arc;

use super::Gates;
use crate::model::named_quota::QuotaRate;
use crate::model::time::Instant;
use crate::parts::definitions::RateRef;
use crate::parts::ledger::Budget;
use crate::parts::windows::OpenWindow;

impl<'a> Gates<'a> {
    /// The open window of a rate.
    pub(crate) fn read_rate(self, rate: &RateRef<'_>, at: Instant) -> Option<OpenWindow<'a>> {
        self.stored_window(rate, at)
            .or_else(|| self.unloaded_window(rate, at))
    }

    /// The open window with this ID, which need not be a quota's.
    pub(crate) fn read_named(self, id: &str, at: Instant) -> Option<OpenWindow<'a>> {
        let unloaded = || self.unloaded_window(&self.definitions.rate_named(id)?, at);
        self.windows.read_stored(id, at).or_else(unloaded)
    }

    /// The count of the open window with this ID, or 0.
    pub(crate) fn used_of(self, id: &str) -> u64 {
        let window = self.read_named(id, self.now());
        window.map_or(0, |window| window.used(self.now()))
    }

    /// The count of a rate's window, unless it has none or only the ledger has its count.
    pub(crate) fn stored_count(self, rate: &RateRef<'_>) -> Option<u64> {
        Some(self.stored_window(rate, self.now())?.used(self.now()))
    }

    /// What a tenant has spent of a budget, if only the ledger has that count.
    pub(crate) fn unloaded_count(self, rate: &RateRef<'_>) -> Option<u64> {
        if !rate.is_budget() || self.stored_count(rate).is_some() {
            return None;
        }
        Some(self.unloaded_window(rate, self.now())?.used(self.now()))
    }

    fn stored_window(self, rate: &RateRef<'_>, at: Instant) -> Option<OpenWindow<'a>> {
        let Some(tenant) = rate.tenant() else {
            return self.windows.read(rate.shared_scope()?, at);
        };
        match self.windows.tenant(&rate.quota.name, tenant) {
            Some(row) => row.read(|other| other.has_window_of(rate.rate), at),
            None if self.windows.is_expanded(&rate.quota.name, tenant) => {
                self.windows.read_stored(&rate.id(), at)
            }
            None => None,
        }
    }

    /// The window that a tenant's budget would have if it were loaded. `None` if it would be empty.
    pub(crate) fn unloaded_window(self, rate: &RateRef<'_>, at: Instant) -> Option<OpenWindow<'a>> {
        let tenant = rate.tenant().filter(|_| rate.is_budget())?;
        // Until its migration ends, the ledger does not know what format 4 had reset.
        if !self.ledger.has_account(&rate.quota.name, tenant) || self.ledger.migration().is_some() {
            return None;
        }
        let (budget, ends_at) = self.budget(rate, at)?;
        let (settings, count) = (rate.rate.settings(), self.ledger.count(budget));
        (count > 0).then(|| self.windows.budget_window(settings, count, ends_at))
    }

    /// A rate as the ledger knows it, and the end of its period. `None` unless it is a budget.
    pub(crate) fn budget<'b>(
        self,
        rate: &'b RateRef<'_>,
        at: Instant,
    ) -> Option<(Budget<'b>, Instant)>
    where
        Self: 'b,
    {
        let period = self
            .definitions
            .period_of(rate.pool, rate.tenant(), rate.rate, at)?;
        let budget = self.budget_since(&rate.quota.name, rate.tenant(), rate.rate, period.start)?;
        Some((budget, period.end))
    }

    /// A budget that the quota need not have, in its tenant's plan.
    pub(crate) fn budget_since<'b>(
        self,
        quota: &'b str,
        tenant: Option<&'b Arc<str>>,
        rate: &'b QuotaRate,
        since: Instant,
    ) -> Option<Budget<'b>>
    where
        Self: 'b,
    {
        let budget = Budget::new(quota, tenant, rate, since)?;
        let plan = tenant.map_or("", |tenant| self.definitions.plan_of(quota, tenant));
        let billing_day = tenant.and_then(|tenant| {
            self.definitions
                .billing_day(self.definitions.pool_of_quota(quota)?, tenant)
        });
        Some(Budget {
            plan,
            billing_day,
            ..budget
        })
    }
}
