//! Commands that confirm or cancel an attempt, or renew or end a lease (S14, S48).
//!
//! A confirmation names its attempt. If a takeover has requeued the job first, it gets `StaleAttempt`, and the
//! executor must not run the job. A refunded start therefore never runs.

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::command::{CODE_NOT_BEGUN, DESCRIPTION_BYTES_MAX, Holder};
use crate::model::job::{JobNumber, Note, State};
use crate::model::outcome::{Reason, Refusal};
use crate::model::validation::truncate;

/// The description of a job that a forced cancellation ended (S117).
const FORCED: &str = "cancelled by force; the work may still be running";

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
