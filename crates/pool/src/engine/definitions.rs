//! Stores events, categories, servers and settings, with optimistic concurrency control.

use crate::model::attribute::Attribute;
use crate::model::definitions::{
    CATEGORIES_MAX, Category, EVENTS_MAX, Event, SERVERS_MAX, ServerDefinition, Settings,
};
use crate::model::job::ServerNumber;
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::server::Server;
use crate::state::Pool;
use crate::state::header::{StoredCategory, StoredEvent};
use alloc::boxed::Box;

pub(crate) fn check_revision(expected: Option<u64>, revision: u64) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != revision => Err(Refusal::RevisionConflict { revision }),
        _ => Ok(()),
    }
}

pub(super) fn check_count(known: bool, count: usize, most: usize) -> Result<(), Refusal> {
    if known || count < most {
        Ok(())
    } else {
        Err(Refusal::TooMany { most: most as u64 })
    }
}

impl Pool {
    /// Checks the precondition and returns the new revision. `before` is `None` on creation.
    pub(super) fn next_revision(
        &self,
        before: Option<u64>,
        if_revision: Option<u64>,
    ) -> Result<u64, Refusal> {
        check_revision(if_revision, before.unwrap_or(0))?;
        Ok(before.unwrap_or(self.header.last.deleted_revision) + 1)
    }

    /// Ensures that a recreated definition starts above the deleted revision.
    pub(crate) fn retire_revision(&mut self, revision: u64) {
        let last = &mut self.header.last.deleted_revision;
        *last = revision.max(*last);
    }

    pub(crate) fn put_event(
        &mut self,
        event: &Event,
        if_revision: Option<u64>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        event
            .check(self.header.settings.params_bytes_max)
            .map_err(Refusal::Invalid)?;
        if let Some(category) = &event.category
            && self.categories.get(category).is_none()
        {
            let error = InvalidField::new("category", category, "an existing category");
            return Err(Refusal::Invalid(error));
        }
        self.check_quotas_of(event)?;
        let old = self.events.get(&event.id);
        let revision = self.next_revision(old.map(|old| old.revision), if_revision)?;
        check_count(old.is_some(), self.events.len(), EVENTS_MAX)?;
        let last_pick = old.and_then(|old| old.last_pick.clone());
        let stored = StoredEvent {
            event: event.clone(),
            revision,
            last_pick,
        };
        self.events.insert(event.id.clone(), Box::new(stored));
        self.store_event_attributes(&event.id, attributes);
        self.index.plain.clear();
        Ok(Outcome::Stored { revision })
    }

    pub(crate) fn delete_event(
        &mut self,
        event: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let key: Box<str> = event.into();
        let Some(old) = self.events.get(&key) else {
            return Err(Refusal::EventMissing { event: key });
        };
        let revision = old.revision;
        check_revision(if_revision, revision)?;
        self.events.remove(&key);
        self.store_event_attributes(event, &[]);
        self.retire_revision(revision);
        self.index.plain.clear();
        self.detach_event_heads(event);
        Ok(Outcome::Done)
    }

    pub(crate) fn put_category(
        &mut self,
        category: &Category,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        category.check().map_err(Refusal::Invalid)?;
        let old = self.categories.get(&category.id);
        let revision = self.next_revision(old.map(|old| old.revision), if_revision)?;
        check_count(old.is_some(), self.categories.len(), CATEGORIES_MAX)?;
        let stored = StoredCategory {
            category: category.clone(),
            revision,
        };
        self.categories
            .insert(category.id.clone(), Box::new(stored));
        self.index.plain.clear();
        Ok(Outcome::Stored { revision })
    }

    pub(crate) fn delete_category(
        &mut self,
        category: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let key: Box<str> = category.into();
        let Some(old) = self.categories.get(&key) else {
            return Err(Refusal::UnknownCategory { category: key });
        };
        let revision = old.revision;
        check_revision(if_revision, revision)?;
        // Deleting a category in use would silently remove limits from its events.
        let is_in_it = |stored: &StoredEvent| stored.event.category.as_ref() == Some(&key);
        let used = self.events.iter().find(|(_, stored)| is_in_it(stored));
        if let Some(by) = used.map(|(event, _)| event.clone()) {
            return Err(Refusal::InUse { by });
        }
        self.categories.remove(&key);
        self.retire_revision(revision);
        self.index.plain.clear();
        Ok(Outcome::Done)
    }

    pub(crate) fn put_settings(
        &mut self,
        settings: &Settings,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        settings.check().map_err(Refusal::Invalid)?;
        check_revision(if_revision, self.header.settings_revision)?;
        let told_s = self.header.settings.server_lease_s();
        if settings.server_lease_s() < told_s {
            self.preserve_granted_leases(self.now().plus_s(told_s));
        }
        self.header.settings = settings.clone();
        self.header.settings_revision += 1;
        self.index.plain.clear();
        self.evict_finished();
        Ok(Outcome::Stored {
            revision: self.header.settings_revision,
        })
    }

    pub(crate) fn put_server(
        &mut self,
        definition: &ServerDefinition,
        if_revision: Option<u64>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        definition.check().map_err(Refusal::Invalid)?;
        let known = self.index.fleet.number(&definition.id);
        let before = known.and_then(|number| self.servers.get(&number));
        let revision = self.next_revision(before.map(|server| server.revision), if_revision)?;
        let source = self.authorize_groups(definition, attributes)?;
        let takes_name = self.takes_name(definition);
        if known.is_none() && self.servers.len() >= SERVERS_MAX {
            self.expire_next_server();
        }
        check_count(known.is_some(), self.servers.len(), SERVERS_MAX)?;
        let number = known.unwrap_or_else(|| {
            self.header.last.server += 1;
            let number = ServerNumber(self.header.last.server);
            self.servers.insert(number, Box::<Server>::default());
            number
        });
        let groups = self
            .servers
            .get(&number)
            .map(|server| server.definition.groups.clone());
        let groups = groups.unwrap_or_default();
        self.index.fleet.define(number, &groups, &definition.groups);
        self.change_server(number, |server| {
            server.definition = definition.clone();
            server.revision = revision;
            // Enabling cancels a drain. A worker that is shutting down will report it again.
            server.draining &= !definition.enabled;
        });
        self.group_sources.remove(&number);
        if let Some(source) = source {
            self.group_sources.insert(number, source);
        }
        if takes_name {
            self.reserve_server_name(&definition.id);
        }
        if !attributes.contains(&Attribute::SelfRegistered) {
            self.pin_server(number);
        } else if known.is_none() {
            self.server_expiries.insert(number, None);
        }
        self.reset_server_expiry(number);
        self.offer_server(number);
        Ok(Outcome::Stored { revision })
    }
}
