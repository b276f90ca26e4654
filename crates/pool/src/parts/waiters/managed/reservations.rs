//! Sets a worker's capacity aside for a head (S94).
//!
//! The worker index counts a reservation as load, so later jobs need no check of their own. A
//! reservation ends whenever its worker changes. Earlier heads then get the first offer, and the
//! head reserves again if it still has to wait.

use crate::model::job::{JobNumber, WorkerNumber};
use crate::model::queue::{HeadGates, Rank, Reservation};
use crate::model::scope::Gate;
use crate::model::worker::Worker;
use crate::parts::fleet::SCANNED_MAX;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::{Scheduler, WaitersView};

impl<'a> WaitersView<'a> {
    /// Whether the job reserves a worker while it waits for one, since lighter jobs could otherwise
    /// take each unit that comes free.
    pub(super) fn reserves_while_waiting(self, job: &Applicant) -> bool {
        job.interned.rules.weight > 1 && self.gates.header.features().schedules_fairly()
    }

    pub(super) fn worker_to_reserve(
        self,
        job: &Applicant,
        rank: Rank,
    ) -> Option<(WorkerNumber, &'a Worker)> {
        let targeted = self.gates.fleet.targeted_by(&job.interned);
        let workers = targeted.take(SCANNED_MAX).filter_map(|number| {
            let worker = self.gates.fleet.get(number)?;
            let reserver = self.waiters.managed.reserver(number);
            let is_large = worker.definition.max_jobs >= Some(job.interned.rules.weight);
            let is_free = reserver.is_none_or(|other| other > rank);
            (worker.is_available() && is_large && is_free).then_some((number, worker))
        });
        workers.min_by_key(|(_, it)| (core::cmp::Reverse(it.room()), &it.definition.id))
    }

    /// Whether the head's reserved worker has changed, or it lacks one and can have one now.
    pub(super) fn must_reserve_again(self, head: &ManagedHead) -> bool {
        let job = &head.job;
        match self.waiters.reservation_of(head.rank.job) {
            Some(reserved) => !self.gates.fleet.get(reserved.worker).is_some_and(|worker| {
                let load = (worker.load(), worker.definition.max_jobs);
                load == (reserved.used, reserved.max_jobs)
                    && worker.is_available()
                    && self.gates.fleet.is_targeted(reserved.worker, &job.interned)
            }),
            None => {
                head.status.gate() == Gate::Worker
                    && self.reserves_while_waiting(job)
                    && self.worker_to_reserve(job, head.rank).is_some()
            }
        }
    }

    /// A worker with room for the job that the job itself or a later head has reserved.
    pub(crate) fn reserved_worker_for(self, job: &Applicant) -> Option<WorkerNumber> {
        let managed = &self.waiters.managed;
        let mut reservations = managed.reservations().rev().peekable();
        reservations.peek()?;
        let rank = self.rank_of(job);
        // xyOps starts a job that fits, so an inline reservation delays jobs but aborts none.
        let features = self.gates.header.features();
        let would_abort = features.has_lanes()
            && !job.is_requeued
            && !job.is_triggered
            && !job.interned.has_queue(features)
            && !job.interned.waits_for_worker(features);
        let yields = |reserver: &Rank| {
            let head = managed.get(reserver.job);
            *reserver >= rank || head.is_some_and(|head| !head.job.is_ranked())
        };
        let later = reservations.take_while(|(reserver, _)| *reserver >= rank || would_abort);
        let later = later
            .take(SCANNED_MAX)
            .filter(|(reserver, _)| yields(reserver));
        later.map(|(_, it)| it).find(|number| {
            let worker = self.gates.fleet.get(*number);
            worker.is_some_and(|worker| {
                worker.room() >= job.interned.rules.weight
                    && self.gates.fleet.is_targeted(*number, &job.interned)
            })
        })
    }

    /// Whether the worker gate is open for a job that needs a worker.
    pub(crate) fn has_worker(self, job: &Applicant) -> bool {
        self.gates.fleet.worker_for(&job.interned).is_some()
            || self.reserved_worker_for(job).is_some()
    }
}

impl Scheduler<'_> {
    pub(super) fn index_reservation(&mut self, rank: Rank, number: WorkerNumber) {
        let head = self.waiters.managed.get(rank.job);
        let weight = head.map(|head| head.job.interned.rules.weight);
        self.waiters.managed.set_reserver(number, Some(rank));
        self.waiters.managed.mark_obstructing(rank.job);
        self.fleet.set_reserved(number, weight);
    }

    pub(super) fn release_worker(&mut self, job: JobNumber) {
        let stored = self.waiters.reservation_of(job);
        if let Some(Reservation { worker, .. }) = stored {
            self.change_head_gates(job, |it| it.reservation = None);
            self.waiters.managed.set_reserver(worker, None);
            self.fleet.set_reserved(worker, None);
            self.offer_worker(worker);
        }
    }

    /// Changes a head's row, which exists only while it is not empty.
    pub(super) fn change_head_gates(
        &mut self,
        job: JobNumber,
        change: impl FnOnce(&mut HeadGates),
    ) {
        let rows = &mut self.waiters.tables.head_gates;
        let mut stored = rows.remove(&job).unwrap_or_default();
        change(&mut stored);
        if stored != HeadGates::default() {
            rows.insert(job, stored);
        }
    }
}
