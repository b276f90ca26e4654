//! Admin commands that change the header, or a definition that waiting jobs depend on.

use crate::engine::ClusterState;
use crate::model::attribute::Attribute;
use crate::model::definitions::{Event, Settings};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::check_revision;
use crate::model::stats::Stats;

impl ClusterState {
    pub(super) fn put_event(
        &mut self,
        event: &Event,
        if_revision: Option<u64>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let is_new = self.definitions.event(&event.id).is_none();
        let old_max = self.definitions.event_max(&event.id);
        let old_limits = self.task_limits(&event.id);
        let outcome = self
            .definitions
            .put_event(event, if_revision, attributes, &self.header)?;
        self.event_max_changed(&event.id, old_max);
        self.task_limits_changed(&event.id, &old_limits);
        if is_new {
            self.dedicate_if_named(&event.id);
        }
        Ok(outcome)
    }

    /// Applies an event's `max` to the jobs that are already waiting (S182).
    fn event_max_changed(&mut self, event: &str, old: Option<u32>) {
        let new = self.definitions.event_max(event);
        if old.is_some() != new.is_some() {
            self.scheduler().reindex_event(&event.into());
        } else if old != new {
            self.scheduler().offer_event_slot(event.into());
        }
        if old != new && self.features().lends_to_any_permit() {
            self.waiters.deadlock_candidates.add_newest(&self.jobs);
        }
    }

    pub(super) fn delete_event(
        &mut self,
        event: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let had_gate = self.definitions.event_max(event).is_some()
            || self.windows.paused_event(event).is_some();
        let outcome = self
            .definitions
            .delete_event(event, if_revision, &mut self.header)?;
        self.scheduler().detach_event_heads(event);
        if had_gate {
            self.scheduler().reindex_event(&event.into());
        }
        self.fleet.set_dedicated(event, false);
        self.usage.remove_event_results(event);
        self.jobs.forget_results(event);
        Ok(outcome)
    }

    pub(super) fn reset_stats(&mut self) -> Outcome {
        self.header.stats = Stats {
            since: self.now(),
            ..Stats::default()
        };
        self.usage.reset_refunds();
        self.triggers.reset_totals();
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
        let told_s = self.header.settings.worker_lease_s();
        if settings.worker_lease_s() < told_s {
            self.fleet
                .preserve_granted_leases(self.now().plus_s(told_s));
        }
        let revision = self.definitions.store_settings(settings, &mut self.header);
        self.evict();
        Ok(Outcome::Stored { revision })
    }
}
