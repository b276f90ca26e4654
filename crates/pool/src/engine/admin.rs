//! Admin commands that change the header, or a definition that waiting jobs depend on.

use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::definitions::Settings;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::check_revision;
use crate::model::stats::Stats;

impl Pool {
    pub(super) fn delete_event(
        &mut self,
        event: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let outcome = self
            .definitions
            .delete_event(event, if_revision, &mut self.header)?;
        self.scheduler().detach_event_heads(event);
        Ok(outcome)
    }

    pub(super) fn reset_stats(&mut self) -> Outcome {
        self.header.stats = Stats {
            since: self.now(),
            ..Stats::default()
        };
        self.usage.reset_refunds();
        Outcome::Done
    }

    pub(super) fn put_settings(
        &mut self,
        settings: &Settings,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        settings.check().map_err(Refusal::Invalid)?;
        check_revision(if_revision, self.header.settings_revision)?;
        let told_s = self.header.settings.server_lease_s();
        if settings.server_lease_s() < told_s {
            self.fleet
                .preserve_granted_leases(self.now().plus_s(told_s));
        }
        let revision = self.definitions.store_settings(settings, &mut self.header);
        self.evict();
        Ok(Outcome::Stored { revision })
    }

    /// Raises the format. Each part that gains a feature is prepared for it.
    pub(super) fn raise_format(&mut self, to: u32) -> Outcome {
        let had_budget = self.features().has_memory_budget();
        let was_fair = self.features().schedules_fairly();
        let had_history = self.features().records_usage();
        let was_compact = self.features().compacts_tenants();
        let lent_single_slots = self.features().lends_single_slots();
        let had_ledger = self.features().has_ledger();
        let had_lanes = self.features().has_lanes();
        self.header.format = self.header.format.max(to);
        if !had_lanes && self.features().has_lanes() {
            // The steps below look up the queues of jobs, and none has moved yet.
            self.begin_lane_migration();
        }
        self.definitions.order_ancestors(self.features());
        self.access.index_audit_records(self.features());
        if !was_compact && self.features().compacts_tenants() {
            self.windows.begin_migration(&self.header);
            for pool in Vec::from_iter(self.definitions.quotas_by_pool().map(|(pool, _)| pool)) {
                self.scheduler().refit_queues(pool, None);
            }
        }
        if !had_history && self.features().records_usage() {
            self.begin_history();
        }
        let changes_needs = lent_single_slots != self.features().lends_single_slots();
        if changes_needs || (!was_fair && self.features().schedules_fairly()) {
            self.scheduler().reindex_heads();
        }
        if !had_budget && self.features().has_memory_budget() {
            self.jobs.set_first_budget();
        }
        if !had_ledger && self.keeps_ledger() {
            self.begin_ledger();
        }
        self.migrate_lanes();
        Outcome::Done
    }
}
