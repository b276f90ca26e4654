//! Aborts jobs that have waited too long (S88).

use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{JobNumber, Note};
use crate::model::outcome::Reason;
use crate::model::queue_order::job_of;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use alloc::vec::Vec;

impl Pool {
    /// The attributes of a job with this queue timeout that is due after `delay_s`.
    pub(super) fn timeout_attributes(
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

    /// Lists the deadline of a job that enters its queue, or removes that of one that leaves it.
    pub(super) fn track_queue_deadline(&mut self, number: JobNumber, waits: bool) {
        if waits {
            let deadline = self.queue_deadline(number);
            self.index
                .queue_deadlines
                .extend(deadline.map(|at| (at, number)));
        } else if let Some(at) = find_attribute!(self.job_attributes(number), QueueDeadline) {
            let listed = (*at, number);
            self.index.queue_deadlines.remove(&listed);
        }
    }

    pub(super) fn time_out_queued(&mut self, context: &mut ApplyContext) {
        while context.budget > 0
            && let Some((deadline, number)) = self.index.queue_deadlines.first().copied()
            && deadline <= self.now()
            && let Some(job) = self.applicant(number)
        {
            context.budget -= 1;
            let blocker = |it: &Applicant| self.check_gates(it, 0, self.now()).err();
            let head = || blocker(&self.applicant(job_of(self.first_ahead(&job)?))?);
            let reason = blocker(&job).or_else(head).map(|blocked| blocked.reason());
            self.time_out(&job, reason.unwrap_or(Reason::ConcurrencyLimited), context);
            self.schedule(context);
        }
    }

    /// Aborts a job that is queued or being admitted, without a retry.
    pub(super) fn time_out(&mut self, it: &Applicant, reason: Reason, context: &mut ApplyContext) {
        let number = it.number();
        let timeout_s = find_attribute!(self.job_attributes(number), QueueTimeout).copied();
        let timeout_s = timeout_s.unwrap_or(0);
        self.dequeue(number, it.pool);
        self.log(number, Note::QueueTimeout { timeout_s });
        self.finish(number, &it.interned, Err(reason), "".into(), None, context);
    }
}
