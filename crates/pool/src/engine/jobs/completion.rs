//! Completes, aborts and retries jobs (S46–S49).

use crate::collections::violations::{self, Required};
use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Attempt, End, Failure, JobNumber, LastAttempt, Note, State, WorkerNumber};
use crate::model::job_spec::next_retry;
use crate::model::outcome::Reason;
use crate::model::refund::RefundCause;
use alloc::boxed::Box;
use alloc::sync::Arc;

impl ClusterState {
    /// Finishes a job in any state, or schedules its retry (S49).
    pub(crate) fn end(
        &mut self,
        number: JobNumber,
        result: Result<i32, Reason>,
        description: Box<str>,
        context: &mut ApplyContext,
    ) {
        let Some(job) = self.jobs.get(number).required() else {
            return;
        };
        let interned = self.jobs.interned(job);
        let pool = job.pool;
        match (&job.state, pool) {
            (State::Ended(_) | State::AwaitsChildren(_), _) => return violations::report(),
            (State::Queued, Some(pool)) => self.scopes().dequeue(number, pool),
            _ => {}
        }
        if result.is_err() {
            self.settle_unreported(number);
        }
        let attempt = self
            .release(number, RefundCause::Ended)
            .map(|released| released.attempt);
        let stop = attempt.as_ref().and_then(|attempt| attempt.stop);
        if let (Some(_), Ok(code)) = (stop, result)
            && self.features().keeps_stopped_exit_code()
        {
            self.jobs.log(number, Note::Exited { code }, self.now());
        }
        let result = stop.map_or(result, Err);
        let retry = interned.rules.retry.and_then(|retry| {
            let job = self
                .jobs
                .get(number)
                .filter(|_| !self.jobs.is_last_attempt(number))?;
            let retry = next_retry(job.retries, retry, result)?;
            let made = attempt.is_some().then_some(job.attempt);
            Some((retry, Failure::new(made, result, &description)))
        });
        if let Some((retry, failure)) = retry {
            self.record_failed_worker(number, attempt.as_deref());
            if result == Err(Reason::WorkerLost) && self.features().separates_suspects() {
                self.jobs.count_loss(number);
            } else {
                self.jobs.forget_losses(number);
            }
            let worker = attempt.and_then(|attempt| attempt.worker);
            self.job_quotas().end_loans(number);
            self.jobs.delay_retry(number, retry, failure, &self.header);
            self.notify_with_worker(number, worker, context);
        } else {
            if (attempt.as_ref()).is_some_and(|it| it.worker.is_some() && it.is_confirmed()) {
                self.forbid_retries_above(number, result == Ok(0));
            }
            self.finish(number, &interned, result, description, attempt, context);
        }
    }

    pub(super) fn finish(
        &mut self,
        number: JobNumber,
        interned: &InternedSpec,
        result: Result<i32, Reason>,
        description: Box<str>,
        attempt: Option<Box<Attempt>>,
        context: &mut ApplyContext,
    ) {
        let end = self.end_of(result, description, attempt.as_deref());
        let worker = attempt.and_then(|attempt| attempt.worker);
        self.finish_with(number, interned, end, worker, context);
    }

    pub(super) fn end_of(
        &self,
        result: Result<i32, Reason>,
        description: Box<str>,
        attempt: Option<&Attempt>,
    ) -> End {
        let last = attempt.map(|attempt| LastAttempt {
            at: attempt.at,
            index: attempt.index,
            ordinal: attempt.ordinal,
            worker: attempt
                .worker
                .and_then(|worker| self.fleet.get(worker))
                .map(|worker| Arc::clone(&worker.definition.id)),
            confirmed_at: attempt.confirmed_at,
        });
        End {
            at: self.now(),
            result,
            description,
            last,
        }
    }

    /// `worker` is the one that the job leaves.
    pub(super) fn finish_with(
        &mut self,
        number: JobNumber,
        interned: &InternedSpec,
        end: End,
        worker: Option<WorkerNumber>,
        context: &mut ApplyContext,
    ) {
        let result = end.result;
        self.job_quotas().unnest(number);
        if let Some(pool) = self.jobs.finish(number, interned, end, &mut self.header) {
            self.recorder().record_end(number, pool, interned);
            self.windows.count_members(pool, -1);
            self.scheduler().drop_unused_scope(pool);
        }
        if let Some(event) = &interned.event {
            let is_result = self.recorder().record_event_result(number, event);
            if self.features().keeps_result_jobs() {
                self.jobs.update_kept_jobs(number, event, is_result);
            }
            self.end_triggered(number, event);
        }
        let stats = &mut self.header.stats;
        match result {
            _ if interned.is_take => {}
            Ok(0) => stats.succeeded += 1,
            Ok(_) => stats.failed += 1,
            Err(reason) => {
                let index = Reason::ALL.iter().position(|it| *it == reason);
                if let Some(count) = index.and_then(|index| stats.aborted.get_mut(index)) {
                    *count += 1;
                }
            }
        }
        self.notify_with_worker(number, worker, context);
    }

    /// Remembers the worker of an attempt that ran and will be retried (S76).
    fn record_failed_worker(&mut self, number: JobNumber, attempt: Option<&Attempt>) {
        if !self.features().retries_on_another_worker() {
            return;
        }
        let confirmed = attempt.filter(|it| it.confirmed_at.is_some());
        if let Some(worker) = confirmed.and_then(|attempt| self.fleet.get(attempt.worker?)) {
            self.jobs.add_failed_worker(number, &worker.definition.id);
        }
    }
}
