//! Picks the worker for a job (S18).
//!
//! A retry prefers a worker on which its job has not failed, and only the last attempt waits for one. A broken
//! worker fails its jobs at once, so it is often the only one with room.

use crate::model::definitions::Algo;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{JobNumber, WorkerNumber};
use crate::parts::fleet::Request;
use crate::parts::gates::Gates;
use crate::parts::gates::applicant::Applicant;

impl<'a> Gates<'a> {
    /// Picks a worker with enough capacity, using the job's algorithm (S18).
    pub(crate) fn pick(self, interned: &InternedSpec, seed: u64) -> Option<WorkerNumber> {
        self.fleet
            .capacity()
            .pick(&self.worker_request(interned, seed))
    }

    /// Prefers a worker on which the job has not failed. With `None`, the usual pick stands (S76).
    pub(crate) fn worker_for_retry(self, job: &Applicant, seed: u64) -> Option<WorkerNumber> {
        let failed_on = &self.jobs.past_attempts_of(job.number())?.failed_on;
        let request = self.worker_request(&job.interned, seed);
        // Readmit the workers one at a time, starting with the oldest failure.
        let mut avoided = (0..failed_on.len()).map(|from| &failed_on[from..]);
        avoided.find_map(|avoided| self.fleet.capacity().pick_except(&request, avoided))
    }

    /// Whether a job that could start on `usual` or its preferred worker waits for another instead (S204).
    pub(crate) fn should_await_other_worker(
        self,
        job: &Applicant,
        usual: Option<WorkerNumber>,
    ) -> bool {
        let (number, Some(usual)) = (job.number(), usual) else {
            return false;
        };
        let has_failed_on = |worker| {
            let past = self.jobs.past_attempts_of(number);
            let found = past.zip(self.fleet.get(worker));
            found.is_some_and(|(past, worker)| past.failed_on.contains(&worker.definition.id))
        };
        self.may_await_other_worker(number)
            && has_failed_on(self.worker_for_retry(job, 0).unwrap_or(usual))
            && self.jobs.has_room_for_worker_waiter(number)
    }

    /// Whether the next attempt is the job's last, has time left to wait, and has a worker to wait for.
    pub(crate) fn may_await_other_worker(self, number: JobNumber) -> bool {
        let past = self.jobs.past_attempts_of(number);
        let Some((past, job)) = past.and_then(|past| Some((past, self.jobs.get(number)?))) else {
            return false;
        };
        let interned = self.jobs.interned(job);
        let is_last = interned
            .rules
            .retry
            .is_some_and(|it| job.retries >= it.amount);
        let has_time = self
            .jobs
            .worker_wait(number)
            .is_none_or(|until| self.now() < until);
        self.header.features().last_attempt_awaits_other_worker()
            && is_last
            && has_time
            && !past.failed_on.is_empty()
            && self.fleet.could_run_except(&interned, &past.failed_on)
    }

    /// The oldest waiting job for which another worker has room, or is no longer available.
    pub(crate) fn next_worker_waiter(self) -> Option<JobNumber> {
        let is_over = |number: &JobNumber| {
            let found = self
                .jobs
                .get(*number)
                .zip(self.jobs.past_attempts_of(*number));
            found.is_some_and(|(job, past)| {
                let interned = self.jobs.interned(job);
                let request = Gates::worker_request(self, &interned, 0);
                let other = self.fleet.capacity().pick_except(&request, &past.failed_on);
                other.is_some() || !self.fleet.could_run_except(&interned, &past.failed_on)
            })
        };
        self.jobs.first_worker_waiters().filter(is_over).min()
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
