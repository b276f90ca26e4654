//! Predicts whether running work could open a rate by costing less than it was charged.

use alloc::sync::Arc;

use crate::engine::Pool;
use crate::model::id::QuotaWindow;
use crate::model::time::Instant;

/// With more running jobs than this, a settlement is assumed to help.
const SCANNED_JOBS_MAX: usize = 256;

impl Pool {
    /// Whether the rate of a quota with this window ID would have `units` left, if the running jobs returned
    /// all that they were charged there.
    #[must_use]
    pub fn may_open_on_settlement(&self, window: &str, units: u64, at: Instant) -> bool {
        self.units_after_settlement(window, at.max(self.now()))
            .is_some_and(|left| units <= left)
    }

    /// `None` if no settlement can help.
    fn units_after_settlement(&self, id: &str, at: Instant) -> Option<u64> {
        let (quota, rate, _) = self.definitions.quota_window(id)?;
        let pool = self.definitions.pool_of_quota(&quota.name)?;
        let pools = self.definitions.subtree(pool);
        let mut running = pools.flat_map(|pool| self.jobs.states().running_in(pool));
        let tenant = QuotaWindow::parse(id)
            .and_then(|window| window.tenant)
            .map(Arc::<str>::from);
        let is_counted =
            |job: &_| tenant.is_none() || self.jobs.launch_options(*job).tenant == tenant;
        let jobs = running.by_ref().take(SCANNED_JOBS_MAX).filter(is_counted);
        let mut charged: u64 = jobs
            .filter_map(|job| Some(self.gates().applicant(job)?.charge_to(id, rate)))
            .sum();
        let may_have_more = tenant.is_none() || self.gates().slots_of(pool, tenant.as_ref()) > 0;
        if running.next().is_some() && may_have_more {
            charged = u64::MAX;
        }
        let used = self
            .gates()
            .read_named(id, at)
            .filter(|_| charged > 0)?
            .used(at);
        let capacity = self.rate_under_override(id, rate.settings()).capacity();
        capacity.checked_sub(used.saturating_sub(charged))
    }
}
