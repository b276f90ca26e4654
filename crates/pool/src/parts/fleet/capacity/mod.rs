//! Indexes workers with free capacity by target (S18).
//!
//! A target is a worker id, a group name, or the empty string for any worker. A worker with an event
//! filter has only the names that `event_target` makes of those. An isolated worker has its owner's wildcard
//! in place of the empty string. Within a target,
//! workers are sorted by size class (log₂ of free capacity), job count and id. An integer [`Label`]
//! replaces the id to make comparisons cheap. The least loaded worker for a weight is either the
//! first of a higher class or the first that fits in the weight's own class.

mod long_filters;
pub(super) mod selection;

use self::long_filters::LongFilters;
use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::job::WorkerNumber;
use crate::model::worker::{
    ANY_WORKER, Worker, event_target, is_event_target, job_targets, owner_target,
};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

/// An integer that sorts like the worker's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Label(u64);

/// The middle of the range, so that labels can grow in both directions.
const LABEL_FIRST: u64 = 1 << 63;

/// The gap before a new first or last label. It leaves space for insertions, and still fits the
/// maximum number of workers on either side.
const LABEL_STEP: u64 = 1 << 44;

/// A worker's sort key: size class, job count, label.
type LoadKey = (u32, u32, Label);

#[derive(Debug, Default)]
pub(crate) struct CapacityIndex {
    numbers: SortedMap<Arc<str>, (WorkerNumber, Label)>,
    labels: SortedMap<Label, WorkerNumber>,
    /// Group membership of all workers, including full ones.
    in_group: SortedSet<(Box<str>, WorkerNumber)>,
    names: SpecialNames,
    /// The indexed values of each worker with free capacity.
    indexed: SortedMap<WorkerNumber, IndexedWorker>,
    /// Workers with free capacity, by group and under [`ANY_WORKER`].
    groups: SortedMap<Arc<str>, Group>,
    /// The weight that a head has set aside on a worker (S94).
    reserved: SortedMap<WorkerNumber, u32>,
}

/// The names of the workers that do not take every job that their ID and groups match.
#[derive(Debug, Default)]
struct SpecialNames {
    /// The names of each worker that has an event filter, sorted. They count as its groups.
    filtered: SortedMap<WorkerNumber, Vec<Box<str>>>,
    long: LongFilters,
    /// The wildcard of each isolated worker, which counts as a group too.
    wildcards: SortedMap<WorkerNumber, Box<str>>,
}

impl SpecialNames {
    fn wildcard(&self, number: WorkerNumber) -> &str {
        let own = (!self.wildcards.is_empty()).then(|| self.wildcards.get(&number));
        own.flatten().map_or(ANY_WORKER, |it| it)
    }

    fn filtered(&self, number: WorkerNumber) -> Option<&[Box<str>]> {
        let names = (!self.filtered.is_empty()).then(|| self.filtered.get(&number));
        names.flatten().map(|names| &**names)
    }

    /// The groups in which a worker is listed while it has room.
    fn groups<'a>(
        &'a self,
        number: WorkerNumber,
        worker: &'a Worker,
    ) -> impl Iterator<Item = &'a str> {
        let names = self.long.names_of(number).or_else(|| self.filtered(number));
        let (any, groups) = match names {
            Some(names) => (None, names),
            None => (Some(self.wildcard(number)), &*worker.definition.groups),
        };
        any.into_iter().chain(groups.iter().map(|name| &**name))
    }
}

#[derive(Debug, Default)]
struct Group {
    by_load: SortedSet<LoadKey>,
    /// Free capacity by worker.
    by_id: SortedMap<Label, u32>,
    /// The same workers, for selection by rank in `random`.
    ranked: Ranked,
}

#[derive(Debug)]
struct IndexedWorker {
    label: Label,
    class: u32,
    jobs: u32,
    room: u32,
    groups: Vec<Arc<str>>,
}

impl CapacityIndex {
    pub(crate) fn number(&self, id: &str) -> Option<WorkerNumber> {
        self.numbers.get(id).map(|(number, _)| *number)
    }

    /// Workers with a greater id, in id order.
    pub(crate) fn after(&self, id: &str) -> impl Iterator<Item = WorkerNumber> {
        let after = (Excluded(id), Unbounded);
        self.numbers
            .range::<str, _>(after)
            .map(|(_, (number, _))| *number)
    }

    /// Replaces a worker's group memberships and its event filter.
    pub(crate) fn define(
        &mut self,
        number: WorkerNumber,
        old_groups: &[Box<str>],
        worker: &Worker,
        events: &[Box<str>],
    ) {
        self.undefine(number, old_groups);
        let wildcard = Box::<str>::from(self.names.wildcard(number));
        let with_wildcard = |name| if name == ANY_WORKER { &*wildcard } else { name };
        let targets = Vec::from_iter(worker.target_names().map(with_wildcard));
        self.names.long.add(number, events, &targets);
        let names_of = |event| targets.iter().map(move |name| event_target(event, name));
        let mut names = Vec::from_iter(events.iter().flat_map(|event| names_of(event)));
        names.sort_unstable();
        let groups = worker.definition.groups.iter().chain(&names);
        self.in_group
            .extend(groups.map(|group| (group.clone(), number)));
        if !names.is_empty() {
            self.names.filtered.insert(number, names);
        }
    }

