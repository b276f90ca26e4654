//! Workers that are *dedicated* to some events, and run no other jobs (S184).
//!
//! Such a worker is indexed under names that include the event. Only the jobs of an event that has
//! a dedicated worker look for those names, so all other jobs still wait for workers as one group.
//! The jobs of a *dedicated event* look only for those names, unless they have targets (S218).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::SortedMap;
use crate::model::change::Change;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::WorkerNumber;
use crate::model::worker::{EventFilters, job_targets};
use crate::parts::fleet::Fleet;

impl Fleet {
    /// Empty if the worker runs any job.
    pub(crate) fn events_of(&self, number: WorkerNumber) -> &[Box<str>] {
        self.tables.worker_events.get(&number).map_or(&[], |it| it)
    }

    /// Who chose the worker's events. `None` if it has no filter, or one from an earlier format.
    pub(crate) fn filters_of(&self, number: WorkerNumber) -> Option<&EventFilters> {
        self.tables.event_filters.get(&number)
    }

    /// Whether the worker chose its own filter, alone or within an admin's list.
    pub(crate) fn is_filtered_by_worker(&self, number: WorkerNumber) -> bool {
        self.get(number)
            .is_some_and(|worker| match self.filters_of(number) {
                Some(filters) => !filters.worker.is_empty(),
                // A filter from format 6 has no author.
                None => self.is_self_registered(&worker.definition.id),
            })
    }

    /// The workers whose filters list an event, whether or not they are online.
    pub(crate) fn dedicated_to<'a>(
        &'a self,
        event: &'a Arc<str>,
    ) -> impl Iterator<Item = WorkerNumber> + 'a {
        let from = || self.listers.range((Arc::clone(event), WorkerNumber(0))..);
        let listers = (!self.listers.is_empty()).then(from).into_iter().flatten();
        listers.map_while(move |(of, worker)| (of == event).then_some(*worker))
    }

    /// Whether workers without a filter get the event's jobs only through targets.
    pub(crate) fn is_dedicated(&self, event: &str) -> bool {
        let events = &self.tables.dedicated_events;
        events.len() > 0 && events.find(event).is_some()
    }

    pub(crate) fn set_dedicated(&mut self, event: &str, is_dedicated: bool) {
        if self.is_dedicated(event) == is_dedicated {
            return;
        }
        let event = Arc::from(event);
        if is_dedicated {
            self.tables.dedicated_events.insert(Arc::clone(&event), ());
            self.changes.push(Change::WorkerWithdrawn);
        } else {
            self.tables.dedicated_events.remove(&event);
        }
        self.changes.push(Change::Event(event));
    }

    /// Whether these jobs may use other workers than those of other events with the same targets.
    pub(crate) fn has_dedicated(&self, interned: &InternedSpec) -> bool {
        let event = interned.event.as_ref();
        event.is_some_and(|it| self.is_dedicated(it) || self.dedicated_to(it).next().is_some())
    }

    /// The names under which the index has the workers that these jobs may use.
    pub(crate) fn targets_of<'a>(&self, interned: &'a InternedSpec) -> &'a Arc<[Box<str>]> {
        match &interned.event {
            Some(event) if self.is_dedicated(event) => &interned.dedicated_targets,
            _ if self.has_dedicated(interned) => &interned.event_targets,
            _ => &interned.targets,
        }
    }

    /// All workers that these jobs may use, including full ones.
    pub(crate) fn targeted_by<'a>(
        &'a self,
        interned: &'a InternedSpec,
    ) -> impl Iterator<Item = WorkerNumber> + 'a {
        self.capacity.targeted(self.targets_of(interned))
    }

    /// The targets that match a worker.
    fn target_names(&self, number: WorkerNumber) -> impl Iterator<Item = &str> {
        let worker = self.get(number).into_iter();
        worker.flat_map(move |worker| self.capacity.target_names(number, worker))
    }

    /// The entries whose targets match a worker. It goes through the shorter of the two lists, since a worker may have
    /// thousands of names.
    pub(crate) fn matching<'a, V>(
        &'a self,
        number: WorkerNumber,
        by_target: &'a SortedMap<Box<str>, V>,
    ) -> impl Iterator<Item = (&'a Box<str>, &'a V)> {
        let longer = self.capacity.filtered_names(number);
        let longer = longer.filter(|names| names.len() > by_target.len());
        let from_map = longer.into_iter().flat_map(|names| {
            let entries = by_target.iter();
            entries.filter(|(target, _)| names.binary_search(target).is_ok())
        });
        let names = (longer.is_none() && !by_target.is_empty()).then(|| self.target_names(number));
        let from_worker = names.into_iter().flatten();
        from_map.chain(from_worker.filter_map(|name| by_target.get_key_value(name)))
    }

    /// Whether these jobs may use a worker.
    pub(crate) fn is_targeted(&self, number: WorkerNumber, interned: &InternedSpec) -> bool {
        let mut targets = job_targets(self.targets_of(interned));
        targets.any(|target| self.target_names(number).any(|name| name == target))
    }

    /// Replaces a worker's filter. The caller must then define or remove the worker, which indexes it.
    pub(crate) fn set_events(
        &mut self,
        number: WorkerNumber,
        events: &[Box<str>],
        filters: Option<&EventFilters>,
    ) {
        self.tables.event_filters.remove(&number);
        if let Some(filters) = filters {
            self.tables.event_filters.insert(number, filters.clone());
        }
        let old = self
            .tables
            .worker_events
            .remove(&number)
            .unwrap_or_default();
        if !events.is_empty() {
            self.tables.worker_events.insert(number, events.into());
        }
        let left = old.iter().filter(|event| !events.contains(event));
        for event in Vec::from_iter(left.chain(events).map(|event| Arc::from(&**event))) {
            let had_worker = self.dedicated_to(&event).next().is_some();
            let is_listed = events.iter().any(|listed| **listed == *event);
            self.listers.toggle((Arc::clone(&event), number), is_listed);
            if self.dedicated_to(&event).next().is_some() != had_worker {
                self.changes.push(Change::Event(event));
            }
        }
    }
}
