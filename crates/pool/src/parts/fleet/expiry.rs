//! Removes workers. One that no admin configured expires after a day offline without jobs (S77).

use crate::model::change::Change;
use crate::model::job::WorkerNumber;
use crate::model::retention::SWEPT_PER_ENTRY_MAX;
use crate::model::time::Instant;
use crate::model::worker::WORKER_EXPIRY_S;
use crate::parts::fleet::Fleet;
use crate::schema::header::Header;

impl Fleet {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.worker_expiries.next_deadline()
    }

    /// When a worker will be deleted unless it returns (S77).
    pub(crate) fn worker_expires_at(&self, worker: &str) -> Option<Instant> {
        *self
            .tables
            .worker_expiries
            .get(&self.capacity.number(worker)?)?
    }

    /// Whether only the worker itself has stored its definition, so that it can expire.
    pub(crate) fn is_self_registered(&self, worker: &str) -> bool {
        let number = self.capacity.number(worker);
        number.is_some_and(|number| self.tables.worker_expiries.get(&number).is_some())
    }

    /// Stops a worker's expiry for good.
    pub(crate) fn pin_worker(&mut self, number: WorkerNumber) {
        if let Some(Some(at)) = self.tables.worker_expiries.remove(&number) {
            self.worker_expiries.remove(&(at, number));
        }
    }

    /// Restarts the expiry of an idle worker and suspends that of any other, unless it is pinned.
    pub(super) fn reset_worker_expiry(&mut self, number: WorkerNumber, now: Instant) {
        let is_idle = self.get(number).is_some_and(|it| it.is_idle());
        let at = is_idle.then(|| now.plus_s(WORKER_EXPIRY_S));
        let replace = |stored: &mut Option<Instant>| core::mem::replace(stored, at);
        if let Some(before) = self.tables.worker_expiries.change(&number, replace) {
            self.worker_expiries.reschedule(number, before, at);
        }
    }

    pub(crate) fn expire_workers(&mut self, header: &mut Header) {
        for _ in 0..SWEPT_PER_ENTRY_MAX {
            if self.worker_expiries.first_due(header.now()).is_none() {
                break;
            }
            self.expire_next_worker(header);
        }
    }

    /// Deletes the worker that is next to expire, if there is one.
    pub(super) fn expire_next_worker(&mut self, header: &mut Header) {
        if let Some((_, number)) = self.worker_expiries.first().copied() {
            self.remove_worker(number, header);
        }
    }

    /// Removes the rows of a worker that has no jobs.
    pub(crate) fn remove_worker(&mut self, number: WorkerNumber, header: &mut Header) {
        self.pin_worker(number);
        self.tables.worker_owners.remove(&number);
        self.tables.isolated_workers.remove(&number);
        self.capacity.isolate(number, None);
        self.tables.group_sources.remove(&number);
        self.tables.busy_workers.remove(&number);
        self.set_requeues_if_lost(number, false);
        self.set_events(number, &[], None);
        self.set_tasks(number, None);
        if let Some(gone) = self.tables.workers.remove(&number) {
            self.changes.push(Change::WorkerWithdrawn);
            header.retire_revision(gone.revision);
            let fleet = &mut self.capacity;
            fleet.undefine(number, &gone.definition.groups);
            fleet.reindex(&gone.definition.id, number, None);
        }
    }
}
