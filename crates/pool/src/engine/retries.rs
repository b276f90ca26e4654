//! Requeues interrupted jobs, and sends retries to other servers (S75, S76).
//!
//! The preference changes which server a start uses, never whether the server gate is open. Waiter
//! classes therefore ignore it.

use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Holder;
use crate::model::job::{
    Attempt, CODE_INTERRUPTED, FAILED_SERVERS_MAX, INTERRUPTIONS_MAX, JobNumber, PastAttempts,
    PutBackCause, ServerNumber, State,
};
use crate::model::outcome::Refusal;
use crate::model::quota::Report;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use alloc::sync::Arc;

impl Pool {
    /// Applies a completion with all its attributes.
    pub(super) fn complete_attempt(
        &mut self,
        (job, attempt, from): (&str, u32, Option<&Holder>),
        (mut code, description): (i32, &str),
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let report = Report::from_attributes(attributes);
        let is_interrupted = attributes.contains(&Attribute::Interrupted);
        if !report.is_empty() || is_interrupted {
            report.check().map_err(Refusal::Invalid)?;
            let number = self.attempt_of(job, attempt, from)?;
            let key = find_attribute!(attributes, Key);
            if self.apply_report(number, &report, key, &mut code, context)
                || (is_interrupted && self.requeue_interrupted(number, context))
            {
                return Ok(PendingOutcome::first(number));
            }
        }
        if is_interrupted && code == 0 {
            code = CODE_INTERRUPTED;
        }
        self.completed(job, attempt, code, description, from, context)
    }

    /// Returns whether the job was requeued (S75).
    fn requeue_interrupted(&mut self, number: JobNumber, context: &mut ApplyContext) -> bool {
        let state = self.jobs.get(&number).map(|job| &job.state);
        let mut past = self.past_attempts.get(&number).cloned().unwrap_or_default();
        let may_requeue = matches!(state, Some(State::Active(it)) if it.stop.is_none())
            && past.interruptions < INTERRUPTIONS_MAX;
        if may_requeue {
            past.interruptions += 1;
            self.past_attempts.insert(number, past);
            self.requeue(number, PutBackCause::Interrupted, context);
        }
        may_requeue
    }

    /// Remembers the server of an attempt that ran and will be retried (S76).
    pub(super) fn record_failed_server(&mut self, number: JobNumber, attempt: Option<&Attempt>) {
        if !self.features().retries_on_another_server() {
            return;
        }
        let confirmed = attempt.filter(|it| it.confirmed_at.is_some());
        let Some(server) = confirmed.and_then(|it| self.servers.get(&it.server?)) else {
            return;
        };
        let id = Arc::clone(&server.definition.id);
        let mut past = self.past_attempts.get(&number).cloned().unwrap_or_default();
        past.failed_on.retain(|other| *other != id);
        if past.failed_on.len() == FAILED_SERVERS_MAX {
            past.failed_on.remove(0);
        }
        past.failed_on.push(id);
        self.past_attempts.insert(number, past);
    }

    /// The server for a job that has failed before, if that limits the choice (S76).
    pub(super) fn server_for_retry(&self, it: &Applicant, place: u64) -> Option<ServerNumber> {
        let failed_on = &self.past_attempts_of(it.number())?.failed_on;
        let request = self.server_request(&it.interned, place);
        // Readmit the servers one at a time, starting with the oldest failure.
        let mut avoided = (0..failed_on.len()).map(|from| &failed_on[from..]);
        avoided.find_map(|avoided| self.index.fleet.pick_except(&request, avoided))
    }

    /// Drops the row of a job that has ended.
    pub(super) fn forget_past_attempts(&mut self, number: JobNumber) {
        if self.past_attempts_of(number).is_some() {
            self.past_attempts.remove(&number);
        }
    }

    fn past_attempts_of(&self, number: JobNumber) -> Option<&PastAttempts> {
        let is_used = self.past_attempts.len() > 0;
        is_used.then(|| self.past_attempts.get(&number))?
    }
}
