//! Gives each long list of events one alias, under which its workers are indexed as if it were one event.
//!
//! A worker moves in each of its groups at every start and end of a job, so with a group for each event, one with
//! hundreds of tasks would be slow. A search instead visits each different long list that has the job's event.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::SortedMap;
use crate::model::job::WorkerNumber;
use crate::model::worker::event_target;

/// Shorter lists get no alias, since each worker may have its own, such as a shared event and one for its host.
const LONG_EVENTS_MIN: usize = 8;

type Events = Arc<[Box<str>]>;

#[derive(Debug, Default)]
pub(super) struct LongFilters {
    /// The alias of each list, and how many workers have it.
    lists: SortedMap<Events, (Arc<str>, u32)>,
    /// The aliases of the lists that have an event.
    aliases: SortedMap<Box<str>, Vec<Arc<str>>>,
    /// Each worker's list, and its targets under that list's alias.
    workers: SortedMap<WorkerNumber, (Events, Vec<Box<str>>)>,
    last_alias: u64,
}

impl LongFilters {
    /// Does nothing if the list is short.
    pub(super) fn add(&mut self, worker: WorkerNumber, events: &[Box<str>], targets: &[&str]) {
        if events.len() < LONG_EVENTS_MIN {
            return;
        }
        let mut events = events.to_vec();
        events.sort_unstable();
        let events = Events::from(events);
        let (alias, count) = self.lists.entry(Arc::clone(&events)).or_insert_with(|| {
            self.last_alias += 1;
            // No ID has a number sign.
            let alias = Arc::from(format!("#{}", self.last_alias));
            for event in events.iter() {
                let aliases = self.aliases.entry(event.clone()).or_default();
                aliases.push(Arc::clone(&alias));
            }
            (alias, 0)
        });
        *count += 1;
        let names = targets.iter().map(|target| event_target(alias, target));
        self.workers.insert(worker, (events, names.collect()));
    }

    pub(super) fn remove(&mut self, worker: WorkerNumber) {
        let Some((events, _)) = self.workers.remove(&worker) else {
            return;
        };
        if let Some((_, count @ 2..)) = self.lists.get_mut(&events) {
            *count -= 1;
        } else if let Some((alias, _)) = self.lists.remove(&events) {
            for event in events.iter() {
                let mut aliases = self.aliases.remove(event).unwrap_or_default();
                aliases.retain(|it| *it != alias);
                if !aliases.is_empty() {
                    self.aliases.insert(event.clone(), aliases);
                }
            }
        }
    }

    /// The names under which a worker is indexed, if its list is long.
    pub(super) fn names_of(&self, worker: WorkerNumber) -> Option<&[Box<str>]> {
        let found = (!self.workers.is_empty()).then(|| self.workers.get(&worker));
        found.flatten().map(|(_, names)| &**names)
    }

    /// The other names under which the workers of a job's target are indexed.
    pub(super) fn names_for(&self, target: &str) -> impl Iterator<Item = Box<str>> {
        let parts = (!self.aliases.is_empty()).then(|| target.split_once('/'));
        parts.flatten().into_iter().flat_map(|(event, target)| {
            let aliases = self.aliases.get(event).into_iter().flatten();
            aliases.map(move |alias| event_target(alias, target))
        })
    }
}
