//! Confirms a worker's next job with its last completion, so that a backlog needs one commit for each job (S238).
//!
//! The worker may run such an attempt as soon as it hears of it, so no takeover can refund it. Only the worker can
//! say that it never received the attempt.

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::command::Holder;
use crate::model::job::{Job, JobNumber, Note, RequeueCause, State};
use crate::model::outcome::{JobStatus, Move, Reason, Refusal};

impl ClusterState {
    /// Runs the scheduler after a completion, and confirms the first suitable job that starts on its worker.
    pub(in crate::engine) fn take_next(&mut self, holder: &Holder, context: &mut ApplyContext) {
        let earlier_moves = context.moves.len();
        self.schedule(context);
        let mut moves = context.moves[earlier_moves..].iter();
        if let Some(number) = moves.find_map(|it| self.next_job_in(it, &holder.worker)) {
            self.confirm_with(number, |_| Note::ConfirmedInAdvance, context);
        }
    }

    /// The job that a move has started on the worker, if it can be confirmed in advance.
    fn next_job_in(&self, change: &Move, worker: &str) -> Option<JobNumber> {
        let JobStatus::Starting { worker: on, .. } = &change.status else {
            return None;
        };
        let number = self.jobs.number_of_job(&change.job)?;
        let job = self.jobs.get(number)?;
        // An earlier attempt may still run on the worker, which only the worker knows.
        let is_first = job.attempt == 1 && matches!(job.state, State::Starting(_));
        let has_start_action = self.jobs.spec(job.spec)?.on_start.is_some();
        (on.as_ref().map(Arc::as_ref) == Some(worker) && is_first && !has_start_action)
            .then_some(number)
    }

    /// Refunds an active attempt that its worker has not begun: the worker drains without it, or returns it (S253).
    pub(in crate::engine) fn attempt_unreceived(
        &mut self,
        job: &str,
        attempt: u32,
        from: &Holder,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.attempt_of(job, attempt, Some(from))?;
        let takes_returns = self.features().takes_returned_jobs();
        let job = self.jobs.get(number).filter(|it| {
            it.is_confirmed_in_advance() || (takes_returns && matches!(it.state, State::Active(_)))
        });
        let stop = job.and_then(Job::current).ok_or(Refusal::NotActive)?.stop;
        let is_cancelled =
            stop == Some(Reason::Cancelled) || job.is_some_and(Job::is_cancelled_unless_begun);
        let (_, worker) = self.fleet.worker_named(&from.worker)?;
        let cause = if takes_returns && !worker.draining {
            RequeueCause::NotBegun
        } else {
            RequeueCause::WorkerDraining
        };
        self.recorder().undo_confirmation(number);
        self.jobs.undo_confirmation(number);
        // A time limit that passed meanwhile does not count, because nothing ran.
        if is_cancelled {
            self.end(number, Err(Reason::Cancelled), "".into(), context);
        } else {
            self.requeue(number, cause, context);
        }
        Ok(PendingOutcome::first(number))
    }
}
