//! Starts, queues or aborts a new or due job, as Waiters decides (S15–S17).

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, Note};
use crate::model::outcome::{RateOutcome, Reason};
use crate::model::queue_order::job_of;
use crate::parts::gates::{Applicant, Blocked};
use crate::parts::waiters::Decision;

impl Pool {
    /// Runs admission for a stored job that is new or due (S49).
    pub(super) fn consider(&mut self, number: JobNumber, context: &mut ApplyContext) {
        self.request_loans(number);
        if let Some(job) = self.gates().applicant(number) {
            self.consider_now(&job, context);
        }
    }

    pub(crate) fn consider_now(&mut self, job: &Applicant, context: &mut ApplyContext) {
        self.claim_take_windows(job);
        let decision = self.waiters_view().decide_now(job, context.place());
        self.waiters.count_arrival(job, decision, self.now());
        match decision {
            Decision::Start(server) => {
                self.scheduler().account_for_start(job);
                self.start(job, server, context);
            }
            Decision::Abort(reason) => {
                self.count_skipped(job, reason, context);
                self.log_reached_limit(job, reason);
                self.end(job.number(), Err(reason), "".into(), context);
            }
            Decision::TimeOut(reason) => {
                self.count_skipped(job, reason, context);
                self.time_out(job, reason, context);
            }
            Decision::Queue(blocked) => {
                if let Some(blocked) = blocked {
                    self.record_blocked(blocked, job, RateOutcome::Throttled, context);
                }
                self.queue_arrival(job, blocked, context);
            }
        }
    }

    fn count_skipped(&mut self, job: &Applicant, reason: Reason, context: &mut ApplyContext) {
        let skipped = reason == Reason::RateLimited;
        self.header.stats.skipped += u64::from(skipped);
        if skipped {
            self.record_throttle(job);
        }
        if skipped && self.records_rate_checks {
            self.record_skipped(job, context);
        }
    }

    /// Records the rate that aborted a job: its own, or else the one blocking the head (S16).
    fn record_skipped(&self, applicant: &Applicant, context: &mut ApplyContext) {
        let head = self.waiters_view().first_ahead(applicant);
        let head = head.and_then(|head| self.gates().applicant(job_of(head)));
        for job in core::iter::once(applicant).chain(&head) {
            if let Err(blocked) = self
                .waiters_view()
                .check_gates(job, context.place(), self.now())
            {
                self.record_blocked(blocked, job, RateOutcome::Skipped, context);
                return;
            }
        }
    }

    fn queue_arrival(
        &mut self,
        job: &Applicant,
        blocked: Option<Blocked>,
        context: &mut ApplyContext,
    ) {
        let (number, now) = (job.number(), self.now());
        let by_rate = blocked.is_some_and(|blocked| blocked.reason() == Reason::RateLimited);
        self.header.stats.queued_by_rate += u64::from(by_rate);
        self.header.stats.throttled += u64::from(by_rate);
        if by_rate {
            self.record_throttle(job);
        }
        let note = blocked.map_or(Note::QueuedBehind, |blocked| Note::Queued(blocked.reason()));
        self.jobs.log(number, note, now);
        self.notify(number, context);
        let is_first = self.enqueue(number, job.pool);
        // The gates were just checked, so a new head needs no second evaluation.
        if let Some(blocked) = blocked.filter(|_| is_first) {
            self.scheduler().block_arrival(job, blocked.gate);
        }
    }
}
