//! Reads budgets, whose windows cache the ledger's count (S150).
//!
//! A shared budget's window is always current, and so is a tenant's that has a scope. Any other is
//! *unloaded* after an edit that changes what it counts, and is read from the ledger until its next charge.

use alloc::sync::Arc;

use super::Gates;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::QuotaRate;
use crate::model::time::Instant;
use crate::parts::ledger::Budget;
use crate::parts::windows::OpenWindow;

/// A quota's pool, and the tenant unless the rates are the shared ones.
pub(crate) type RateOwner<'a> = (ScopeNumber, Option<&'a Arc<str>>);

impl<'a> Gates<'a> {
    /// A rate as the ledger knows it, and the end of its period. `None` unless it is a budget.
    pub(crate) fn budget<'b>(
        self,
        (pool, tenant): RateOwner<'b>,
        rate: &'b QuotaRate,
        at: Instant,
    ) -> Option<(Budget<'b>, Instant)>
    where
        'a: 'b,
    {
        let range = self.definitions.period_of((pool, tenant), rate, at)?;
        let quota = &*self.definitions.quota_at(pool)?.quota.name;
        Some((Budget::new((quota, tenant), rate, range.start)?, range.end))
    }

    /// The window that a tenant's budget would have if it were loaded. `None` if it would be empty.
    pub(crate) fn unloaded_window(
        self,
        (pool, tenant): (ScopeNumber, &Arc<str>),
        rate: &QuotaRate,
        at: Instant,
    ) -> Option<OpenWindow<'a>> {
        rate.period()?;
        // Until its migration ends, the ledger does not know what format 4 had reset.
        let quota = &self.definitions.quota_at(pool)?.quota.name;
        if !self.ledger.has_account(quota, tenant) || self.ledger.migration().is_some() {
            return None;
        }
        let (budget, ends_at) = self.budget((pool, Some(tenant)), rate, at)?;
        let count = self.ledger.count(budget);
        (count > 0).then(|| self.windows.budget_window(rate.settings(), count, ends_at))
    }

    /// The open window with this ID, wherever it is kept.
    pub(crate) fn read_named(self, id: &str, at: Instant) -> Option<OpenWindow<'a>> {
        self.windows.read_stored(id, at).or_else(|| {
            let tenant = QuotaWindow::parse(id)?.tenant?;
            let (quota, rate, _) = self.definitions.quota_window(id)?;
            let pool = self.definitions.pool_of_quota(&quota.name)?;
            self.unloaded_window((pool, &tenant.into()), rate, at)
        })
    }
}
