//! Servers that are *dedicated* to some events, and run no other jobs (S184).
//!
//! Such a server is indexed under names that include the event. Only the jobs of an event that has
//! a dedicated server look for those names, so all other jobs still wait for servers as one group.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::change::Change;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ServerNumber;
use crate::model::server::{EventFilters, job_targets};
use crate::parts::fleet::Fleet;

impl Fleet {
    /// Empty if the server runs any job.
    pub(crate) fn events_of(&self, number: ServerNumber) -> &[Box<str>] {
        self.tables.server_events.get(&number).map_or(&[], |it| it)
    }

    /// Who chose the server's events. `None` if it has no filter, or one from an earlier format.
    pub(crate) fn filters_of(&self, number: ServerNumber) -> Option<&EventFilters> {
        self.tables.event_filters.get(&number)
    }

    /// Any server that is dedicated to an event, whether or not it is online.
    pub(crate) fn dedicated_to(&self, event: &Arc<str>) -> Option<ServerNumber> {
        if self.dedicated.is_empty() {
            return None;
        }
        let (of, server) = self
            .dedicated
            .range((Arc::clone(event), ServerNumber(0))..)
            .next()?;
        (of == event).then_some(*server)
    }

    pub(crate) fn has_dedicated(&self, interned: &InternedSpec) -> bool {
        let event = interned.event.as_ref();
        event.is_some_and(|event| self.dedicated_to(event).is_some())
    }

    /// The names under which the index has the servers that these jobs may use.
    pub(crate) fn targets_of<'a>(&self, interned: &'a InternedSpec) -> &'a Arc<[Box<str>]> {
        if self.has_dedicated(interned) {
            &interned.event_targets
        } else {
            &interned.targets
        }
    }

    /// All servers that these jobs may use, including full ones.
    pub(crate) fn targeted_by<'a>(
        &'a self,
        interned: &'a InternedSpec,
    ) -> impl Iterator<Item = ServerNumber> + 'a {
        self.capacity.targeted(self.targets_of(interned))
    }

    /// The targets that match a server.
    pub(crate) fn target_names(&self, number: ServerNumber) -> impl Iterator<Item = &str> {
        let server = self.get(number).into_iter();
        server.flat_map(move |server| self.capacity.target_names(number, server))
    }

    /// Whether these jobs may use a server.
    pub(crate) fn is_targeted(&self, number: ServerNumber, interned: &InternedSpec) -> bool {
        let mut targets = job_targets(self.targets_of(interned));
        targets.any(|target| self.target_names(number).any(|name| name == target))
    }

    /// Replaces a server's filter. The caller must then define or remove the server, which indexes it.
    pub(crate) fn set_events(
        &mut self,
        number: ServerNumber,
        events: &[Box<str>],
        filters: Option<&EventFilters>,
    ) {
        self.tables.event_filters.remove(&number);
        if let Some(filters) = filters {
            self.tables.event_filters.insert(number, filters.clone());
        }
        let old = self
            .tables
            .server_events
            .remove(&number)
            .unwrap_or_default();
        if !events.is_empty() {
            self.tables.server_events.insert(number, events.into());
        }
        let left = old.iter().filter(|event| !events.contains(event));
        for event in Vec::from_iter(left.chain(events).map(|event| Arc::from(&**event))) {
            let had_server = self.dedicated_to(&event).is_some();
            let is_listed = events.iter().any(|listed| **listed == *event);
            self.dedicated
                .toggle((Arc::clone(&event), number), is_listed);
            if self.dedicated_to(&event).is_some() != had_server {
                self.changes.push(Change::Event(event));
            }
        }
    }
}
