//! Views of events, categories, servers and settings.

use crate::model::definitions::{Category, Event, Settings};
use crate::model::server::Server;
use crate::state::Pool;
use alloc::boxed::Box;
use core::ops::Bound;

/// A definition and its revision.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a, T> {
    /// The definition.
    pub definition: &'a T,
    /// Increases with each update.
    pub revision: u64,
}

impl Pool {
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
        let stored = self.events.get(&id.into())?;
        Some(Stored {
            definition: &stored.event,
            revision: stored.revision,
        })
    }

    /// Lists events after the cursor, in id order.
    pub fn events(&self, after: &str) -> impl Iterator<Item = Stored<'_, Event>> {
        let from = (Bound::Excluded(Box::from(after)), Bound::Unbounded);
        self.events.range(from).map(|(_, it)| Stored {
            definition: &it.event,
            revision: it.revision,
        })
    }

    /// A category by its id.
    #[must_use]
    pub fn category(&self, id: &str) -> Option<Stored<'_, Category>> {
        let stored = self.categories.get(&id.into())?;
        Some(Stored {
            definition: &stored.category,
            revision: stored.revision,
        })
    }

    /// Lists categories after the cursor, in id order.
    pub fn categories(&self, after: &str) -> impl Iterator<Item = Stored<'_, Category>> {
        let from = (Bound::Excluded(Box::from(after)), Bound::Unbounded);
        self.categories.range(from).map(|(_, it)| Stored {
            definition: &it.category,
            revision: it.revision,
        })
    }

    /// A server by its id.
    #[must_use]
    pub fn server(&self, id: &str) -> Option<&Server> {
        self.servers
            .get(&self.index.fleet.number(id)?)
            .map(|server| &**server)
    }

    /// Lists servers after the cursor, in id order.
    pub fn servers(&self, after: &str) -> impl Iterator<Item = &Server> {
        self.index
            .fleet
            .after(after)
            .filter_map(|number| self.servers.get(&number))
            .map(|it| &**it)
    }
}
