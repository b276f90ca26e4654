//! Finds the place that puts a queued job ahead of its tenant's other jobs in its pool (S187).
//!
//! The job gets the lowest order in its lane, and an age below that of the other lanes' heads. Its tenant
//! keeps its turn and its account, so other tenants lose nothing.

use crate::model::job::JobNumber;
use crate::model::queue_order::{Promotion, first_order, order, priority_of};
use crate::parts::gates::Applicant;
use crate::parts::waiters::WaitersView;

impl WaitersView<'_> {
    /// The highest priority among the queued jobs of the job's tenant in its pool.
    pub(crate) fn top_priority(self, job: &Applicant) -> i8 {
        let own = self
            .waiters
            .jobs_in(&job.queue)
            .and_then(|jobs| jobs.first());
        let other = self
            .waiters
            .managed
            .lane_heads(job.pool, job.queue.tenant.as_ref(), 0..u64::MAX)
            .next();
        let firsts = own.into_iter().chain(other.map(|head| head.job.order));
        firsts.map(priority_of).fold(job.priority(), i8::max)
    }

    /// The promotion with which the job would be first at this priority. `None` if it needs no new one.
    pub(crate) fn promotion_for(self, job: &Applicant, priority: i8) -> Option<Promotion> {
        let own = self
            .waiters
            .jobs_in(&job.queue)?
            .first_from(first_order(priority));
        let own = own.filter(|first| priority_of(*first) == priority);
        let orders = order(priority, JobNumber(0))..order(priority - 1, JobNumber(0));
        let mut heads =
            self.waiters
                .managed
                .lane_heads(job.pool, job.queue.tenant.as_ref(), orders);
        let firsts = own
            .into_iter()
            .chain(heads.next().map(|head| head.job.order));
        let others = firsts
            .map(|order| self.gates.jobs.job_at(order))
            .filter(|first| *first != job.number());
        let age = others.map(|first| self.gates.jobs.age_of(first)).min()?;
        let is_first = own == Some(job.order) && job.age.is_before(age);
        let first = own.unwrap_or(order(priority, job.ticket()));
        (!is_first).then(|| Promotion::ahead_of(first, age.min(job.age)))
    }
}
