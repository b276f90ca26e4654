//! Starts or aborts the heads that the scheduler hands out (S20).

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::outcome::{RateOutcome, Reason};
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Pass, Verdict};

impl ClusterState {
    /// Evaluates due heads until none remain or the entry's budget is spent.
    pub(crate) fn schedule(&mut self, context: &mut ApplyContext) {
        // A pass may abort a last step or child, and the end of a run frees its slots for another pass.
        loop {
            self.advance_fan_outs(context);
            self.advance_runs(context);
            self.schedule_once(context);
            let has_children =
                context.child_budget > 0 && self.jobs.first_unsettled_fan_out().is_some();
            if !self.jobs.has_changed_runs() && !has_children {
                break;
            }
        }
    }

    fn schedule_once(&mut self, context: &mut ApplyContext) {
        // Before the pass, or a backlog would take each free place on the workers that these jobs wait for.
        while context.budget > 0
            && let Some(waiter) = self.gates().next_worker_waiter()
        {
            context.budget -= 1;
            self.consume_changes();
            self.fall_due(waiter, context);
            self.run_pass(context);
        }
        self.run_pass(context);
        while let Some(permit) = self
            .job_quotas()
            .next_deadlocked(&mut context.deadlock_budget)
        {
            self.end(permit, Err(Reason::ConcurrencyLimited), "".into(), context);
            self.run_pass(context);
        }
    }

    pub(super) fn run_pass(&mut self, context: &mut ApplyContext) {
        let mut pass = Pass::default();
        loop {
            self.consume_changes();
            let Some(head) = self.scheduler().next_head(&mut pass, &mut context.budget) else {
                break;
            };
            let verdict = self.evaluate_head(&head.job, context);
            self.scheduler()
                .apply_verdict(&head, verdict, &mut pass, &mut context.budget);
        }
    }

    /// Passes what the parts have recorded to the scheduler. The order does not matter.
    pub(crate) fn consume_changes(&mut self) {
        while let Some(change) = (self.windows.changes.pop())
            .or_else(|| self.jobs.changes.pop())
            .or_else(|| self.fleet.changes.pop())
        {
            self.scheduler().consume(change);
        }
    }

    /// Starts or aborts a head, or returns the gate that blocks it.
    fn evaluate_head(&mut self, job: &Applicant, context: &mut ApplyContext) -> Verdict {
        let number = job.number();
        if self.definitions.event_is_missing(&job.interned) {
            self.end(number, Err(Reason::EventMissing), "".into(), context);
            return Verdict::Removed;
        }
        if let Some(until) = self.gates().workflow_paused_until(job) {
            self.scopes().dequeue(number, job.pool);
            self.pause_step(number, until, context);
            return Verdict::Removed;
        }
        if let Some(spec) = self.spec_with_current_limits(job) {
            // It returns to its place, and is then due again.
            self.scopes().dequeue(number, job.pool);
            self.replace_spec(job, &spec);
            if let Some(pool) = self.jobs.get(number).and_then(|it| it.pool) {
                self.scopes().enqueue(number, pool);
            }
            return Verdict::Removed;
        }
        self.scopes().claim_take_windows(job);
        self.keep_extra_place_for(job, context);
        match self
            .waiters_view()
            .check_gates(job, context.seed(), self.now())
        {
            Ok(worker) if self.gates().should_await_other_worker(job, worker) => {
                self.scopes().dequeue(number, job.pool);
                self.await_other_worker(number, context);
                Verdict::Removed
            }
            Ok(worker) => {
                self.scheduler().account_for_start(job);
                self.scopes().dequeue(number, job.pool);
                self.start(job, worker, context);
                Verdict::Started
            }
            Err(blocked) if self.gates().skips_head(job, blocked) => {
                self.header.stats.skipped += u64::from(blocked.reason() == Reason::RateLimited);
                self.record_blocked(blocked, job, RateOutcome::Skipped, context);
                self.log_closed_gate(number, job, blocked.gate);
                self.end(number, Err(blocked.reason()), "".into(), context);
                Verdict::Removed
            }
            Err(blocked) => {
                self.record_blocked(blocked, job, RateOutcome::Throttled, context);
                Verdict::Blocked(blocked.gate)
            }
        }
    }
}
