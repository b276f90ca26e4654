//! Predicts whether unfinished work could open a rate by costing less than it was charged.

use crate::explain::limits::LimitReader;
use crate::model::time::{Instant, SECOND_US};
use crate::parts::definitions::RateRef;

/// With more running jobs than this, a settlement is assumed to help.
const SCANNED_MAX: usize = 256;
/// For this long, background work is expected to be settled soon. The waiting caller may be the one
/// that fetches its result.
const UNREAD_US_MAX: i64 = 60 * SECOND_US;

impl LimitReader<'_> {
    /// See `ClusterState::may_open_on_settlement`.
    pub(super) fn may_open_on_settlement(self, window: &str, units: u64, at: Instant) -> bool {
        self.units_after_settlement(window, at.max(self.gates.now()))
            .is_some_and(|left| units <= left)
    }

    /// See `ClusterState::unsettled_usage`.
    pub(super) fn unsettled_usage(self, quota: &str) -> u64 {
        let names = self
            .gates
            .definitions
            .pool_of_quota(quota)
            .into_iter()
            .flat_map(|pool| self.query.quota_names_under(pool));
        names
            .map(|name| self.gates.ledger.unsettled_usage(name) as u64)
            .sum()
    }

    /// The units that a rate would have left if unfinished work returned its charges. `None` if no
    /// settlement can help.
    fn units_after_settlement(self, id: &str, at: Instant) -> Option<u64> {
        let rate = self.gates.definitions.rate_named(id)?;
        let unread = self.charged_to_unread(&rate, at).unwrap_or(0);
        let charged = self.charged_to_running(&rate).saturating_add(unread);
        let used = self
            .gates
            .read_rate(&rate, at)
            .filter(|_| charged > 0)?
            .used(at);
        let capacity = self
            .query
            .rate_under_override(id, rate.rate.settings())
            .capacity();
        capacity.checked_sub(used.saturating_sub(charged))
    }

    fn charged_to_running(self, rate: &RateRef<'_>) -> u64 {
        let (pool, tenant, id) = (rate.pool, rate.tenant(), rate.id());
        let mut running = self
            .gates
            .definitions
            .subtree(pool)
            .flat_map(|pool| self.gates.jobs.states().running_in(pool));
        let is_counted = |job: &_| {
            tenant.is_none() || self.gates.jobs.job_options(*job).tenant.as_ref() == tenant
        };
        let jobs = running.by_ref().take(SCANNED_MAX).filter(is_counted);
        let charged = jobs
            .filter_map(|job| Some(self.gates.applicant(job)?.charge_to(&id, rate.rate)))
            .sum();
        let may_have_more = tenant.is_none() || self.gates.slots_of(pool, tenant) > 0;
        if running.next().is_some() && may_have_more {
            u64::MAX
        } else {
            charged
        }
    }

    fn charged_to_unread(self, rate: &RateRef<'_>, at: Instant) -> Option<u64> {
        let (quota, unit, period) = (&rate.quota.name, &rate.rate.unit, rate.rate.period()?.1);
        let since = at.plus_us(-UNREAD_US_MAX);
        let recent = self
            .query
            .quota_names_under(rate.pool)
            .flat_map(|name| self.gates.ledger.usage_since(name, since));
        let charges = recent.take(SCANNED_MAX).filter_map(|usage| {
            let is_counted = !rate.is_tenants() || usage.tenant.as_ref() == rate.tenant();
            let charge = usage.estimate.as_ref().filter(|_| is_counted)?;
            let book = self.gates.ledger.book(charge.position.book)?;
            u64::try_from(book.counted(&charge.amounts, quota, rate.is_tenants(), unit, period))
                .ok()
        });
        Some(charges.sum())
    }
}
