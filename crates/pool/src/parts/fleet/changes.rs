//! Adds workers and changes their rows (S42).

use crate::collections::violations::Required;
use crate::model::access::GroupSource;
use crate::model::change::Change;
use crate::model::definitions::{WORKERS_MAX, WorkerDefinition};
use crate::model::job::WorkerNumber;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::time::Instant;
use crate::model::worker::{SUPERSEDED_MAX, Worker};
use crate::parts::fleet::Fleet;
use crate::schema::header::Header;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// Something that happens to a worker.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WorkerChange<'a> {
    Define {
        definition: &'a WorkerDefinition,
        revision: u64,
    },
    LeaveGroup(&'a str),
    /// It has become isolated, or is no longer.
    Isolation,
    Disable,
    /// It finishes its jobs and gets no new ones.
    Drain,
    Busy(bool),
    ExtraPlace(bool),
    Offline,
    /// The leader has heard from this run of its worker, which fences any earlier one.
    Seen {
        incarnation: &'a str,
    },
    /// Its worker now uses the lease of the current settings.
    SettingsAcknowledged,
    AttemptStarted {
        weight: u32,
    },
    AttemptEnded {
        weight: u32,
    },
}

impl WorkerChange<'_> {
    fn apply_to(self, worker: &mut Worker, header: &Header) {
        match self {
            Self::Define {
                definition,
                revision,
            } => {
                worker.definition = definition.clone();
                worker.revision = revision;
                // Enabling cancels a drain. A worker that is shutting down will report it again.
                worker.draining &= !definition.enabled;
            }
            Self::LeaveGroup(name) => {
                worker.definition.groups.retain(|group| **group != *name);
                worker.revision += 1;
            }
            Self::Disable => {
                worker.revision += u64::from(worker.definition.enabled);
                worker.definition.enabled = false;
            }
            Self::Isolation => {}
            Self::Drain => worker.draining = true,
            Self::Busy(is_busy) => worker.is_busy = is_busy,
            Self::ExtraPlace(has_one) => worker.has_extra_place = has_one,
            Self::Offline => worker.online = false,
            Self::Seen { incarnation } => {
                if worker.incarnation.as_deref() != Some(incarnation) {
                    worker.draining = false;
                    worker.told_until = Instant::EPOCH;
                    let earlier = worker.incarnation.replace(incarnation.into());
                    worker.superseded.extend(earlier);
                    let surplus = worker.superseded.len().saturating_sub(SUPERSEDED_MAX);
                    worker.superseded.drain(..surplus);
                }
                worker.online = true;
                worker.seen_under = header.takeovers;
                worker.heard_at = header.now();
            }
            Self::SettingsAcknowledged => worker.told_until = Instant::EPOCH,
            Self::AttemptStarted { weight } => {
                worker.jobs += 1;
                worker.used = worker.used.saturating_add(weight);
            }
            Self::AttemptEnded { weight } => {
                worker.jobs = worker.jobs.checked_sub(1).required().unwrap_or(0);
                worker.used = worker.used.saturating_sub(weight);
            }
        }
    }
}

impl Fleet {
    /// Adds a blank worker, which the caller must define. At the limit, it replaces the next to expire.
    pub(crate) fn add_worker(
        &mut self,
        may_expire: bool,
        header: &mut Header,
    ) -> Result<WorkerNumber, Refusal> {
        if self.len() >= WORKERS_MAX {
            self.expire_next_worker(header);
        }
        check_count(false, self.len(), WORKERS_MAX)?;
        header.last.worker += 1;
        let number = WorkerNumber(header.last.worker);
        self.tables.workers.insert(number, Box::default());
        if may_expire {
            self.tables.worker_expiries.insert(number, None);
        }
        Ok(number)
    }

