//! Commands that confirm, complete or cancel an attempt, or renew or end a lease (S14, S48).
//!
//! A confirmation names its attempt. If a takeover has requeued the job first, it gets `StaleAttempt`, and the
//! executor must not run the job. A refunded start therefore never runs.

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{
    CODE_NOT_BEGUN, DESCRIPTION_BYTES_MAX, FAILED_DESCRIPTION_BYTES_MAX, Holder,
};
use crate::model::job::{CODE_INTERRUPTED, JobNumber, Note, RequeueCause, State};
use crate::model::outcome::{Reason, Refusal};
use crate::model::quota::Report;
use crate::model::validation::truncate;

/// The description of a job that a forced cancellation ended (S117).
const FORCED: &str = "cancelled by force; the work may still be running";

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
    /// Asks the executor to stop an active job, and clears its deadline. A cancellation replaces a
    /// time limit as the reason.
    pub(crate) fn stop(&mut self, number: JobNumber, reason: Reason, context: &mut ApplyContext) {
        self.jobs.request_stop(number, reason, self.now());
        self.notify(number, context);
    }

    /// Looks up a job, and checks that the attempt is current and belongs to the sender (S14).
    pub(super) fn attempt_of(
        &self,
        job: &str,
        attempt: u32,
        from: Option<&Holder>,
    ) -> Result<JobNumber, Refusal> {
        let number = self.jobs.number_of_job(job).ok_or(Refusal::UnknownJob)?;
        let sender = from
            .map(|holder| self.fleet.check_incarnation(holder))
            .transpose()?;
        let job = self.jobs.get(number).ok_or(Refusal::UnknownJob)?;
        if self.jobs.run(number).is_some() {
            return Err(Refusal::run_has_no_executor());
        }
        if job.attempt != attempt || matches!(job.state, State::Queued | State::Delayed { .. }) {
            return Err(Refusal::StaleAttempt);
        }
        match (sender, job.current()) {
            (Some(worker), Some(current)) if current.worker != Some(worker) => {
                Err(Refusal::StaleAttempt)
            }
            _ => Ok(number),
        }
    }

    pub(crate) fn started(
        &mut self,
        job: &str,
        attempt: u32,
        from: Option<&Holder>,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.attempt_of(job, attempt, from)?;
        let outcome = match self.jobs.get(number).ok_or(Refusal::UnknownJob)?.state {
            State::Ended(_) | State::AwaitsChildren(_) => return Err(Refusal::Final),
            State::Queued | State::Delayed { .. } => return Err(Refusal::StaleAttempt),
            State::Active(_) => PendingOutcome::repeated(number),
            State::Starting(_) => {
                self.confirm(number, context);
                PendingOutcome::first(number)
            }
        };
        self.jobs.renew_caller_lease(number, &self.header);
        Ok(outcome)
    }

    /// Makes a starting job active (S13, S87).
    pub(super) fn confirm(&mut self, number: JobNumber, context: &mut ApplyContext) {
        self.confirm_with(number, |attempt| Note::Confirmed { attempt }, context);
    }

    pub(super) fn confirm_with(
        &mut self,
        number: JobNumber,
        note: fn(u32) -> Note,
        context: &mut ApplyContext,
    ) {
        self.recorder().record_confirmation(number);
        self.jobs.confirm(number, note, self.now());
        self.header.stats.confirmed += 1;
        self.notify(number, context);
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

    pub(crate) fn cancel(
        &mut self,
        job: &str,
        is_forced: bool,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.jobs.number_of_job(job).ok_or(Refusal::UnknownJob)?;
        self.cancel_job(number, is_forced, context)
    }

    pub(in crate::engine) fn cancel_job(
        &mut self,
        number: JobNumber,
        is_forced: bool,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        match &self.jobs.get(number).ok_or(Refusal::UnknownJob)?.state {
            State::Ended(_) => return Err(Refusal::Final),
            State::AwaitsChildren(_) => {
                if !self.jobs.cancel_fan_out(number, is_forced, self.now()) {
                    return Ok(PendingOutcome::repeated(number));
                }
                self.notify(number, context);
            }
            State::Active(_) if is_forced && self.jobs.run(number).is_some() => {
                self.force_cancel_run(number, context);
            }
            State::Active(_) if is_forced => {
                // Its borrowers would otherwise go on in a slot that another job has taken.
                for number in self.job_quotas().lender_and_borrowers(number) {
                    self.force_cancel(number, context);
                }
            }
            State::Active(attempt) if attempt.stop == Some(Reason::Cancelled) => {
                return Ok(PendingOutcome::repeated(number));
            }
            State::Active(_) => self.stop(number, Reason::Cancelled, context),
            State::Delayed { .. } | State::Queued | State::Starting(_) => {
                self.end(number, Err(Reason::Cancelled), "".into(), context);
            }
        }
        Ok(PendingOutcome::first(number))
    }

    fn force_cancel(&mut self, number: JobNumber, context: &mut ApplyContext) {
        let state = self.jobs.get(number).map(|job| &job.state);
        // Otherwise an earlier stop for a time limit would be the reason, and be retried.
        if matches!(state, Some(State::Active(attempt)) if attempt.stop != Some(Reason::Cancelled))
        {
            self.stop(number, Reason::Cancelled, context);
        }
        self.end(number, Err(Reason::Cancelled), FORCED.into(), context);
    }

    pub(crate) fn decline_retry(
        &mut self,
        job: &str,
        attempt: u32,
        from: &Holder,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.attempt_of(job, attempt, Some(from))?;
        self.jobs
            .forbid_retry(number, Note::RetryDeclined, self.now());
        Ok(PendingOutcome::first(number))
    }

    /// Fails an undelivered attempt. It never became active, so its rates are refunded (S31).
    pub(crate) fn start_action_failed(
        &mut self,
        job: &str,
        attempt: u32,
        description: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.attempt_of(job, attempt, None)?;
        match self.jobs.get(number).map(|job| &job.state) {
            Some(State::Starting(_)) => {
                self.end(
                    number,
                    Ok(CODE_NOT_BEGUN),
                    truncate(description, DESCRIPTION_BYTES_MAX).into(),
                    context,
                );
                Ok(PendingOutcome::first(number))
            }
            Some(State::Ended(_) | State::AwaitsChildren(_)) => Err(Refusal::Final),
            _ => Err(Refusal::StaleAttempt),
        }
    }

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

    pub(crate) fn caller_seen(&mut self, job: &str) -> Result<PendingOutcome, Refusal> {
        let number = self.jobs.leased_job(job)?;
        self.jobs.renew_caller_lease(number, &self.header);
        Ok(PendingOutcome::first(number))
    }

    pub(crate) fn lease_expired(
        &mut self,
        job: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.jobs.leased_job(job)?;
        self.end(number, Err(Reason::LeaseExpired), "".into(), context);
        Ok(PendingOutcome::first(number))
    }
}
