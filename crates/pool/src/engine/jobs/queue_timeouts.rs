//! Aborts jobs that have waited too long (S88).

use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::Note;
use crate::model::outcome::Reason;
use crate::parts::gates::Applicant;

impl ClusterState {
    /// The attributes of a job with this queue timeout that is due after `delay_s`.
    pub(crate) fn timeout_attributes(
        &self,
        timeout_s: Option<u64>,
        delay_s: u64,
    ) -> Vec<Attribute> {
        timeout_s.map_or_else(Vec::new, |timeout_s| {
            let deadline = self.now().plus_s(delay_s + timeout_s);
            Vec::from([
                Attribute::QueueTimeout(timeout_s),
                Attribute::QueueDeadline(deadline),
            ])
        })
    }

    pub(crate) fn time_out_queued(&mut self, context: &mut ApplyContext) {
        while context.budget > 0
            && let Some(number) = self.waiters.queue_deadlines().first_due(self.now())
            && let Some(job) = self.gates().applicant(number).required()
        {
            context.budget -= 1;
            let view = self.waiters_view();
            let mut reason = Reason::ConcurrencyLimited;
            if let Some(blocker) = view.blocker_of(&job, view.closed_gate(&job)) {
                reason = blocker.blocked.reason();
                self.log_closed_gate(number, &blocker.job, blocker.blocked.gate);
            }
            self.time_out(&job, reason, context);
            self.schedule(context);
        }
    }

    /// Aborts a job that is queued or being admitted, without a retry.
    pub(super) fn time_out(&mut self, job: &Applicant, reason: Reason, context: &mut ApplyContext) {
        let number = job.number();
        let timeout_s = find_attribute!(self.jobs.attributes(number), QueueTimeout).copied();
        let timeout_s = timeout_s.unwrap_or(0);
        self.scopes().dequeue(number, job.pool);
        self.jobs
            .log(number, Note::QueueTimeout { timeout_s }, self.now());
        self.finish(number, &job.interned, Err(reason), "".into(), None, context);
    }
}
