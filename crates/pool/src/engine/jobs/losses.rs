//! Requeues or ends the active attempts that were lost with their worker (S42, S217, S248, S253).

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::command::Holder;
use crate::model::job::{Job, JobNumber, RequeueCause, State, WorkerNumber};
use crate::model::outcome::{Reason, Refusal};

impl ClusterState {
    /// Handles an attempt that a worker which is still connected no longer lists.
    pub(crate) fn attempt_missing(
        &mut self,
        job: &str,
        attempt: u32,
        from: &Holder,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.attempt_of(job, attempt, Some(from))?;
        let worker = self.fleet.check_incarnation(from)?;
        match self.jobs.get(number).map(|job| &job.state) {
            Some(State::Active(_)) if self.features().requeues_lost_jobs() => {
                self.lose_attempt(number, worker, context);
            }
            Some(State::Active(_)) => self.end(number, Err(Reason::WorkerLost), "".into(), context),
            Some(State::Ended(_) | State::AwaitsChildren(_)) => return Err(Refusal::Final),
            _ => return Err(Refusal::NotActive),
        }
        Ok(PendingOutcome::first(number))
    }

    pub(in crate::engine) fn lose_attempt(
        &mut self,
        number: JobNumber,
        worker: WorkerNumber,
        context: &mut ApplyContext,
    ) {
        let features = self.features();
        if features.requeues_lost_jobs() {
            // A lease can outlast a time limit, which then passes for a job that no longer runs.
            self.jobs.forget_time_limit(number);
        }
        let requeues = self.fleet.requeues_if_lost(worker) && self.may_run_again(number);
        // A kill during a drain is the deploy's doing, so it makes no job a suspect. Before format 9,
        // only a draining worker could ask.
        let is_deploy =
            !features.requeues_lost_jobs() || self.fleet.get(worker).is_some_and(|it| it.draining);
        let held = self.jobs.get(number).filter(|job| job.is_held_ahead());
        if held.is_some_and(Job::is_cancelled_unless_begun) {
            self.end(number, Err(Reason::Cancelled), "".into(), context);
        } else if requeues && held.is_some() {
            // Most held jobs have not begun. With this row the job is never held again, so only this loss is free.
            self.jobs.keep_past_attempts(number);
            self.requeue(number, RequeueCause::WorkerLost, context);
        } else if requeues && is_deploy && self.jobs.count_interruption(number) {
            self.settle_unreported(number);
            self.requeue(number, RequeueCause::Interrupted, context);
        } else if requeues && features.requeues_lost_jobs() && self.jobs.count_requeued_loss(number)
        {
            self.settle_unreported(number);
            self.requeue(number, RequeueCause::WorkerLost, context);
            self.jobs.count_loss(number);
        } else {
            self.end(number, Err(Reason::WorkerLost), "".into(), context);
        }
    }
}
