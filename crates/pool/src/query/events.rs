//! The gate, the results and the dedicated workers of events (S182, S184, S185).

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::model::definitions::Event;
use crate::model::event_results::{EventResults, ResultJobs};
use crate::model::format::RUN_AHEAD;
use crate::model::job::{JobNumber, State};
use crate::model::time::Instant;
use crate::model::worker::{EventFilters, is_targeted, wildcards_of};
use crate::query::JobView;

/// How many lanes a job's position counts besides its own.
const LANES_COUNTED_MAX: usize = 16;

impl ClusterState {
    /// The number of an event's queued jobs.
    #[must_use]
    pub fn event_queued(&self, event: &str) -> u64 {
        self.waiters.queued_of_event(&event.into(), None)
    }

    /// How many jobs of other events go before a queued job in its pool, and the first of them. They are
    /// its tenant's, and wait for nothing that is not the pool's.
    #[must_use]
    pub fn ahead_in_other_events(&self, number: JobNumber) -> Option<(u64, &str)> {
        if !self.waiters.managed().has_lane_heads() {
            return None;
        }
        let (job, view) = (self.gates().applicant(number)?, self.waiters_view());
        let (earlier, tenant) = (0..job.seniority(), job.queue.tenant.as_ref());
        let heads = self.waiters.managed().lane_heads(job.pool, tenant, earlier);
        let mut heads = heads
            .take(LANES_COUNTED_MAX)
            .map(|head| &head.job)
            .filter(|head| head.interned.event != job.interned.event && view.may_compete(head))
            .peekable();
        let first = self.jobs.get(heads.peek()?.number())?;
        let lanes = heads.filter_map(|head| self.waiters.jobs_in(&head.queue));
        let count = lanes.map(|jobs| jobs.rank(job.seniority()) as u64).sum();
        Some((count, &first.id))
    }

    /// How many jobs of an event may run at once.
    #[must_use]
    pub fn event_max(&self, event: &str) -> Option<u32> {
        self.definitions.event_max(event)
    }

    /// The number of an event's starting and active jobs in all pools, without those that borrow its slot.
    #[must_use]
    pub fn event_running(&self, event: &str) -> u32 {
        self.gates().event_slots_used(&event.into())
    }

    /// `None` until a job of the event has ended.
    #[must_use]
    pub fn event_results(&self, event: &str) -> Option<&EventResults> {
        self.usage.event_results(event)
    }

    /// `None` until a job of the event has ended on format 7.
    #[must_use]
    pub fn result_jobs(&self, event: &str) -> Option<&ResultJobs> {
        self.jobs.result_jobs(event)
    }

    /// Whether a job has failed, and was neither rerun nor dismissed.
    #[must_use]
    pub fn is_open_failure(&self, view: &JobView<'_>) -> bool {
        self.jobs.is_open_failure(view.number, view.job)
    }

    /// Whether a worker that may run a job of this event with these targets is online and enabled.
    #[must_use]
    pub fn has_worker_for(&self, event: &str, targets: &[Box<str>]) -> bool {
        let owner = self.definitions.event_triggers(event).owner;
        let wildcards = owner.filter(|_| targets.is_empty()).map(wildcards_of);
        self.fleet
            .has_worker_for(event, wildcards.as_deref().unwrap_or(targets))
    }

    /// Whether workers without an event filter get the event's jobs only through targets (S218).
    #[must_use]
    pub fn is_dedicated(&self, event: &str) -> bool {
        self.fleet.is_dedicated(event)
    }

    /// Whether a worker's active jobs are requeued if it is lost (S248).
    #[must_use]
    pub fn requeues_if_lost(&self, worker: &str) -> bool {
        let number = self.fleet.capacity().number(worker);
        number.is_some_and(|number| self.fleet.requeues_if_lost(number))
    }

    /// Whether any job of an event is queued.
    #[must_use]
    pub fn has_backlog(&self, event: &Arc<str>) -> bool {
        self.waiters.queued_of_event(event, None) > 0
    }

    /// How many jobs a worker may run at once, if it may hold further ones (S253).
    #[must_use]
    pub fn places_to_run_ahead(&self, worker: &str) -> Option<u32> {
        let number = self.fleet.capacity().number(worker)?;
        let may_hold = self.format() >= RUN_AHEAD && self.fleet.requeues_if_lost(number);
        let places = self.fleet.get(number)?.definition.max_jobs;
        places.filter(|_| may_hold)
    }

    /// The event of an attempt that is active on this worker, if such a job may be held (S253).
    #[must_use]
    pub fn event_to_run_ahead(&self, worker: &str, job: &str, attempt: u32) -> Option<Arc<str>> {
        let number = self.jobs.number_of_job(job)?;
        let job = self.jobs.get(number).filter(|it| it.attempt == attempt)?;
        let is_own = *self.fleet.get(job.current()?.worker?)?.definition.id == *worker;
        let counts = is_own && (job.is_held_ahead() || self.may_be_held(number));
        self.jobs.interned(job).event.clone().filter(|_| counts)
    }

    /// Whether an attempt has declined a retry (S188). `None` unless it is active on this worker.
    #[must_use]
    pub fn has_declined_retry(&self, worker: &str, job: &str, attempt: u32) -> Option<bool> {
        let view = self.job(job).filter(|view| {
            matches!(view.job.state, State::Active(_))
                && (view.worker, view.job.attempt) == (Some(worker), attempt)
        })?;
        Some(self.jobs.has_declined_retry(view.number))
    }

    /// An enabled worker without an event filter that could get the event's jobs.
    #[must_use]
    pub fn unfiltered_worker_for(&self, event: &Event) -> Option<&str> {
        if event.targets.is_empty() && self.is_dedicated(&event.id) {
            return None;
        }
        let (_, worker) = self.fleet.iter().find(|(number, worker)| {
            worker.definition.enabled
                && is_targeted(worker, &event.targets)
                && self.fleet.events_of(*number).is_empty()
                && !(event.targets.is_empty() && self.fleet.isolated_owner(*number).is_some())
        })?;
        Some(&worker.definition.id)
    }

    /// The only events whose jobs a worker runs. Empty if it runs any.
    #[must_use]
    pub fn worker_events(&self, id: &str) -> &[Box<str>] {
        let number = self.fleet.capacity().number(id);
        number.map_or(&[], |number| self.fleet.events_of(number))
    }

    /// The lists from which [`Self::worker_events`] follows, unless it is empty or from an earlier format.
    #[must_use]
    pub fn worker_event_filters(&self, id: &str) -> Option<&EventFilters> {
        self.fleet.filters_of(self.fleet.capacity().number(id)?)
    }

    /// Whether a job's wait for another worker is that of a suspect (S231).
    #[must_use]
    pub fn waits_as_suspect(&self, job: &str) -> bool {
        let number = self.jobs.number_of_job(job);
        number.is_some_and(|it| self.jobs.waits_as_suspect(it))
    }

    /// Until when a job waits for another worker, if it does so now (S204, S231).
    #[must_use]
    pub fn awaits_other_worker_until(&self, job: &str) -> Option<Instant> {
        let number = self.jobs.number_of_job(job)?;
        let until = self.jobs.worker_wait(number);
        until.filter(|_| self.jobs.awaits_other_worker(number))
    }
}
