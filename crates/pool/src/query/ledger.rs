//! Views of what the ledger and its calendars know about a quota, apart from reports.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::model::job::ScopeNumber;
use crate::model::ledger::FormerCalendar;
use crate::model::named_quota::Quota;
use crate::model::time::Instant;
use crate::query::QueryView;

/// How many accounts without usage in a current period one step of a listing skips in each book.
const SKIPPED_MAX: usize = 16;

impl ClusterState {
    /// The zone and billing day of the budget that governs a quota, which may be an ancestor's (S153).
    #[must_use]
    pub fn governing_calendar(&self, quota: &str) -> Option<(&str, u8)> {
        let pool = self.definitions.pool_of_quota(quota)?;
        self.definitions.governing_calendar(pool)
    }

    /// The calendars that the months of a quota or tenant followed earlier, oldest first.
    #[must_use]
    pub fn former_calendars(&self, quota: &str, tenant: Option<&Arc<str>>) -> &[FormerCalendar] {
        self.ledger.former_calendars(quota, tenant)
    }

    /// A tenant's own billing day (S152).
    #[must_use]
    pub fn billing_day(&self, quota: &str, tenant: &Arc<str>) -> Option<u8> {
        self.query_view().billing_day(quota, tenant)
    }

    /// Every unit that a cost for this quota may name (S149).
    #[must_use]
    pub fn quota_units(&self, quota: &str) -> BTreeSet<&str> {
        self.quota_lineage(quota).flat_map(Quota::units).collect()
    }

    /// How many requests for a quota or its descendants were denied in about the last minute (S154).
    #[must_use]
    pub fn recent_denials(&self, quota: &str, at: Instant) -> u64 {
        self.query_view().recent_denials(quota, at)
    }
}

impl QueryView<'_> {
    /// See `ClusterState::billing_day`.
    pub(super) fn billing_day(self, quota: &str, tenant: &Arc<str>) -> Option<u8> {
        let pool = self.gates.definitions.pool_of_quota(quota)?;
        self.gates.definitions.billing_day(pool, tenant)
    }

    /// See `ClusterState::recent_denials`.
    pub(crate) fn recent_denials(self, quota: &str, at: Instant) -> u64 {
        let pools = self.gates.definitions.pool_of_quota(quota).into_iter();
        let pools = pools.flat_map(|pool| self.gates.definitions.subtree(pool));
        let books = pools.filter_map(|pool| {
            let name = &self.gates.definitions.quota_at(pool)?.quota.name;
            self.gates.ledger.book(self.gates.ledger.book_of(name)?)
        });
        let counts = books.map(|book| book.denials.count(at.max(self.gates.now())));
        counts.fold(0, u64::saturating_add)
    }

    /// The next tenant that may have usage in a budget whose window is not loaded.
    pub(super) fn next_ledger_tenant(
        self,
        pool: ScopeNumber,
        quota: &Quota,
        after: &Arc<str>,
    ) -> Option<Arc<str>> {
        let has_usage = |tenant: &Arc<str>| {
            let mut rates = self.gates.definitions.rates_in(pool, Some(tenant));
            self.gates.windows.tenant(&quota.name, tenant).is_some()
                || rates.any(|rate| {
                    self.gates
                        .unloaded_window(&rate, self.gates.now())
                        .is_some()
                })
        };
        let books = self.gates.ledger.members(&quota.name);
        let next = books
            .filter(|_| quota.has_tenant_budgets())
            .filter_map(|book| {
                let mut names = self.gates.ledger.tenants_after(book, after).enumerate();
                names.find(|(skipped, (name, _))| *skipped == SKIPPED_MAX || has_usage(name))
            });
        next.map(|(_, (name, _))| name).min().cloned()
    }
}
