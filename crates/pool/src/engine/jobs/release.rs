//! Releases what an attempt holds, and requeues jobs (S15).
//!
//! Every transition out of `starting` or `active` goes through [`ClusterState::release`]. The parts record what
//! it frees, and the scheduler offers that to waiting jobs after the command.

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, RequeueCause};
use crate::model::refund::RefundCause;
use crate::parts::fleet::WorkerChange;
use crate::parts::jobs::Released;

impl ClusterState {
    /// Frees a running job's slot and worker. Its rates stay charged, unless the start was never
    /// confirmed (S31). Returns `None` if the job is not running.
    pub(super) fn release(&mut self, number: JobNumber, cause: RefundCause) -> Option<Released> {
        let Released { attempt, pool } = self.jobs.release(number)?;
        self.gauges().touch(pool);
        if !self.jobs.is_format_4_borrower(number) {
            self.windows.count_running(pool, -1);
        }
        if let Some(worker) = attempt.worker {
            let weight = attempt.weight;
            self.fleet
                .apply(worker, WorkerChange::AttemptEnded { weight }, &self.header);
            self.scheduler().offer_worker(worker);
        }
        self.job_quotas().release(number, &attempt);
        if !attempt.is_confirmed() {
            self.refund(number, &attempt, cause);
        }
        Some(Released { attempt, pool })
    }

    /// Releases the current attempt, which refunds it if it is unconfirmed, and returns the job to its
    /// original queue position.
    pub(crate) fn requeue(
        &mut self,
        number: JobNumber,
        cause: RequeueCause,
        context: &mut ApplyContext,
    ) {
        let Some(Released { attempt, pool }) = self.release(number, cause.into()).required() else {
            return;
        };
        if self.jobs.is_replaced(number) {
            return self.cancel_replaced(number, Some(attempt), context);
        }
        self.header.stats.requeued += 1;
        self.jobs.mark_requeued(number, cause, self.now());
        self.notify_with_worker(number, attempt.worker, context);
        self.job_quotas().request_loans(number);
        self.scopes().enqueue(number, pool);
    }
}
