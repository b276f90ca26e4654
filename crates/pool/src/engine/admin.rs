//! Admin commands that change the header, or a definition that waiting jobs depend on.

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
        // A worker counts on the longer lease until it has acknowledged the shorter one.
        let told_s = self.header.settings.server_lease_s();
        if settings.server_lease_s() < told_s {
            self.fleet
                .preserve_granted_leases(self.now().plus_s(told_s));
        }
        let revision = self.definitions.store_settings(settings, &mut self.header);
        self.evict();
        Ok(Outcome::Stored { revision })
    }
}
