//! Wakes the heads of lanes that wait for a worker one at a time, while a worker has room (S172).
//!
//! Each set of targets has its own holder, and many sets may include one worker. Waking all of them for each
//! free place would make a start as slow as their number.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::slice;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, WorkerNumber};
use crate::model::queue::{FlowKey, Rank};
use crate::model::queue_order::Age;
use crate::model::scope::Gate;
use crate::parts::fleet::Fleet;
use crate::parts::waiters::Scheduler;

/// How many holders one search compares. Part of the format.
const COMPARED_MAX: usize = 64;

/// A worker with this many targets is offered as a whole, so that a free place does not cost a step for each.
const MANY_TARGETS_MIN: usize = 16;

/// The holders that name one worker or group.
#[derive(Debug, Default)]
struct Target {
    /// By flow, age and number.
    holders: SortedMap<(FlowKey, Age, JobNumber), Rank>,
    /// The oldest holder of each flow.
    oldest: SortedSet<Rank>,
}

#[derive(Debug, Default)]
pub(crate) struct WorkerOffers {
    targets: SortedMap<Box<str>, Target>,
    /// All targets, by their first holder.
    by_rank: SortedSet<(Rank, Box<str>)>,
    /// Those that may have a worker with room. Empty between commands, unless the entry has used up its budget.
    offered: SortedSet<(Rank, Box<str>)>,
    /// The workers whose targets count as offered without being listed.
    offered_workers: Vec<WorkerNumber>,
}

impl Target {
    fn oldest_of(&self, flow: &FlowKey) -> Option<Rank> {
        let mut holders = self.holders.range((flow.clone(), Age::MIN, JobNumber(0))..);
        let ((of, ..), rank) = holders.next()?;
        (of == flow).then_some(*rank)
    }
}

impl WorkerOffers {
    /// Adds or removes a holder. A new one is offered the target, which may have gained room meanwhile.
    pub(super) fn update(&mut self, name: &str, flow: &FlowKey, holder: Rank, waits: bool) {
        let target = self.targets.entry(name.into()).or_default();
        let first = target.oldest.first().map(|first| (*first, name.into()));
        let was_offered = first.is_some_and(|first| {
            self.by_rank.remove(&first);
            self.offered.remove(&first)
        });
        target.oldest_of(flow).map(|it| target.oldest.remove(&it));
        if waits {
            target
                .holders
                .insert((flow.clone(), holder.age, holder.job), holder);
        } else {
            target
                .holders
                .remove(&(flow.clone(), holder.age, holder.job));
        }
        let oldest = target.oldest_of(flow);
        target.oldest.extend(oldest);
        let Some(first) = target.oldest.first().map(|first| (*first, Box::from(name))) else {
            self.targets.remove(name);
            return;
        };
        if waits || was_offered {
            self.offered.insert(first.clone());
        }
        self.by_rank.insert(first);
    }

    /// Notes that the targets of a worker may have room.
    pub(super) fn offer_worker(&mut self, fleet: &Fleet, worker: WorkerNumber) {
        let names = fleet
            .capacity()
            .filtered_names(worker)
            .map_or(0, <[_]>::len);
        if names.min(self.targets.len()) >= MANY_TARGETS_MIN {
            if !self.offered_workers.contains(&worker) {
                self.offered_workers.push(worker);
            }
            return;
        }
        for (name, target) in fleet.matching(worker, &self.targets) {
            let first = target.oldest.first();
            self.offered
                .extend(first.map(|first| (*first, name.clone())));
        }
    }

    pub(crate) fn has_offers(&self) -> bool {
        !self.offered.is_empty() || !self.offered_workers.is_empty()
    }

    /// The offered targets, by their first holder.
    fn offered<'a>(&'a self, fleet: &'a Fleet) -> impl Iterator<Item = &'a (Rank, Box<str>)> {
        let is_listed = self.offered_workers.is_empty();
        let all = if is_listed {
            &self.offered
        } else {
            &self.by_rank
        };
        all.iter().filter(move |offer @ (_, name)| {
            let workers = self.offered_workers.iter();
            let mut filters = workers.filter_map(|it| fleet.capacity().filtered_names(*it));
            is_listed
                || filters.any(|names| names.binary_search(name).is_ok())
                || self.offered.contains(offer)
        })
    }
}

impl Scheduler<'_> {
    /// The rank with which the first holder that a worker has room for would compete.
    pub(in crate::parts::waiters) fn next_worker_holder(&mut self) -> Option<Rank> {
        if !self.waiters.managed.offers.has_offers() {
            return None;
        }
        let fleet = &*self.fleet;
        let has_room = |number: &WorkerNumber| {
            (fleet.get(*number)).is_some_and(|it| fleet.capacity().room(*number, it) > 0)
        };
        self.waiters.managed.offers.offered_workers.retain(has_room);
        let offers = &self.waiters.managed.offers;
        let (mut best, mut full, mut compared) = (None::<Rank>, Vec::new(), 0);
        for offer @ (first, name) in offers.offered(fleet) {
            if best.is_some_and(|best| best <= *first) || compared >= COMPARED_MAX {
                break;
            }
            let worker = self.fleet.worker_with_room(slice::from_ref(name), 1);
            let Some(target) = worker.and_then(|_| offers.targets.get(name)) else {
                full.push(offer.clone());
                continue;
            };
            for holder in target.oldest.iter() {
                if best.is_some_and(|best| best <= *holder) || compared >= COMPARED_MAX {
                    break;
                }
                let rank = self.waiters.rank_after_wake(*holder);
                best = Some(best.map_or(rank, |best| best.min(rank)));
                compared += 1;
            }
        }
        let offers = &mut self.waiters.managed.offers;
        for offer in full {
            offers.offered.remove(&offer);
        }
        if best.is_none() {
            offers.offered_workers.clear();
        }
        best
    }

    pub(in crate::parts::waiters) fn wake_worker_holder(&mut self, job: JobNumber) {
        self.clear_gate(job, Gate::Worker);
        self.wake_managed(job, Gate::Worker);
    }
}
