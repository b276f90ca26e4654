//! Lets a worker hold short jobs beyond its places, so that no place idles during a commit (S253).
//!
//! The worker gets one extra place for the length of a scheduling pass, so both schedulers fill it in their usual
//! order. It loses that place at the first head that may not be held, which no later job therefore overtakes.

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::command::{HOLD_US, RunAhead};
use crate::model::job::{JobNumber, Note, State, WorkerNumber};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::worker::Worker;
use crate::parts::fleet::WorkerChange;
use crate::parts::gates::Applicant;

/// The extra place of the current pass.
#[derive(Debug)]
pub(crate) struct ExtraPlace {
    worker: WorkerNumber,
    events: Arc<[(Arc<str>, u32)]>,
}

impl ClusterState {
    pub(in crate::engine) fn run_ahead(
        &mut self,
        request: &RunAhead,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let worker = self.fleet.check_incarnation(&request.holder)?;
        if !self.fleet.requeues_if_lost(worker) {
            return Ok(Outcome::Done);
        }
        self.fleet.set_ready(worker, self.now().plus_us(HOLD_US));
        if request.events.is_empty() || !self.may_have_extra_place(worker) {
            return Ok(Outcome::Done);
        }
        let events = Arc::clone(&request.events);
        context.extra_place = Some(ExtraPlace { worker, events });
        self.fleet
            .apply(worker, WorkerChange::ExtraPlace(true), &self.header);
        // A job that waits outside the queues gets a place only once the worker has a real one.
        if self.gates().next_worker_waiter().is_none() {
            self.scheduler().offer_worker(worker);
            self.run_pass(context);
        }
        self.remove_extra_place(context);
        Ok(Outcome::Done)
    }

    /// The worker begins a held job whenever it runs fewer jobs than it has places. It must therefore know all its
    /// jobs, and each must take one place.
    fn may_have_extra_place(&self, number: WorkerNumber) -> bool {
        let is_full = |worker: &Worker| {
            worker.is_available()
                && !worker.is_busy
                && worker.room() == 0
                && worker.used == worker.jobs
        };
        let is_starting = |job| {
            let state = self.jobs.get(job).map(|job| &job.state);
            matches!(state, Some(State::Starting(_)))
        };
        self.fleet.get(number).is_some_and(is_full)
            && !self.fleet.capacity().is_reserved(number)
            && !self.jobs.states().on_worker(number).any(is_starting)
    }

    /// Precedes the evaluation of a head.
    pub(super) fn keep_extra_place_for(&mut self, job: &Applicant, context: &mut ApplyContext) {
        let Some(ExtraPlace { worker, events }) = &context.extra_place else {
            return;
        };
        let position = (job.interned.event.as_ref())
            .and_then(|event| events.binary_search_by(|(it, _)| it.cmp(event)).ok());
        let has_room = |(position, worker): (usize, &Worker)| {
            let places = worker.definition.max_jobs.unwrap_or(0);
            worker.jobs.saturating_sub(places) < events[position].1
        };
        let fits = position.zip(self.fleet.get(*worker)).is_some_and(has_room);
        if !(fits && self.may_be_held(job.number())) {
            self.remove_extra_place(context);
        }
    }

    fn remove_extra_place(&mut self, context: &mut ApplyContext) {
        if let Some(ExtraPlace { worker, .. }) = context.extra_place.take() {
            self.fleet
                .apply(worker, WorkerChange::ExtraPlace(false), &self.header);
        }
    }

    /// Confirms a job that has just started, if its worker is ready to hold it.
    pub(super) fn hold_if_ready(
        &mut self,
        number: JobNumber,
        worker: WorkerNumber,
        context: &mut ApplyContext,
    ) {
        if self.fleet.is_ready(worker, self.now()) && self.may_be_held(number) {
            self.confirm_with(number, |attempt| Note::HeldAhead { attempt }, context);
        }
    }

    /// Only the worker knows whether a held job has begun, so the job is cancelled if it comes back.
    pub(in crate::engine) fn cancel_unless_begun(
        &mut self,
        id: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.jobs.number_of_job(id).ok_or(Refusal::UnknownJob)?;
        let job = self.jobs.get(number).ok_or(Refusal::UnknownJob)?;
        if !matches!(job.state, State::Active(_) | State::AwaitsChildren(_)) {
            return self.cancel_job(number, false, context);
        }
        if job.is_held_ahead() && !job.is_cancelled_unless_begun() {
            self.jobs
                .log(number, Note::CancelledUnlessBegun, self.now());
        }
        Ok(PendingOutcome::Plain(Outcome::Done))
    }

    /// Whether no limit counts a job's start or its slot, and it may run again if nobody knows whether it began.
    pub(crate) fn may_be_held(&self, number: JobNumber) -> bool {
        let Some((job, pool)) = self.jobs.get(number).and_then(|it| Some((it, it.pool?))) else {
            return false;
        };
        let interned = self.jobs.interned(job);
        let Some(event) = &interned.event else {
            return false;
        };
        let is_limited = interned.has_job_limit
            || interned.names_quota
            || !interned.rules.buckets.is_empty()
            || self.definitions.event_max(event).is_some()
            || self.definitions.quota_at(pool).is_some()
            || (self.windows.scope(pool)).is_some_and(|scope| scope.sizes.is_some());
        // Such a job has a preference among the workers, or has had its free loss.
        let has_past = self.jobs.past_attempts_of(number).is_some();
        let runs_once = self.has_0_retries(number) || self.jobs.is_last_attempt(number);
        !is_limited && !has_past && !runs_once && interned.spec.on_start.is_none()
    }
}
