//! Starts, queues or aborts a new or due job, as Waiters decides (S15–S17).
//!
//! A submission gets here through `submit.rs`, which recognizes a repeat, and `creation.rs`, which stores the
//! job. One that is queued starts later from `scheduling.rs`.

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, Note};
use crate::model::outcome::{RateOutcome, Reason};
use crate::parts::gates::{Applicant, Blocked};
use crate::parts::waiters::{Blocker, Decision};

impl ClusterState {
    /// [`ClusterState::admit`] for a job of which only the number is at hand, such as a retry that is due (S49).
    pub(super) fn admit_stored(&mut self, number: JobNumber, context: &mut ApplyContext) {
        self.job_quotas().request_loans(number);
        let mut job = self.gates().applicant(number);
        if let Some(old) = &job
            && let Some(spec) = self.spec_with_current_limits(old)
        {
            self.replace_spec(old, &spec);
            job = self.gates().applicant(number);
        }
        if let Some(job) = job {
            self.admit(&job, context);
        }
    }

    /// Starts a job if its gates are open and nobody is ahead of it. Otherwise its limits say whether it waits.
    pub(crate) fn admit(&mut self, job: &Applicant, context: &mut ApplyContext) {
        if let Some(until) = self.gates().workflow_paused_until(job) {
            return self.pause_step(job.number(), until, context);
        }
        self.scopes().claim_take_windows(job);
        let view = self.waiters_view();
        let found = view.check_gates(job, context.seed(), self.now());
        let decision = view.decide(job, found, |head| view.closed_gate(head));
        if matches!(decision, Decision::Start(it) if self.gates().should_await_other_worker(job, it))
        {
            return self.await_other_worker(job.number(), context);
        }
        self.waiters.count_arrival(job, decision, self.now());
        match decision {
            Decision::Start(worker) => {
                self.scheduler().account_for_start(job);
                self.start(job, worker, context);
            }
            Decision::Abort(reason) => {
                self.record_abort(job, reason, found.err(), context);
                self.end(job.number(), Err(reason), "".into(), context);
            }
            Decision::TimeOut(reason) => {
                self.record_abort(job, reason, found.err(), context);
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

    /// Delays a retry that is in no queue, so that it holds nothing and later jobs pass (S204, S231).
    pub(super) fn await_other_worker(&mut self, number: JobNumber, context: &mut ApplyContext) {
        self.job_quotas().end_loans(number);
        self.jobs.await_other_worker(number, self.now());
        self.notify(number, context);
    }

    /// Counts and logs the limit that aborts an arriving job. `own` is its first closed gate.
    fn record_abort(
        &mut self,
        job: &Applicant,
        reason: Reason,
        own: Option<Blocked>,
        context: &mut ApplyContext,
    ) {
        if reason == Reason::QueueFull {
            return self.log_full_queue(job);
        }
        let blocker = self.waiters_view().blocker_of(job, own);
        if reason == Reason::RateLimited {
            self.header.stats.skipped += 1;
            self.recorder().record_throttle(job);
            if let Some(Blocker { job, blocked }) = &blocker {
                self.record_blocked(*blocked, job, RateOutcome::Skipped, context);
            }
        }
        if let Some(blocker) = &blocker {
            self.log_closed_gate(job.number(), &blocker.job, blocker.blocked.gate);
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
            self.recorder().record_throttle(job);
        }
        let note = blocked.map_or(Note::QueuedBehind, |blocked| Note::Queued(blocked.reason()));
        self.jobs.log(number, note, now);
        self.notify(number, context);
        let is_first = self.scopes().enqueue(number, job.pool);
        // The gates were just checked, so a new head needs no second evaluation.
        if let Some(blocked) = blocked.filter(|_| is_first) {
            self.scheduler().block_arrival(job, blocked.gate);
        }
    }
}
