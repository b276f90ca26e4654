//! Leaves a job that a worker's code cannot run to the workers of other programs (S252).

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::job::{FAILURE_BYTES_MAX, JobNumber, Note, RequeueCause, State};
use crate::model::outcome::Reason;
use crate::model::validation::truncate;

impl ClusterState {
    /// Refunds and requeues the active attempt. Returns false if the job must end instead.
    pub(super) fn requeue_unsupported(
        &mut self,
        number: JobNumber,
        description: &str,
        context: &mut ApplyContext,
    ) -> bool {
        let Some(State::Active(attempt)) = self.jobs.get(number).map(|job| &job.state) else {
            return false;
        };
        let Some(tasks) = attempt.worker.and_then(|it| self.fleet.tasks_of(it)) else {
            return false;
        };
        let program = tasks.program();
        // The job returns to a program that has rejected it only once its wait is over.
        let has_waited_in_vain = self.jobs.unsupported_by(number).contains(&program)
            && !self.gates().has_worker_of_other_program(number);
        if attempt.stop == Some(Reason::Cancelled)
            || has_waited_in_vain
            || !self.jobs.count_unsupported(number, program)
        {
            return false;
        }
        self.recorder().undo_confirmation(number);
        self.jobs.undo_confirmation(number);
        let note = Note::Unsupported(truncate(description, FAILURE_BYTES_MAX).into());
        self.jobs.log(number, note, self.now());
        self.requeue(number, RequeueCause::Unsupported, context);
        true
    }
}
