//! From an executor's completion, or an abort, to the job's retry or end (S46–S49).

use crate::collections::violations::{self, Required};
use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{DESCRIPTION_BYTES_MAX, FAILED_DESCRIPTION_BYTES_MAX, Holder};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{
    Attempt, CODE_INTERRUPTED, End, Failure, JobNumber, LastAttempt, Note, RequeueCause, State,
    WorkerNumber,
};
use crate::model::job_spec::next_retry;
use crate::model::outcome::{Reason, Refusal};
use crate::model::quota::Report;
use crate::model::refund::RefundCause;
use crate::model::validation::truncate;
use alloc::boxed::Box;
use alloc::sync::Arc;

/// What an executor says about the end of an attempt.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Completion<'a> {
    pub(in crate::engine) job: &'a str,
    pub(in crate::engine) attempt: u32,
    pub(in crate::engine) from: Option<&'a Holder>,
    pub(in crate::engine) code: i32,
    pub(in crate::engine) description: &'a str,
}

impl ClusterState {
    /// Applies a completion with all its attributes.
    pub(in crate::engine) fn complete_attempt(
        &mut self,
        completion: Completion<'_>,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let Completion {
            job,
            attempt,
            from,
            mut code,
            ..
        } = completion;
        if attributes.contains(&Attribute::Unsupported) {
            let number = self.attempt_of(job, attempt, from)?;
            if self.requeue_unsupported(number, completion.description, context) {
                return Ok(PendingOutcome::first(number));
            }
        }
        let report = Report::from_attributes(attributes);
        let is_interrupted = attributes.contains(&Attribute::Interrupted);
        let is_about_vendor = |it: &Attribute| {
            matches!(
                it,
                Attribute::Vendor(_) | Attribute::Refused(_) | Attribute::UsageId(_)
            )
        };
        let declines_retry = attributes.contains(&Attribute::NoRetry);
        if !report.is_empty()
            || is_interrupted
            || declines_retry
            || attributes.iter().any(is_about_vendor)
        {
            report.check().map_err(Refusal::Invalid)?;
            let number = self.attempt_of(job, attempt, from)?;
            if declines_retry {
                self.jobs
                    .forbid_retry(number, Note::RetryDeclined, self.now());
            }
            if self.apply_report(number, &report, attributes, &mut code, context) {
                return Ok(PendingOutcome::first(number));
            }
            if is_interrupted && self.may_run_again(number) && self.jobs.count_interruption(number)
            {
                self.requeue(number, RequeueCause::Interrupted, context);
                return Ok(PendingOutcome::first(number));
            }
        }
        if is_interrupted && code == 0 {
            code = CODE_INTERRUPTED;
        }
        self.completed(Completion { code, ..completion }, attributes, context)
    }

    fn completed(
        &mut self,
        completion: Completion<'_>,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.attempt_of(completion.job, completion.attempt, completion.from)?;
        match &self.jobs.get(number).ok_or(Refusal::UnknownJob)?.state {
            State::Ended(_) | State::AwaitsChildren(_) => Ok(PendingOutcome::repeated(number)),
            State::Active(attempt) => {
                let has_failed = completion.code != 0;
                let bytes_max = if has_failed && self.features().keeps_more_of_failures() {
                    FAILED_DESCRIPTION_BYTES_MAX
                } else {
                    DESCRIPTION_BYTES_MAX
                };
                let description = truncate(completion.description, bytes_max).into();
                let stop = attempt.stop;
                let has_finished = |stop| self.has_finished_despite(stop, number, attributes);
                if !has_failed && stop.is_none_or(has_finished) {
                    if stop.is_some() {
                        self.jobs.finish_despite_stop(number, self.now());
                    }
                    self.end_successful_attempt(number, description, attributes, context);
                } else {
                    self.end(number, Ok(completion.code), description, context);
                }
                Ok(PendingOutcome::first(number))
            }
            State::Starting(_) => Err(Refusal::NotActive),
            State::Queued | State::Delayed { .. } => Err(Refusal::StaleAttempt),
        }
    }

    /// Whether an attempt that was told to stop, and reports code 0, has succeeded (S249).
    fn has_finished_despite(
        &self,
        stop: Reason,
        number: JobNumber,
        attributes: &[Attribute],
    ) -> bool {
        let has_children = self.jobs.own_fan_out(number).is_some()
            || find_attribute!(attributes, Children).is_some_and(|count| *count > 0);
        // The children are a part of the work, and a cancellation keeps them from starting.
        attributes.contains(&Attribute::Finished) && !(stop == Reason::Cancelled && has_children)
    }

    /// Ends an active attempt that has succeeded.
    fn end_successful_attempt(
        &mut self,
        number: JobNumber,
        description: Box<str>,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) {
        let fan_out = (self.jobs.own_fan_out(number)).map(|(id, it)| (id, it.counts.total));
        let received = fan_out.map_or(0, |(_, total)| total);
        let spawned = find_attribute!(attributes, Children).copied().unwrap_or(0);
        if received != spawned {
            return self.fail_for_children(number, spawned, received, &description, context);
        }
        if let Some(value) = find_attribute!(attributes, Value) {
            self.jobs.set_value(number, value.clone());
        }
        match fan_out {
            Some((id, _)) => self.await_children(number, id, description, context),
            None => self.end(number, Ok(0), description, context),
        }
    }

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
