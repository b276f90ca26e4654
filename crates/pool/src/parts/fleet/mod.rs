//! The workers that run jobs: their groups, liveness and load, and the choice among them.
//!
//! This part knows how much weight a worker carries, but not which jobs make it up.

mod capacity;
mod changes;
mod event_filters;
mod expiry;
mod programs;
mod tables;
#[cfg(test)]
mod tests;

use crate::collections::sorted::SortedSet;
use crate::model::access::GroupSource;
use crate::model::change::Change;
use crate::model::command::Holder;
use crate::model::definitions::{Algo, WorkerDefinition};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::WorkerNumber;
use crate::model::outcome::Refusal;
use crate::model::time::Instant;
use crate::model::worker::{Worker, dedicated_targets, event_targets};
use crate::parts::fleet::capacity::CapacityIndex;
use crate::parts::fleet::programs::OnlinePrograms;
use crate::parts::fleet::tables::FleetTables;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use capacity::selection::Request;
pub(crate) use changes::WorkerChange;

/// Maximum number of workers or reservations that one decision examines. Part of the format.
pub(crate) const SCANNED_MAX: usize = 256;

/// Invariants:
/// - `capacity` reflects every worker's row, because load, liveness and groups change only in
///   [`Fleet::apply`].
/// - A worker that registered itself has an expiry row until an admin edits or drains it. The row has
///   a time exactly while the worker is offline without jobs.
/// - Reserved weight lowers the room in `capacity`, but is not in the worker's row. Waiters stores
///   the reservations, and repeats them after a restore.
#[derive(Debug, Default)]
pub(crate) struct Fleet {
    tables: FleetTables,
    capacity: CapacityIndex,
    worker_expiries: SortedSet<(Instant, WorkerNumber)>,
    /// The workers whose filters list each event.
    listers: SortedSet<(Arc<str>, WorkerNumber)>,
    online_programs: OnlinePrograms,
    pub(crate) changes: Vec<Change>,
}

impl Fleet {
    pub(crate) fn len(&self) -> usize {
        self.tables.workers.len()
    }

