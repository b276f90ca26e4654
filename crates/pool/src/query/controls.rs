//! Backoffs, pauses, slowdowns and memory limits, and what the leader must propose around the edit of a quota.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use crate::engine::ClusterState;
use crate::engine::quotas::edit::preparation_for;
use crate::model::calendar::Period;
use crate::model::command::Command;
use crate::model::ledger::QuotaCredit;
use crate::model::memory::TenantMemory;
use crate::model::pause::Pause;
use crate::model::time::Instant;
use crate::model::vendor::VendorLimit;

impl ClusterState {
    /// The id of the API key that set the end of a backoff (S106).
    #[must_use]
    pub fn backoff_key(&self, name: &str) -> Option<&str> {
        let scope = self.windows.number(name)?;
        self.windows.backoff_sender(scope).map(|key| &**key)
    }

    /// When the backoff of a pool or bucket ends, if it lasts beyond `at` (S66).
    #[must_use]
    pub fn backoff_until(&self, name: &str, at: Instant) -> Option<Instant> {
        self.gates().backoff_until(name, at)
    }

    /// The pause of a pool, bucket, whole tenant or event, if it lasts beyond `at` (S183).
    #[must_use]
    pub fn pause(&self, id: &str, at: Instant) -> Option<&Pause> {
        self.gates().named_pause(id, at)
    }

    /// Lists the pauses that last beyond `at` after the cursor, in the order of their IDs.
    pub fn pauses_after(
        &self,
        id: &str,
        at: Instant,
    ) -> impl Iterator<Item = (&str, &Pause)> + use<'_> {
        self.windows.pauses_after(id, at.max(self.now()))
    }

    /// How far the vendor's responses slow the rate with this window ID (S134, S157).
    #[must_use]
    pub fn vendor_limit(&self, window: &str, at: Instant) -> Option<VendorLimit> {
        self.quota_view().vendor_limit(window, at)
    }

    /// Until when the vendor's responses space out the starts of a quota, with or without a rate (S157).
    #[must_use]
    pub fn slowed_until(&self, quota: &str, at: Instant) -> Option<Instant> {
        self.quota_view().slowed_until(quota, at)
    }

    /// What the tenants of a quota take of the memory budget. `None` before format 4 (S121).
    #[must_use]
    pub fn tenant_memory(&self, quota: &str) -> Option<TenantMemory> {
        self.quota_view().tenant_memory(quota)
    }

    /// [`ClusterState::tenant_memory`] of the quota that is closest to its limit.
    #[must_use]
    pub fn largest_tenant_memory(&self) -> Option<TenantMemory> {
        let quotas = self.windows.quotas_with_tenants().filter(|quota| {
            self.definitions
                .quota_named(quota)
                .is_ok_and(|(_, stored)| stored.quota.has_tenant_rates())
        });
        quotas
            .filter_map(|quota| self.tenant_memory(quota))
            .max_by_key(|memory| memory.used_bytes)
    }

    /// The zones and periods that quotas need but have no calendar for, as after the upgrade to
    /// format 4.
    #[must_use]
    pub fn missing_calendars(&self) -> BTreeSet<(Box<str>, Period)> {
        self.definitions.missing_calendars(self.features())
    }

    /// The command to commit first, if this one would visit a large backlog. Ask again after each.
    #[must_use]
    pub fn preparation_for(&self, command: &Command) -> Option<Command> {
        preparation_for(self.waiters_view(), command)
    }

    /// Whether a credit with this id was granted, and if so whether it was this one.
    #[must_use]
    pub fn repeats_credit(&self, request: &QuotaCredit) -> Option<bool> {
        request.repeats(&self.ledger)
    }
}
