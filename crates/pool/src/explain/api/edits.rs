//! What an edit or a reset of a quota would do.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::explain::edits::EditPreview;
use crate::model::named_quota::{Quota, QuotaRate, TenantLimits};
use crate::model::outcome::Refusal;
use crate::model::time::Instant;

impl ClusterState {
    /// Checks a definition against the quota's parents, assignments and overrides.
    ///
    /// # Errors
    /// The refusal that storing it would get.
    pub fn check_quota(&self, quota: &Quota) -> Result<(), Refusal> {
        EditPreview::new(self.query_view()).check_quota(quota)
    }

    /// What a budget would have counted and been credited by now, even if the quota lacks it yet.
    #[must_use]
    pub fn budget_use(
        &self,
        (quota, tenant): (&str, Option<&Arc<str>>),
        rate: &QuotaRate,
        at: Instant,
    ) -> Option<(u64, u64)> {
        EditPreview::new(self.query_view()).budget_use((quota, tenant), None, rate, at)
    }

    /// Like [`ClusterState::budget_use`], once `rates` have replaced the owner's. A budget then has the resets of
    /// the one that it replaces.
    #[must_use]
    pub fn budget_use_under(
        &self,
        owner: (&str, Option<&Arc<str>>),
        rates: &[QuotaRate],
        rate: &QuotaRate,
        at: Instant,
    ) -> Option<(u64, u64)> {
        EditPreview::new(self.query_view()).budget_use(owner, Some(rates), rate, at)
    }

    /// What a budget of a new ancestor would gain: the child's spending that it does not count yet.
    #[must_use]
    pub fn budget_gain(&self, child: &str, ancestor: &str, rate: &QuotaRate, at: Instant) -> u64 {
        let gain = EditPreview::new(self.query_view()).budget_gain(child, ancestor, rate, at);
        gain.unwrap_or(0)
    }

    /// The jobs at the front of a queue that a rate of this definition could never admit, each with that rate and
    /// its cost. It checks the tenants in `moved` against those limits, and then the largest queues of the others.
    #[must_use]
    pub fn oversized_under<'a>(
        &'a self,
        quota: &'a Quota,
        moved: &BTreeMap<Arc<str>, &'a TenantLimits>,
    ) -> Vec<(&'a str, &'a QuotaRate, u64)> {
        EditPreview::new(self.query_view()).oversized_under(quota, moved)
    }

    /// Like [`ClusterState::oversized_under`], for the tenants in `moved` alone.
    #[must_use]
    pub fn oversized_for<'a>(
        &'a self,
        quota: &'a Quota,
        moved: &BTreeMap<Arc<str>, &'a TenantLimits>,
    ) -> Vec<(&'a str, &'a QuotaRate, u64)> {
        EditPreview::new(self.query_view()).oversized_for(quota, moved)
    }

    /// How many waiting jobs of a quota and its descendants would start if its pool or window `id` were reset,
    /// or with `resets_all` every quota. It assumes that each pool's jobs are like its first.
    #[must_use]
    pub fn starts_after_reset(&self, id: &str, resets_all: bool, at: Instant) -> Option<u64> {
        EditPreview::new(self.query_view()).starts_after_reset(id, resets_all, at)
    }
}