    /// Sets or removes the owner of an isolated worker. The caller must then define and reindex it.
    pub(super) fn isolate(&mut self, number: WorkerNumber, owner: Option<&str>) {
        if let Some(old) = self.names.wildcards.remove(&number) {
            self.in_group.remove(&(old, number));
        }
        if let Some(wildcard) = owner.map(owner_target) {
            self.in_group.insert((wildcard.clone(), number));
            self.names.wildcards.insert(number, wildcard);
        }
    }

    pub(crate) fn undefine(&mut self, number: WorkerNumber, groups: &[Box<str>]) {
        self.names.long.remove(number);
        let names = self.names.filtered.remove(&number).unwrap_or_default();
        for group in groups.iter().chain(&names) {
            self.in_group.remove(&(group.clone(), number));
        }
    }

    fn is_filtered(&self, number: WorkerNumber) -> bool {
        self.names.filtered(number).is_some()
    }

    /// The sorted targets that match a worker, if it has a filter.
    pub(crate) fn filtered_names(&self, number: WorkerNumber) -> Option<&[Box<str>]> {
        self.names.filtered(number)
    }

    /// The targets that match a worker.
    pub(super) fn target_names<'a>(
        &'a self,
        number: WorkerNumber,
        worker: &'a Worker,
    ) -> impl Iterator<Item = &'a str> {
        let filtered = self.names.filtered(number);
        let own = || (self.names.groups(number, worker)).chain([&*worker.definition.id]);
        let own = filtered.is_none().then(own).into_iter().flatten();
        own.chain(filtered.into_iter().flatten().map(|name| &**name))
    }

    /// All members of a group, whatever their filters.
    pub(super) fn members(&self, group: &str) -> impl Iterator<Item = WorkerNumber> + use<'_> {
        let at = |number| (Box::from(group), WorkerNumber(number));
        let members = self.in_group.range(at(0)..=at(u32::MAX));
        members.map(|(_, number)| *number)
    }

    /// All workers that match the targets, including full ones.
    pub(super) fn targeted<'a>(
        &'a self,
        targets: &'a [Box<str>],
    ) -> impl Iterator<Item = WorkerNumber> + 'a {
        job_targets(targets).flat_map(move |target| {
            let every = (target == ANY_WORKER).then(|| self.numbers.values());
            let every = every.into_iter().flatten().map(|(number, _)| *number);
            let every = every.filter(|number| self.names.wildcard(*number) == ANY_WORKER);
            let named = self.number(target).into_iter().chain(self.members(target));
            let matches = move |number: &_| !self.is_filtered(*number) || is_event_target(target);
            every.chain(named).filter(matches)
        })
    }

    /// A worker's free capacity, less any reservation.
    pub(crate) fn room(&self, number: WorkerNumber, worker: &Worker) -> u32 {
        let reserved = (!self.reserved.is_empty()).then(|| self.reserved.get(&number));
        worker
            .room()
            .saturating_sub(reserved.flatten().copied().unwrap_or(0))
    }

    pub(crate) fn is_reserved(&self, number: WorkerNumber) -> bool {
        self.reserved.get(&number).is_some()
    }

    /// Sets or ends the reservation of a worker, which may be gone.
    pub(crate) fn reserve(
        &mut self,
        number: WorkerNumber,
        weight: Option<u32>,
        worker: Option<&Worker>,
    ) {
        match weight {
            Some(weight) => self.reserved.insert(number, weight),
            None => self.reserved.remove(&number),
        };
        if let Some(worker) = worker {
            self.reindex(&worker.definition.id, number, Some(worker));
        }
    }

    /// Reindexes a worker, or removes it if `server` is `None`.
    pub(crate) fn reindex(&mut self, id: &str, number: WorkerNumber, worker: Option<&Worker>) {
        if worker.is_some_and(|worker| self.move_within_groups(number, worker)) {
            return;
        }
        if let Some(old) = self.indexed.remove(&number) {
            for name in &old.groups {
                self.leave(name, &old);
            }
        }
        let Some(worker) = worker else {
            if let Some((_, label)) = self.numbers.remove(id) {
                self.labels.remove(&label);
            }
            return;
        };
        let label = match self.numbers.get(id) {
            Some((_, label)) => *label,
            None => self.assign_label(id, number),
        };
        let room = self.room(number, worker);
        if room == 0 {
            return;
        }
        let groups = self.names.groups(number, worker);
        let groups = Vec::from_iter(groups.map(|name| self.group_name(name)));
        let indexed = IndexedWorker {
            label,
            class: room.ilog2(),
            jobs: worker.jobs,
            room,
            groups,
        };
        self.enter(&indexed);
        self.indexed.insert(number, indexed);
    }

    fn assign_label(&mut self, id: &str, number: WorkerNumber) -> Label {
        let label = match self.free_label(id) {
            Some(label) => label,
            None => {
                self.relabel();
                self.free_label(id).unwrap_or(Label(LABEL_FIRST))
            }
        };
        self.numbers.insert(Arc::from(id), (number, label));
        self.labels.insert(label, number);
        label
    }

    /// An unused label between those of the neighbouring ids.
    fn free_label(&self, id: &str) -> Option<Label> {
        let label = |(_, (_, label)): (&Arc<str>, &(WorkerNumber, Label))| label.0;
        let until = (Unbounded, Excluded(id));
        let before = self.numbers.range::<str, _>(until).next_back().map(label);
        let from = (Excluded(id), Unbounded);
        let after = self.numbers.range::<str, _>(from).next().map(label);
        let free = match (before, after) {
            (None, None) => LABEL_FIRST,
            (Some(before), None) => before.checked_add(LABEL_STEP)?,
            (None, Some(after)) => after.checked_sub(LABEL_STEP)?,
            (Some(before), Some(after)) => before + (after - before) / 2,
        };
        Some(Label(free)).filter(|free| before != Some(free.0))
    }

    /// Spreads all labels evenly. This is rare, since a gap can be halved over forty times.
    fn relabel(&mut self) {
        let mut indexed = core::mem::take(&mut self.indexed);
        (self.groups, self.labels) = (SortedMap::default(), SortedMap::default());
        let mut numbers = core::mem::take(&mut self.numbers);
        let count = numbers.values().count() as u64;
        let mut next = LABEL_FIRST - count / 2 * LABEL_STEP;
        for (number, label) in numbers.values_mut() {
            *label = Label(next);
            next += LABEL_STEP;
            self.labels.insert(*label, *number);
            if let Some(mut indexed) = indexed.remove(number) {
                indexed.label = *label;
                self.enter(&indexed);
                self.indexed.insert(*number, indexed);
            }
        }
        self.numbers = numbers;
    }

    fn enter(&mut self, indexed: &IndexedWorker) {
        for name in &indexed.groups {
            let group = self.groups.entry(Arc::clone(name)).or_default();
            group
                .by_load
                .insert((indexed.class, indexed.jobs, indexed.label));
            group.by_id.insert(indexed.label, indexed.room);
            group.ranked.insert(indexed.label.0);
        }
    }

    /// Fast path for a worker whose load changed but whose groups did not. Returns whether it
    /// applied.
    fn move_within_groups(&mut self, number: WorkerNumber, worker: &Worker) -> bool {
        let room = self.room(number, worker);
        let Some(indexed) = self.indexed.get_mut(&number).filter(|_| room > 0) else {
            return false;
        };
        let same = indexed.groups.iter().map(|name| &**name);
        if !same.eq(self.names.groups(number, worker)) {
            return false;
        }
        let class = room.ilog2();
        for name in &indexed.groups {
            let Some(group) = self.groups.get_mut(name).required() else {
                continue;
            };
            group
                .by_load
                .remove(&(indexed.class, indexed.jobs, indexed.label));
            group.by_load.insert((class, worker.jobs, indexed.label));
            if indexed.room != room
                && let Some(known) = group.by_id.get_mut(&indexed.label)
            {
                *known = room;
            }
        }
        (indexed.class, indexed.jobs, indexed.room) = (class, worker.jobs, room);
        true
    }

    fn group_name(&self, name: &str) -> Arc<str> {
        self.groups
            .get_key_value(name)
            .map_or_else(|| Arc::from(name), |(it, _)| Arc::clone(it))
    }

    fn leave(&mut self, name: &Arc<str>, old: &IndexedWorker) {
        // A worker may list a group twice.
        let Some(group) = self.groups.get_mut(name) else {
            return;
        };
        group.by_load.remove(&(old.class, old.jobs, old.label));
        group.by_id.remove(&old.label);
        group.ranked.remove(old.label.0);
        if group.by_id.is_empty() {
            self.groups.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    #[test]
    fn relabelling_preserves_id_order() {
        let mut fleet = CapacityIndex::default();
        let mut worker = Worker {
            online: true,
            ..Worker::default()
        };
        worker.definition.enabled = true;
        worker.definition.groups = Vec::from(["g".into()]);
        // Each id sorts between the previous one and "b", which halves the gap.
        let ids = (0..300).map(|step| format!("a{step:04}"));
        for (number, id) in ["b".into()].into_iter().chain(ids).enumerate() {
            let number = WorkerNumber(u32::try_from(number).unwrap_or(u32::MAX));
            fleet.reindex(&id, number, Some(&worker));
            let labels: Vec<Label> = fleet.numbers.values().map(|(_, label)| *label).collect();
            assert!(labels.is_sorted_by(|one, two| one < two), "after {id}");
        }
        let group = fleet.groups.get("g").map(|group| group.by_load.iter());
        let found = group.into_iter().flatten().map(|(_, _, label)| label);
        assert!(found.eq(fleet.numbers.values().map(|(_, label)| label)));
        assert_eq!(fleet.labels.values().count(), 301);
    }
}
