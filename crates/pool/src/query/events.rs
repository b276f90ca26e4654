//! The gate, the results and the dedicated servers of events (S182, S184, S185).

use alloc::boxed::Box;

use crate::engine::Pool;
use crate::model::attribute::Attribute;
use crate::model::definitions::Event;
use crate::model::event_results::{EventResults, ResultJobs};
use crate::model::job::{JobNumber, State};
use crate::model::server::{EventFilters, is_targeted, wildcards_of};
use crate::model::time::Instant;
use crate::query::JobView;

/// How many lanes a job's position counts besides its own.
const LANES_COUNTED_MAX: usize = 16;

impl Pool {
    /// The number of an event's queued jobs. Only its first 1,000 queues count.
    #[must_use]
    pub fn event_queued(&self, event: &str) -> u64 {
        self.waiters.queued_of_event(&event.into(), |_| true)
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

    /// Whether a server that may run a job of this event with these targets is online and enabled.
    #[must_use]
    pub fn has_server_for(&self, event: &str, targets: &[Box<str>]) -> bool {
        let owner = self.definitions.event_triggers(event).owner;
        let wildcards = owner.filter(|_| targets.is_empty()).map(wildcards_of);
        self.fleet
            .has_server_for(event, wildcards.as_deref().unwrap_or(targets))
    }

    /// Whether servers without an event filter get the event's jobs only through targets (S218).
    #[must_use]
    pub fn is_dedicated(&self, event: &str) -> bool {
        self.fleet.is_dedicated(event)
    }

    /// Whether a server's active jobs are requeued if its worker is lost (S217).
    #[must_use]
    pub fn requeues_if_lost(&self, server: &str) -> bool {
        let number = self.fleet.capacity().number(server);
        number.is_some_and(|number| self.fleet.requeues_if_lost(number))
    }

    /// Whether an attempt is active on this server, and has not declined a retry yet (S217).
    #[must_use]
    pub fn may_decline_retry(&self, server: &str, job: &str, attempt: u32) -> bool {
        self.job(job).is_some_and(|view| {
            matches!(view.job.state, State::Active(_))
                && (view.server, view.job.attempt) == (Some(server), attempt)
                && !self
                    .jobs
                    .attributes(view.number)
                    .contains(&Attribute::NoRetry)
        })
    }

    /// An enabled server without an event filter that could get the event's jobs.
    #[must_use]
    pub fn unfiltered_server_for(&self, event: &Event) -> Option<&str> {
        if event.targets.is_empty() && self.is_dedicated(&event.id) {
            return None;
        }
        let (_, server) = self.fleet.iter().find(|(number, server)| {
            server.definition.enabled
                && is_targeted(server, &event.targets)
                && self.fleet.events_of(*number).is_empty()
                && !(event.targets.is_empty() && self.fleet.isolated_owner(*number).is_some())
        })?;
        Some(&server.definition.id)
    }

    /// The only events whose jobs a server runs. Empty if it runs any.
    #[must_use]
    pub fn server_events(&self, id: &str) -> &[Box<str>] {
        let number = self.fleet.capacity().number(id);
        number.map_or(&[], |number| self.fleet.events_of(number))
    }

    /// The lists from which [`Self::server_events`] follows, unless it is empty or from an earlier format.
    #[must_use]
    pub fn server_event_filters(&self, id: &str) -> Option<&EventFilters> {
        self.fleet.filters_of(self.fleet.capacity().number(id)?)
    }

    /// Until when a job waits for a server on which it has not failed, if it does so now (S204).
    #[must_use]
    pub fn awaits_other_server_until(&self, job: &str) -> Option<Instant> {
        let number = self.jobs.number_of_job(job)?;
        let until = self.jobs.server_wait(number);
        until.filter(|_| self.jobs.awaits_other_server(number))
    }
}
