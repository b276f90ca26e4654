//! Picks the worker for a job (S18).
//!
//! A retry prefers a worker on which its job has not failed, and only the last attempt waits for one. A broken
//! worker fails its jobs at once, so it is often the only one with room. A job that was lost with its worker
//! also waits for one that runs no other such *suspect*, and one that a worker's code cannot run for another program.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::definitions::Algo;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, WorkerNumber};
use crate::parts::fleet::Request;
use crate::parts::gates::Gates;
use crate::parts::gates::applicant::Applicant;

/// Bounds the work after each command. Part of the format.
const WORKERS_WITH_SUSPECTS_MAX: usize = 256;

impl<'a> Gates<'a> {
    /// Picks a worker with enough capacity, using the job's algorithm (S18).
    pub(crate) fn pick(self, interned: &InternedSpec, seed: u64) -> Option<WorkerNumber> {
        self.fleet
            .capacity()
            .pick(&self.worker_request(interned, seed))
    }

    /// Prefers a worker that the job does not avoid (S231, S252), and then one on which the job has not failed (S76).
    /// With `None`, the usual pick stands.
    pub(crate) fn worker_for_retry(self, job: &Applicant, seed: u64) -> Option<WorkerNumber> {
        let failed_on = &self.jobs.past_attempts_of(job.number())?.failed_on;
        let request = self.worker_request(&job.interned, seed);
        let others = self.workers_avoided_by(job.number());
        // Readmit the workers one at a time, starting with the oldest failure.
        let candidates = failed_on.len() + usize::from(!others.is_empty());
        (0..candidates).find_map(|from| {
            let avoided = union(&failed_on[from..], &others);
            self.fleet.capacity().pick_except(&request, &avoided)
        })
    }

    /// Whether a job that could start on `usual` or its preferred worker waits for another (S204, S231, S252).
    pub(crate) fn should_await_other_worker(
        self,
        job: &Applicant,
        usual: Option<WorkerNumber>,
    ) -> bool {
        let (number, Some(usual)) = (job.number(), usual) else {
            return false;
        };
        let unsuitable = self.unsuitable_workers(number);
        let chosen = || {
            self.fleet
                .get(self.worker_for_retry(job, 0).unwrap_or(usual))
        };
        !unsuitable.is_empty()
            && chosen().is_some_and(|worker| unsuitable.contains(&worker.definition.id))
            && self.jobs.has_room_for_worker_waiter(number)
    }

    pub(crate) fn may_await_other_worker(self, number: JobNumber) -> bool {
        self.jobs.waits_as_suspect(number) || !self.unsuitable_workers(number).is_empty()
    }

    /// The oldest waiting job for which a suitable worker has room, or that no longer avoids any.
    pub(crate) fn next_worker_waiter(self) -> Option<JobNumber> {
        let is_over = |number: &JobNumber| {
            self.jobs.get(*number).is_some_and(|job| {
                let interned = self.jobs.interned(job);
                let request = Gates::worker_request(self, &interned, 0);
                let failed_on = self.workers_that_last_attempt_avoids(*number);
                let unsuitable = union(failed_on, &self.workers_avoided_by(*number));
                let capacity = self.fleet.capacity();
                unsuitable.is_empty() || capacity.pick_except(&request, &unsuitable).is_some()
            })
        };
        self.jobs.first_worker_waiters().filter(is_over).min()
    }

    /// The workers on which the job would rather wait than start.
    fn unsuitable_workers(self, number: JobNumber) -> Vec<Arc<str>> {
        // A last attempt's own wait begins after that of a suspect.
        if !self.jobs.waits_as_suspect(number) && !self.has_time_to_wait(number) {
            return Vec::new();
        }
        let failed_on = self.workers_that_last_attempt_avoids(number);
        union(failed_on, &self.workers_avoided_by(number))
    }

    /// Those that it avoids whether or not it has failed on them.
    fn workers_avoided_by(self, number: JobNumber) -> Vec<Arc<str>> {
        let with_suspects = self.workers_that_suspect_avoids(number);
        union(&with_suspects, &self.workers_that_cannot_run(number))
    }

    fn workers_that_cannot_run(self, number: JobNumber) -> Vec<Arc<str>> {
        // Only a job with this row can have the attribute, and most clusters have no such row.
        let past = self.jobs.past_attempts_of(number);
        let programs = past.map_or_default(|_| self.jobs.avoided_programs(number));
        let workers = programs.iter().flat_map(|it| self.fleet.workers_of(*it));
        workers.cloned().collect()
    }

    /// Whether a worker whose program has not returned the job could run it once it has room (S252).
    pub(crate) fn has_worker_of_other_program(self, number: JobNumber) -> bool {
        let excluded = self.workers_that_cannot_run(number);
        let interned = self.jobs.get(number).map(|job| self.jobs.interned(job));
        interned.is_some_and(|it| self.fleet.could_run_except(&it, &excluded))
    }

    /// Those on which it has failed, if its next attempt is its last and it has another to wait for.
    fn workers_that_last_attempt_avoids(self, number: JobNumber) -> &'a [Arc<str>] {
        let past = self.jobs.past_attempts_of(number);
        let Some((past, job)) = past.and_then(|past| Some((past, self.jobs.get(number)?))) else {
            return &[];
        };
        let excluded = || union(&past.failed_on, &self.workers_that_cannot_run(number));
        let avoids = self.header.features().last_attempt_awaits_other_worker()
            && !self.jobs.has_retries_left(number)
            && !past.failed_on.is_empty()
            && (self.fleet).could_run_except(&self.jobs.interned(job), &excluded());
        if avoids { &past.failed_on } else { &[] }
    }

    fn workers_that_suspect_avoids(self, number: JobNumber) -> Vec<Arc<str>> {
        if !self.jobs.waits_as_suspect(number) || !self.has_time_to_wait(number) {
            return Vec::new();
        }
        let workers = self.jobs.workers_with_suspects();
        let workers = workers.take(WORKERS_WITH_SUSPECTS_MAX);
        let id = |worker| Some(Arc::clone(&self.fleet.get(worker)?.definition.id));
        workers.filter_map(id).collect()
    }

    fn has_time_to_wait(self, number: JobNumber) -> bool {
        let until = self.jobs.worker_wait(number);
        until.is_none_or(|until| self.now() < until)
    }

    fn worker_request(self, interned: &'a InternedSpec, seed: u64) -> Request<'a> {
        Request {
            targets: self.fleet.targets_of(interned),
            weight: interned.rules.weight,
            algo: interned.spec.algo,
            last_pick: self.last_pick(interned),
            seed,
        }
    }

    fn last_pick(self, interned: &InternedSpec) -> Option<&'a str> {
        if interned.spec.algo != Algo::RoundRobin {
            return None;
        }
        match &interned.spec.event {
            Some(event) => self
                .definitions
                .event(event)
                .and_then(|event| event.last_pick.as_deref()),
            None => self.header.last_pick.as_deref(),
        }
    }
}

/// Each ID once. `few` is short.
fn union(few: &[Arc<str>], many: &[Arc<str>]) -> Vec<Arc<str>> {
    let others = many.iter().filter(|id| !few.contains(id));
    few.iter().chain(others).cloned().collect()
}