    /// Changes a worker's row, and with it the indexes and its expiry.
    pub(crate) fn apply(
        &mut self,
        number: WorkerNumber,
        change: WorkerChange<'_>,
        header: &Header,
    ) {
        self.changes.push(Change::Worker(number));
        let (capacity, events) = (&mut self.capacity, &self.tables.worker_events);
        let is_edit = matches!(change, WorkerChange::Define { .. });
        let may_regroup = is_edit
            || matches!(
                change,
                WorkerChange::LeaveGroup(_) | WorkerChange::Isolation
            );
        let is_withdrawn = matches!(
            change,
            WorkerChange::Disable | WorkerChange::Drain | WorkerChange::Offline
        );
        if may_regroup || is_withdrawn {
            self.changes.push(Change::WorkerWithdrawn);
        }
        let restarts_expiry = self.tables.workers.change(&number, |worker| {
            let was_idle = worker.is_idle();
            let old_groups = may_regroup.then(|| worker.definition.groups.clone());
            change.apply_to(worker, header);
            if let Some(old_groups) = old_groups {
                let events = events.get(&number).map_or(&[][..], |it| it);
                capacity.define(number, &old_groups, worker, events);
            }
            capacity.reindex(&worker.definition.id, number, Some(worker));
            is_edit || worker.is_idle() != was_idle
        });
        if restarts_expiry.required() == Some(true) {
            self.reset_worker_expiry(number, header.now());
        }
        if matches!(change, WorkerChange::Offline | WorkerChange::Seen { .. }) {
            self.index_program(number);
        }
    }

    /// Sets weight aside on a worker, which may be gone, or with `None` ends that.
    pub(crate) fn set_reserved(&mut self, number: WorkerNumber, weight: Option<u32>) {
        let worker = self.tables.workers.get(&number).map(|worker| &**worker);
        self.capacity.reserve(number, weight, worker);
    }

    pub(crate) fn set_owner(&mut self, number: WorkerNumber, owner: Arc<str>) {
        self.tables.worker_owners.insert(number, owner);
    }

    /// Limits a worker to its owner's jobs and those that target it, or lifts that (S229).
    pub(crate) fn set_isolated(
        &mut self,
        number: WorkerNumber,
        is_isolated: bool,
        header: &Header,
    ) {
        let owner = self.owner_at(number).filter(|_| is_isolated).cloned();
        if self.isolated_owner(number) == owner.as_ref() {
            return;
        }
        self.capacity.isolate(number, owner.as_deref());
        match owner {
            Some(owner) => self.tables.isolated_workers.insert(number, owner),
            None => drop(self.tables.isolated_workers.remove(&number)),
        }
        self.apply(number, WorkerChange::Isolation, header);
    }

    pub(crate) fn set_busy(&mut self, number: WorkerNumber, is_busy: bool, header: &Header) {
        if self.get(number).is_none_or(|it| it.is_busy == is_busy) {
            return;
        }
        if is_busy {
            self.tables.busy_workers.insert(number, ());
        } else {
            self.tables.busy_workers.remove(&number);
        }
        self.apply(number, WorkerChange::Busy(is_busy), header);
    }

    pub(crate) fn set_requeues_if_lost(&mut self, number: WorkerNumber, requeues: bool) {
        if requeues {
            self.tables.requeues_if_lost.insert(number, ());
        } else {
            self.tables.requeues_if_lost.remove(&number);
            self.tables.ready_workers.remove(&number);
        }
    }

    /// The worker's jobs must be requeued if it is lost.
    pub(crate) fn set_ready(&mut self, number: WorkerNumber, until: Instant) {
        self.tables.ready_workers.insert(number, until);
    }

    pub(crate) fn set_group_source(&mut self, number: WorkerNumber, source: Option<GroupSource>) {
        self.tables.group_sources.remove(&number);
        if let Some(source) = source {
            self.tables.group_sources.insert(number, source);
        }
    }

    /// Keeps existing worker leases valid until `until` when the settings shorten them.
    pub(crate) fn preserve_granted_leases(&mut self, until: Instant) {
        let told = self.tables.workers.iter();
        let told = told.filter(|(_, worker)| worker.incarnation.is_some());
        let told: Vec<WorkerNumber> = told.map(|(number, _)| *number).collect();
        for number in told {
            self.tables.workers.change(&number, |worker| {
                worker.told_until = worker.told_until.max(until);
            });
        }
    }

    /// Restarts the leases of the workers that the leader with this takeover number has seen.
    pub(crate) fn restart_leases(&mut self, takeover: u64, now: Instant) {
        let seen = self
            .iter()
            .filter(|(_, worker)| worker.seen_under == takeover);
        for number in Vec::from_iter(seen.map(|(number, _)| number)) {
            self.tables
                .workers
                .change(&number, |worker| worker.heard_at = now);
        }
    }
}
