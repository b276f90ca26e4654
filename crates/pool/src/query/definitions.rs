//! Views of events, categories, workers and settings.

use crate::engine::ClusterState;
use crate::model::attribute::Attribute;
use crate::model::calendar::ZoneCalendar;
use crate::model::definitions::{Category, Event, Settings};
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::time::Instant;
use crate::model::worker::Worker;
use alloc::boxed::Box;

/// A definition and its revision.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a, T> {
    /// The definition.
    pub definition: &'a T,
    /// Increases with each update.
    pub revision: u64,
}

impl ClusterState {
    /// The current settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.header.settings
    }

    /// The current settings and their revision, which is 0 if they were never set.
    #[must_use]
    pub fn stored_settings(&self) -> Stored<'_, Settings> {
        Stored {
            definition: &self.header.settings,
            revision: self.header.settings_revision,
        }
    }

    /// An event by its id.
    #[must_use]
    pub fn event(&self, id: &str) -> Option<Stored<'_, Event>> {
        let stored = self.definitions.event(id)?;
        Some(Stored {
            definition: &stored.event,
            revision: stored.revision,
        })
    }

    /// Lists events after the cursor, in id order.
    pub fn events(&self, after: &str) -> impl Iterator<Item = Stored<'_, Event>> {
        self.definitions.events_after(after).map(|it| Stored {
            definition: &it.event,
            revision: it.revision,
        })
    }

    /// A category by its id.
    #[must_use]
    pub fn category(&self, id: &str) -> Option<Stored<'_, Category>> {
        let stored = self.definitions.category(id)?;
        Some(Stored {
            definition: &stored.category,
            revision: stored.revision,
        })
    }

    /// Lists categories after the cursor, in id order.
    pub fn categories(&self, after: &str) -> impl Iterator<Item = Stored<'_, Category>> {
        self.definitions.categories_after(after).map(|it| Stored {
            definition: &it.category,
            revision: it.revision,
        })
    }

    /// A worker by its id.
    #[must_use]
    pub fn worker(&self, id: &str) -> Option<&Worker> {
        self.fleet.get(self.fleet.capacity().number(id)?)
    }

    /// Lists workers after the cursor, in id order.
    pub fn workers(&self, after: &str) -> impl Iterator<Item = &Worker> {
        self.fleet
            .capacity()
            .after(after)
            .filter_map(|number| self.fleet.get(number))
    }

    /// The attributes of an event.
    #[must_use]
    pub fn event_attributes(&self, event: &str) -> &[Attribute] {
        self.definitions.event_attributes(event)
    }

    /// Whether an event inherits the `rate` limits of its node, category and settings (S7, S73).
    #[must_use]
    pub fn inherits_rates(&self, event: &str) -> bool {
        self.definitions.inherits_rates(event)
    }

    /// The quota that governs a pool.
    #[must_use]
    pub fn quota_of_pool(&self, pool: &str) -> Option<&Quota> {
        self.definitions.quota_of_pool(pool)
    }

    /// The rate of a quota that has this window ID.
    #[must_use]
    pub fn quota_rate_of(&self, window: &str) -> Option<&QuotaRate> {
        self.definitions.quota_rate_of(window)
    }

    /// The calendars that quotas use (S83).
    pub fn calendars(&self) -> impl Iterator<Item = &ZoneCalendar> {
        self.definitions.calendars()
    }

    /// The owner of the key that last claimed a worker.
    #[must_use]
    pub fn worker_owner(&self, worker: &str) -> Option<&str> {
        self.fleet.worker_owner(worker)
    }

    /// The groups of a worker, if an admin key set them.
    #[must_use]
    pub fn admin_groups(&self, worker: &str) -> Option<&[Box<str>]> {
        self.fleet.admin_groups(worker)
    }

    /// Whether only the worker itself has stored its definition.
    #[must_use]
    pub fn is_self_registered(&self, worker: &str) -> bool {
        self.fleet.is_self_registered(worker)
    }

    /// When a worker will be deleted unless it returns (S77).
    #[must_use]
    pub fn worker_expires_at(&self, worker: &str) -> Option<Instant> {
        self.fleet.worker_expires_at(worker)
    }
}