    pub(crate) fn get(&self, number: WorkerNumber) -> Option<&Worker> {
        self.tables.workers.get(&number).map(|worker| &**worker)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (WorkerNumber, &Worker)> {
        self.tables
            .workers
            .iter()
            .map(|(number, worker)| (*number, &**worker))
    }

    /// Finds workers by id, group and free capacity.
    pub(crate) fn capacity(&self) -> &CapacityIndex {
        &self.capacity
    }

    pub(crate) fn worker_named(&self, id: &str) -> Result<(WorkerNumber, &Worker), Refusal> {
        let number = self.capacity.number(id);
        let found = number.and_then(|number| Some((number, self.get(number)?)));
        found.ok_or_else(|| Refusal::unknown_worker(id))
    }

    /// Looks up a worker, and rejects a sender that is not its current incarnation (S42).
    pub(crate) fn check_incarnation(&self, holder: &Holder) -> Result<WorkerNumber, Refusal> {
        let (number, worker) = self.worker_named(&holder.worker)?;
        if worker.incarnation.as_ref() == Some(&holder.incarnation) {
            Ok(number)
        } else {
            Err(Refusal::Superseded)
        }
    }

    /// Whether the worker has begun a drain, and wants its jobs requeued if it is lost (S217).
    pub(crate) fn requeues_if_lost(&self, number: WorkerNumber) -> bool {
        self.tables.requeues_if_lost.get(&number).is_some()
    }

    /// Whether the worker has just finished a short job, and takes the next ones without confirming them (S253).
    pub(crate) fn is_ready(&self, number: WorkerNumber, now: Instant) -> bool {
        let ready = &self.tables.ready_workers;
        ready.len() > 0 && ready.get(&number).is_some_and(|until| now < *until)
    }

    /// The owner of the key that last claimed a worker.
    pub(crate) fn worker_owner(&self, worker: &str) -> Option<&str> {
        let (number, _) = self.worker_named(worker).ok()?;
        self.owner_at(number).map(|owner| &**owner)
    }

    pub(crate) fn owner_at(&self, number: WorkerNumber) -> Option<&Arc<str>> {
        self.tables.worker_owners.get(&number)
    }

    /// The owner of a worker that is isolated (S229).
    pub(crate) fn isolated_owner(&self, number: WorkerNumber) -> Option<&Arc<str>> {
        self.tables.isolated_workers.get(&number)
    }

    /// The groups of a worker, if an admin key set them.
    pub(crate) fn admin_groups(&self, worker: &str) -> Option<&[Box<str>]> {
        let (number, stored) = self.worker_named(worker).ok()?;
        let is_admins = self.tables.group_sources.get(&number) == Some(&GroupSource::Admin);
        is_admins.then_some(&stored.definition.groups)
    }

    pub(crate) fn groups_of(&self, worker: &str) -> Option<&[Box<str>]> {
        Some(&self.worker_named(worker).ok()?.1.definition.groups)
    }

    /// Whether this definition newly reserves the worker's id, so that no group may have that name.
    pub(crate) fn takes_name(&self, definition: &WorkerDefinition) -> bool {
        let lists = |groups: &[Box<str>]| groups.iter().any(|it| **it == *definition.id);
        !lists(&definition.groups) && self.groups_of(&definition.id).is_none_or(lists)
    }

    /// The members of a group, except a worker of that name.
    pub(crate) fn other_members(&self, group: &str) -> Vec<WorkerNumber> {
        let (members, own) = (self.capacity.members(group), self.capacity.number(group));
        members.filter(|it| Some(*it) != own).collect()
    }

    /// Who chose the groups of a worker.
    pub(crate) fn group_source(&self, number: WorkerNumber) -> Option<GroupSource> {
        self.tables.group_sources.get(&number).copied()
    }

    /// The other workers that put themselves in this group.
    pub(crate) fn unapproved_members(&self, group: &str) -> Vec<WorkerNumber> {
        let mut members = self.other_members(group);
        members.retain(|number| self.group_source(*number) == Some(GroupSource::Worker));
        members
    }

    /// Returns any worker with enough capacity.
    pub(crate) fn worker_for(&self, interned: &InternedSpec) -> Option<WorkerNumber> {
        self.worker_with_room(self.targets_of(interned), interned.rules.weight)
    }

    /// Returns any worker with one of these IDs or groups that has room for this weight.
    pub(crate) fn worker_with_room(
        &self,
        targets: &[Box<str>],
        weight: u32,
    ) -> Option<WorkerNumber> {
        self.capacity.pick(&Request {
            targets,
            weight,
            algo: Algo::FewestJobs,
            last_pick: None,
            seed: 0,
        })
    }

    /// Whether an available worker could run these jobs once it has room. Assumes so if they target many.
    pub(crate) fn could_run(&self, interned: &InternedSpec) -> bool {
        self.could_run_except(interned, &[])
    }

    /// Like [`Self::could_run`], for a job that does not exist yet.
    pub(crate) fn has_worker_for(&self, event: &str, targets: &[Box<str>]) -> bool {
        let targets = if self.is_dedicated(event) {
            dedicated_targets(event, targets)
        } else {
            event_targets(event, targets)
        };
        self.any_of(self.capacity.targeted(&targets), Worker::is_available)
    }

    pub(crate) fn could_run_except(&self, interned: &InternedSpec, excluded: &[Arc<str>]) -> bool {
        let is_suitable = |worker: &Worker| {
            let max_jobs = worker.definition.max_jobs;
            worker.is_available()
                && max_jobs.is_none_or(|max| interned.rules.weight <= max)
                && !excluded.contains(&worker.definition.id)
        };
        self.any_of(self.targeted_by(interned), is_suitable)
    }

    /// Assumes that a worker beyond the first few passes the test, which bounds the time.
    fn any_of(
        &self,
        workers: impl Iterator<Item = WorkerNumber>,
        test: impl Fn(&Worker) -> bool,
    ) -> bool {
        let mut workers = workers.enumerate();
        workers.any(|(seen, it)| seen >= SCANNED_MAX || self.get(it).is_some_and(&test))
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        for (number, ()) in self.tables.busy_workers.iter() {
            self.tables
                .workers
                .change_and_seal(number, |it| it.is_busy = true);
        }
        for (number, owner) in self.tables.isolated_workers.iter() {
            self.capacity.isolate(*number, Some(owner));
        }
        for (number, worker) in self.tables.workers.iter() {
            let events = self
                .tables
                .worker_events
                .get(number)
                .map_or(&[][..], |it| it);
            self.listers
                .extend(events.iter().map(|event| (Arc::from(&**event), *number)));
            self.capacity.define(*number, &[], worker, events);
            self.capacity
                .reindex(&worker.definition.id, *number, Some(worker));
        }
        for (number, at) in self.tables.worker_expiries.iter() {
            self.worker_expiries.reschedule(*number, None, *at);
        }
        self.online_programs = self.derive_online_programs();
    }

    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        let mut expiries = BTreeSet::new();
        for (number, at) in self.tables.worker_expiries.iter() {
            if self.get(*number).map(|it| it.is_idle()) != Some(at.is_some()) {
                return Err(format!("{number:?} must expire if and only if it is idle"));
            }
            expiries.extend(at.map(|at| (at, *number)));
        }
        if !self.worker_expiries.iter().eq(&expiries) {
            return Err("the server expiries do not match their index".into());
        }
        if self.online_programs != self.derive_online_programs() {
            return Err("the programs of the online workers do not match their index".into());
        }
        Ok(())
    }
}
